//! The arguments of the commands that read and watch.

use clap::Args;
use palisade_types::limits::PAGE_ROWS_MAX;

use super::when::{When, when};

const CONSISTENCY: &str = "Consistency (default: linearizable, from the leader)";

/// The consistency of a read.
#[derive(Args, Debug, Clone, Copy, Default)]
#[command(group = clap::ArgGroup::new("how").args(["stale", "by_lease", "any_node"]))]
pub(crate) struct How {
    /// Read from any node without a quorum. The result can be out of date.
    ///
    /// The first endpoint that responds serves the read. The result shows the revision at which it was read.
    #[arg(long, help_heading = CONSISTENCY)]
    pub(crate) stale: bool,
    /// Read from the leader under its lease. This relies on the hosts' clocks.
    ///
    /// The leader responds without first contacting the other nodes. `lease_reads` must be enabled in the nodes'
    /// configuration.
    #[arg(long, help_heading = CONSISTENCY)]
    pub(crate) by_lease: bool,
    /// Let any node serve the read. The read is still linearizable.
    ///
    /// The node first asks the leader which revision the result must include.
    #[arg(long, help_heading = CONSISTENCY)]
    pub(crate) any_node: bool,
}

/// Where a listing starts and ends.
#[derive(Args, Debug, Clone, Copy)]
pub(crate) struct Paging {
    /// Print at most this many rows, and show how to get the next rows.
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
    /// Fetch this many rows per request.
    #[arg(long, visible_alias = "page-size", value_name = "ROWS", default_value_t = PAGE_ROWS_MAX)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PAGE_ROWS_MAX)))]
    pub(crate) page: u32,
}

#[derive(Args, Debug)]
pub(crate) struct CheckArgs {
    /// Print the time left on the lease, such as `12.345s`.
    ///
    /// The lease lasts this long even if all further renewals fail.
    #[arg(long)]
    pub(crate) remaining: bool,
}

#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    /// Print the key's revision instead of its value, or 0 if the key does not exist.
    ///
    /// For a compare-and-set, read the revision first and the value second. Then pass the revision to `set
    /// --if-revision`.
    #[arg(long)]
    pub(crate) revision: bool,
    #[command(flatten)]
    pub(crate) how: How,
    /// The key.
    pub(crate) key: String,
}

#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// The key prefix [default: all keys].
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
pub(crate) struct JobsArgs {
    /// Also list the jobs that have a schedule but have never run. This is the default.
    #[arg(long)]
    pub(crate) expected: bool,
    #[command(flatten)]
    pub(crate) list: LsArgs,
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
    /// The key. For a pool, the history covers all places.
    pub(crate) key: String,
    /// List the grants that were held at this time, such as 03:00.
    ///
    /// Give a local time (`03:00`, `yesterday 3am` or `2026-12-28 03:00`), an RFC 3339 timestamp, or an age (`8h`
    /// means 8 hours ago). A time covers the whole day, minute or second that you give, so `03:00` means 03:00:00 to
    /// 03:00:59. You can also paste a time from a log or from the web UI.
    #[arg(long, value_name = "TIME", value_parser = when, allow_hyphen_values = true, conflicts_with_all = ["since", "until"])]
    pub(crate) at: Option<When>,
    /// List the grants that were held at this time or later.
    #[arg(long, value_name = "TIME", value_parser = when, allow_hyphen_values = true)]
    pub(crate) since: Option<When>,
    /// List the grants that were held at this time or earlier.
    #[arg(long, value_name = "TIME", value_parser = when, allow_hyphen_values = true)]
    pub(crate) until: Option<When>,
    /// Print at most this many grants.
    #[arg(long, value_name = "ROWS", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: u64,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct LocksArgs {
    /// The key prefix [default: all keys].
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// List only locks whose key, holder or waiter contains this text.
    ///
    /// Holders and waiters are matched by their owner names. The search ignores ASCII case.
    #[arg(long, value_name = "TEXT", conflicts_with = "notes")]
    pub(crate) search: Option<String>,
    /// List only locks that are held.
    #[arg(long)]
    pub(crate) held: bool,
    /// List only locks that have waiters, and show how long the oldest waiter has waited.
    #[arg(long)]
    pub(crate) waiting: bool,
    /// List the locks with the longest waits first: at most 1,000, and no elections.
    #[arg(long, conflicts_with_all = ["search", "held", "notes", "after"])]
    pub(crate) longest: bool,
    /// List the keys that have a note, and print the notes.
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
    /// A session ID. Shows the locks that this session holds or waits for, and its ephemeral keys.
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
    /// List only resources that are protected by more than one key.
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
    /// The key prefix [default: all keys].
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// Treat PREFIX as an exact key, and watch only that key.
    #[arg(long, conflicts_with = "sessions")]
    pub(crate) key: bool,
    /// Watch sessions instead of keys.
    #[arg(long, conflicts_with = "prefix")]
    pub(crate) sessions: bool,
    /// Resume after this cursor, without printing the current state first.
    #[arg(long, value_name = "CURSOR", conflicts_with = "now")]
    pub(crate) from: Option<String>,
    /// Print only changes, without printing the current state first.
    #[arg(long, visible_alias = "watch-only")]
    pub(crate) now: bool,
    /// Print the current cursor periodically, even if nothing changes.
    #[arg(long)]
    pub(crate) progress: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ObserveArgs {
    /// The name of the election.
    pub(crate) name: String,
    /// Resume after this cursor, without printing the current state first.
    #[arg(long, value_name = "CURSOR")]
    pub(crate) from: Option<String>,
}
