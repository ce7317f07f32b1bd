//! The arguments of the commands that read and watch.

use clap::Args;
use palisade_types::limits::PAGE_ROWS_MAX;

use super::when::{When, when};

const CONSISTENCY: &str = "Consistency (default: linearizable, from the leader)";

/// The consistency of a read.
#[derive(Args, Debug, Clone, Copy, Default)]
#[command(group = clap::ArgGroup::new("how").args(["stale", "by_lease", "any_node"]))]
pub(crate) struct How {
    /// Read from any node without a quorum; may be out of date.
    ///
    /// The first endpoint that answers serves the read. The answer names its revision.
    #[arg(long, help_heading = CONSISTENCY)]
    pub(crate) stale: bool,
    /// Read from the leader's lease; relies on the hosts' clocks.
    ///
    /// The leader does not ask the other nodes first. This needs `lease_reads` in the nodes' configuration.
    #[arg(long, help_heading = CONSISTENCY)]
    pub(crate) by_lease: bool,
    /// Linearizable read, served by any node.
    ///
    /// The node asks the leader how recent its answer must be.
    #[arg(long, help_heading = CONSISTENCY)]
    pub(crate) any_node: bool,
}

/// Where a listing starts and ends.
#[derive(Args, Debug, Clone, Copy)]
pub(crate) struct Paging {
    /// Print at most this many rows, and where to continue.
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
    /// Rows to fetch per request.
    #[arg(long, value_name = "ROWS", default_value_t = PAGE_ROWS_MAX, value_parser = clap::value_parser!(u32).range(1..=i64::from(PAGE_ROWS_MAX)))]
    pub(crate) page: u32,
}

#[derive(Args, Debug)]
pub(crate) struct CheckArgs {
    /// Print the rest of the lease, such as `12.345s`.
    ///
    /// The lease lasts this long even if no renewal succeeds.
    #[arg(long)]
    pub(crate) remaining: bool,
}

#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    /// Print the key's revision instead of its value, or 0 if the key is absent.
    ///
    /// Read the revision before the value, and give it to `set --if-revision`.
    #[arg(long)]
    pub(crate) revision: bool,
    #[command(flatten)]
    pub(crate) how: How,
    /// The key.
    pub(crate) key: String,
}

#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only keys with this prefix.
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// Start after this key.
    #[arg(long, value_name = "KEY")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    pub(crate) how: How,
    /// The key.
    pub(crate) key: String,
}

#[derive(Args, Debug)]
pub(crate) struct HistoryArgs {
    /// The key. The key of a pool gives all its places.
    pub(crate) key: String,
    /// List the grants that were held at this time, such as 03:00.
    ///
    /// A time is `03:00`, `yesterday 03:00` or `2026-12-28 03:00` in the local zone, RFC 3339, or `8h` for 8 hours ago. It
    /// covers its whole day, minute or second.
    #[arg(long, value_name = "TIME", value_parser = when, conflicts_with_all = ["since", "until"])]
    pub(crate) at: Option<When>,
    /// List the grants that were held at this time or later.
    #[arg(long, value_name = "TIME", value_parser = when)]
    pub(crate) since: Option<When>,
    /// List the grants that were held at this time or earlier.
    #[arg(long, value_name = "TIME", value_parser = when)]
    pub(crate) until: Option<When>,
    /// Print at most this many grants.
    #[arg(long, value_name = "ROWS", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: u64,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct LocksArgs {
    /// Only keys with this prefix.
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// List only locks with this text in their key, or in the owner tag of a holder or waiter. Ignores ASCII case.
    #[arg(long, value_name = "TEXT", conflicts_with = "notes")]
    pub(crate) search: Option<String>,
    /// Only locks that are held.
    #[arg(long)]
    pub(crate) held: bool,
    /// Only locks that somebody waits for.
    #[arg(long)]
    pub(crate) waiting: bool,
    /// List the keys that have a note, with their notes.
    #[arg(long, conflicts_with_all = ["held", "waiting"])]
    pub(crate) notes: bool,
    /// Start after this key.
    #[arg(long, value_name = "KEY")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct SessionsArgs {
    /// Show what this session holds, awaits and has put.
    #[arg(conflicts_with = "after")]
    pub(crate) session: Option<String>,
    /// Start after this session.
    #[arg(long, value_name = "SESSION")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct ResourcesArgs {
    /// Only resources with more than one key.
    #[arg(long)]
    pub(crate) conflicts: bool,
    /// Start after this resource.
    #[arg(long, value_name = "RESOURCE")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct WatchArgs {
    /// Only keys with this prefix.
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// Watch only the key whose whole name is PREFIX.
    #[arg(long, conflicts_with = "sessions")]
    pub(crate) key: bool,
    /// Watch sessions instead of keys.
    #[arg(long, conflicts_with = "prefix")]
    pub(crate) sessions: bool,
    /// Resume after this cursor, without the present state.
    #[arg(long, value_name = "CURSOR", conflicts_with = "now")]
    pub(crate) from: Option<String>,
    /// Print only changes, without the present state.
    #[arg(long)]
    pub(crate) now: bool,
    /// Also print cursors while nothing changes.
    #[arg(long)]
    pub(crate) progress: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ObserveArgs {
    /// The name of the election.
    pub(crate) name: String,
    /// Resume after this cursor, without the present state.
    #[arg(long, value_name = "CURSOR")]
    pub(crate) from: Option<String>,
}
