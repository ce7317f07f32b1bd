//! The flags that say who intervenes, and why.

use clap::Args;

/// The operator's name.
#[derive(Args, Debug)]
pub(crate) struct By {
    /// Record this name as the operator [default: USER@HOST].
    ///
    /// If you authenticate with a certificate or token, the authenticated name is recorded instead.
    #[arg(long, env = "PALISADE_BY", value_name = "TEXT")]
    pub(crate) by: Option<String>,
}

/// The operator's name and an optional reason.
#[derive(Args, Debug)]
pub(crate) struct Why {
    /// Record this reason for the action.
    #[arg(long, value_name = "TEXT", default_value = "none given")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}
