//! The arguments of `palisade status`.

use clap::Args;

use super::ShardsArg;

#[derive(Args, Debug, Clone)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    pub(crate) shards: ShardsArg,
    /// Only check whether this node can be restarted now.
    ///
    /// Give the node's ID, or its address or host name as in `palisade member list`. The exit status is 0 if a restart
    /// is safe, 1 if it is not safe, and 69 if that is unknown.
    #[arg(long, value_name = "NODE", conflicts_with = "shard")]
    pub(crate) may_restart: Option<String>,
}
