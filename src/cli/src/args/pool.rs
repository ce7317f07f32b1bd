//! The arguments of `pool`.

use clap::{Args, Subcommand};
use palisade_types::PoolSize;

use super::{By, LsArgs, Why};

#[derive(Args, Debug)]
pub(crate) struct PoolArgs {
    #[command(subcommand)]
    pub(crate) verb: PoolVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum PoolVerb {
    /// List pools, with their sizes, waiters and drained places.
    List(LsArgs),
    /// Change the number of places.
    ///
    /// Holders of places that the pool loses keep them to their end.
    Resize(ResizeArgs),
    /// Take a place out of service.
    ///
    /// The place is granted to nobody until `pool undrain`. Its present holder keeps it until it finishes.
    Drain {
        #[command(flatten)]
        place: PlaceArgs,
        /// Say why, for `describe` and the audit.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        by: By,
    },
    /// Return a drained place to service.
    Undrain {
        #[command(flatten)]
        place: PlaceArgs,
        #[command(flatten)]
        why: Why,
    },
}

#[derive(Args, Debug)]
pub(crate) struct PlaceArgs {
    /// The pool, or the key of a place, such as 'gpus#0'.
    pub(crate) key: String,
    /// The number of the place, counted from 0.
    pub(crate) place: Option<u16>,
}

#[derive(Args, Debug)]
pub(crate) struct ResizeArgs {
    /// The pool.
    pub(crate) key: String,
    /// The new size, 1 to 10,000.
    #[arg(value_name = "N", value_parser = size)]
    pub(crate) to: u16,
    /// Change it only if it has this size [default: the present one].
    #[arg(long, value_name = "N", value_parser = size)]
    pub(crate) from: Option<u16>,
}

pub(super) fn size(text: &str) -> Result<u16, String> {
    let size = super::limits::amount(text, false).and_then(|n| PoolSize::new(n.try_into().ok()?));
    size.map(PoolSize::get).ok_or_else(|| "a pool has 1 to 10,000 places".to_owned())
}
