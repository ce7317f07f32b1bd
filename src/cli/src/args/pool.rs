//! The arguments of `pool`.

use clap::{Args, Subcommand};
use palisade_types::PoolSize;

use super::LsArgs;

#[derive(Args, Debug)]
pub(crate) struct PoolArgs {
    #[command(subcommand)]
    pub(crate) verb: PoolVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum PoolVerb {
    /// List pools, with their sizes and waiters.
    List(LsArgs),
    /// Change the number of places.
    ///
    /// Holders of places that the pool loses keep them to their end.
    Resize(ResizeArgs),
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
