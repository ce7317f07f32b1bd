//! The arguments of the commands with which an operator intervenes.

use clap::Args;

use super::{How, ShardsArg};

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

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("whom").required(true).args(["session", "owner"]))]
pub(crate) struct ReportDeadArgs {
    /// End this session.
    #[arg(long, value_name = "SESSION")]
    pub(crate) session: Option<String>,
    /// End all sessions of this owner.
    #[arg(long, value_name = "OWNER")]
    pub(crate) owner: Option<String>,
    /// End only the sessions of this incarnation of the owner.
    ///
    /// An incarnation tells apart processes that have the same owner name. If the owner has several incarnations and
    /// you omit this option, the command lists them and ends no session.
    #[arg(long, value_name = "TAG", conflicts_with = "session")]
    pub(crate) incarnation: Option<String>,
    /// End only sessions that were opened at or before this revision [default: the current revision].
    ///
    /// The command prints the revision before it ends any session. To retry an interrupted command without ending newer
    /// sessions, pass that revision. With several shards, give one revision per shard, separated by commas.
    #[arg(long, value_name = "REVISION", conflicts_with = "session", value_delimiter = ',', action = clap::ArgAction::Set)]
    pub(crate) as_of: Vec<u64>,
    /// Record how you know that the process is dead. `palisade acts` shows this text.
    #[arg(long, visible_alias = "reason", value_name = "TEXT")]
    pub(crate) evidence: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("whom").required(true).args(["session", "name"]))]
pub(crate) struct EvictArgs {
    /// The session ID, as `sessions` or `describe` shows it.
    pub(crate) session: Option<String>,
    /// End all sessions of this authenticated name, such as token:reports.
    ///
    /// Its clients can open new sessions, so first remove the name's permissions from the access policy.
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// End only sessions that were opened at or before this revision [default: the current revision].
    ///
    /// The command prints the revision before it ends any session. To retry an interrupted command without ending newer
    /// sessions, pass that revision. With several shards, give one revision per shard, separated by commas.
    #[arg(long, value_name = "REVISION", conflicts_with = "session", value_delimiter = ',', action = clap::ArgAction::Set)]
    pub(crate) as_of: Vec<u64>,
    /// Record this reason. `palisade acts` shows it.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
pub(crate) struct ForceReleaseArgs {
    /// The key.
    pub(crate) key: String,
    /// Release the grant with this epoch, as `describe` shows it. Newer grants are not affected.
    #[arg(long, value_name = "N")]
    pub(crate) epoch: u64,
    /// Record this reason. `palisade acts` shows it.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
pub(crate) struct RetireArgs {
    /// The key.
    pub(crate) key: String,
    /// Delete the key only if it has not been granted since this epoch [default: the key's current epoch].
    #[arg(long, value_name = "N")]
    pub(crate) epoch: Option<u64>,
    #[command(flatten)]
    pub(crate) why: Why,
}

#[derive(Args, Debug)]
pub(crate) struct TransferArgs {
    /// Transfer leadership to the node with this ID [default: any node that can lead].
    #[arg(long, value_name = "NODE", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) to: Option<u32>,
    /// Distribute the shard leaders evenly across the voters, using as few transfers as possible.
    #[arg(long, visible_alias = "rebalance", conflicts_with = "to")]
    pub(crate) spread: bool,
    /// Continue even if the problems in `palisade status` show that this could interrupt the service.
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) shards: super::ShardsArg,
    #[command(flatten)]
    pub(crate) why: Why,
}

#[derive(Args, Debug)]
pub(crate) struct ActsArgs {
    /// Start after this revision.
    ///
    /// Each shard has its own revisions. With several shards, also select one shard with --shard.
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    pub(crate) after: u64,
    #[command(flatten)]
    pub(crate) shards: ShardsArg,
    #[command(flatten)]
    pub(crate) how: How,
}
