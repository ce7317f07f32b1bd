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
    /// List pools with their sizes, waiters and drained places.
    List(LsArgs),
    /// Change the number of places in a pool.
    ///
    /// If the pool shrinks, the holders of the removed places keep these places until they finish.
    Resize(ResizeArgs),
    /// Take a place out of service.
    ///
    /// The place is not granted again until you run `pool undrain`. The current holder keeps the place until it
    /// finishes.
    Drain {
        #[command(flatten)]
        place: PlaceArgs,
        /// Record this reason. `describe` and the audit log show it.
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
    /// The key of the pool, or the key of one place, such as 'gpus#0'.
    pub(crate) key: String,
    /// The number of the place, starting at 0.
    pub(crate) place: Option<u16>,
}

#[derive(Args, Debug)]
pub(crate) struct ResizeArgs {
    /// The key of the pool.
    pub(crate) key: String,
    /// The new number of places, from 1 to 10,000.
    #[arg(value_name = "N", value_parser = size)]
    pub(crate) to: u16,
    /// Resize the pool only if it has N places [default: its size when the command starts].
    #[arg(long, value_name = "N", value_parser = size)]
    pub(crate) from: Option<u16>,
}

pub(super) fn size(text: &str) -> Result<u16, String> {
    let size = super::limits::amount(text, false).and_then(|n| PoolSize::new(n.try_into().ok()?));
    size.map(PoolSize::get).ok_or_else(|| "expected a pool size from 1 to 10,000".to_owned())
}
