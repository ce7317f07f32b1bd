//! The arguments that the commands that read share.

use clap::Args;
use palisade_client::Client;
use palisade_types::limits::PAGE_ROWS_MAX;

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

impl How {
    /// The client whose reads have this consistency.
    pub(crate) fn of(self, client: &Client) -> Client {
        match self {
            How { stale: true, .. } => client.read_stale().into_client(),
            How { by_lease: true, .. } => client.read_by_lease().into_client(),
            How { any_node: true, .. } => client.read_anywhere().into_client(),
            How { .. } => client.clone(),
        }
    }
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
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    pub(crate) how: How,
    /// The key.
    pub(crate) key: String,
}
