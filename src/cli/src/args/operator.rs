//! The arguments of the commands with which an operator intervenes.

use clap::Args;

use super::{How, ShardsArg};

/// The operator's name.
#[derive(Args, Debug)]
pub(crate) struct By {
    /// Operator's name, for the record. The name of a certificate or token replaces it [default: USER@HOST].
    #[arg(long, env = "PALISADE_BY", value_name = "TEXT")]
    pub(crate) by: Option<String>,
}

/// The operator's name and an optional reason.
#[derive(Args, Debug)]
pub(crate) struct Why {
    /// The reason, for the record.
    #[arg(long, value_name = "TEXT", default_value = "none given")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("whom").required(true).args(["session", "owner"]))]
pub(crate) struct ReportDeadArgs {
    /// End this session.
    #[arg(long, value_name = "SESSION")]
    pub(crate) session: Option<String>,
    /// End all sessions of this owner.
    #[arg(long, value_name = "TAG")]
    pub(crate) owner: Option<String>,
    /// Only this incarnation of the owner.
    #[arg(long, value_name = "TAG", conflicts_with = "session")]
    pub(crate) incarnation: Option<String>,
    /// Only sessions opened up to this revision [default: the present one].
    ///
    /// A report prints its revision before it acts. Pass that to repeat an interrupted report. With several shards it
    /// is one for each, with commas between.
    #[arg(long, value_name = "REVISION", conflicts_with = "session", value_delimiter = ',', action = clap::ArgAction::Set)]
    pub(crate) as_of: Vec<u64>,
    /// How you know that the process is dead, shown by `acts`.
    #[arg(long, value_name = "TEXT")]
    pub(crate) evidence: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
pub(crate) struct EvictArgs {
    /// The session, as `sessions` or `describe` shows it.
    pub(crate) session: String,
    /// The reason, shown by `acts`.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
pub(crate) struct ForceReleaseArgs {
    /// The key.
    pub(crate) key: String,
    /// The epoch that `describe` shows. Newer grants are not affected.
    #[arg(long, value_name = "N")]
    pub(crate) epoch: u64,
    /// The reason, shown by `acts`.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
pub(crate) struct RetireArgs {
    /// The key.
    pub(crate) key: String,
    /// The last epoch that `describe` shows. A newer record is kept [default: the present epoch].
    #[arg(long, value_name = "N")]
    pub(crate) epoch: Option<u64>,
    #[command(flatten)]
    pub(crate) why: Why,
}

#[derive(Args, Debug)]
pub(crate) struct TransferArgs {
    /// The new leader [default: any node that can lead].
    #[arg(long, value_name = "NODE", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) to: Option<u32>,
    /// Deal the shards' leaders out evenly among the voters, with the fewest transfers.
    #[arg(long, conflicts_with = "to")]
    pub(crate) spread: bool,
    #[command(flatten)]
    pub(crate) shards: super::ShardsArg,
    #[command(flatten)]
    pub(crate) why: Why,
}

#[derive(Args, Debug)]
pub(crate) struct ActsArgs {
    /// Start after this revision.
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    pub(crate) after: u64,
    #[command(flatten)]
    pub(crate) shards: ShardsArg,
    #[command(flatten)]
    pub(crate) how: How,
}
