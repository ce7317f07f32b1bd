//! The arguments of the commands that create, run, check and back up nodes.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use palisade_types::SHARDS_MAX;

use super::{DEFAULT_PORT, duration};
use crate::commands::inherit::SettingsArg;

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// The node's present or future data directory [default: that of `dev`].
    pub(crate) dir: Option<PathBuf>,
    /// Do not measure the disk.
    #[arg(long)]
    pub(crate) quick: bool,
}

#[derive(Args, Debug)]
pub(crate) struct DevArgs {
    /// Number of nodes, 1 to 9.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub(crate) nodes: u32,
    /// Number of shards, 1 to 64 [default: PALISADE_SHARDS, or 1].
    ///
    /// Each takes a port of each node, so the nodes lie further apart. The output names them.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    pub(crate) shards: Option<u32>,
    /// Where the nodes keep their data [default: palisade/dev in the user's state directory].
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Node i listens on this port plus i, and serves the HTTP API 300 above that.
    #[arg(long, value_name = "PORT", default_value_t = DEFAULT_PORT, value_parser = clap::value_parser!(u16).range(1..=65400))]
    pub(crate) port: u16,
    /// Delete the nodes' data first.
    ///
    /// Only directories with the identity of a Palisade node are deleted.
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Require TLS and client certificates.
    ///
    /// The certificates are made in DIR/tls. The output says what to export.
    #[arg(long)]
    pub(crate) tls: bool,
    /// Run one node for a test, on free ports and in a temporary directory.
    ///
    /// When the node is ready, one line of JSON with its `url` and `endpoints` is printed. The node stops and its data
    /// is deleted when stdin ends or a signal comes. The node ignores all `PALISADE_*` settings.
    #[arg(long, conflicts_with_all = ["nodes", "dir", "port", "fresh", "tls"])]
    pub(crate) temporary: bool,
}

#[derive(Args, Debug)]
pub(crate) struct FormatArgs {
    /// Name of the cluster, the same on all nodes.
    ///
    /// The name is part of the cluster's identity.
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster: String,
    /// This node's number, one of those in --peers.
    #[arg(long, value_name = "ID")]
    pub(crate) node: u32,
    /// All initial nodes, including this one: 1=HOST:PORT,2=HOST:PORT,…
    #[arg(long, value_name = "LIST")]
    pub(crate) peers: String,
    /// Number of shards, 1 to 64, the same on all nodes [default: PALISADE_SHARDS, or 1].
    ///
    /// Shard i listens on the node's port plus i. A restore keeps the number of its backup, unless it is given a multiple.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    pub(crate) shards: Option<u32>,
    /// Where this node listens [default: its address in --peers].
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: Option<std::net::SocketAddr>,
    /// Allow listening beyond loopback without requiring TLS.
    #[arg(long)]
    pub(crate) insecure: bool,
    /// The data directory. It must be missing or empty.
    pub(crate) dir: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct ServeArgs {
    /// Only judge the configuration and the credentials, as a start would.
    ///
    /// It changes nothing, and the node may run meanwhile. It exits with 78 if the node could not serve.
    #[arg(long)]
    pub(crate) check: bool,
    /// The node's data directory.
    pub(crate) dir: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct DirArgs {
    /// The node's data directory.
    pub(crate) dir: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct LogArgs {
    #[command(subcommand)]
    pub(crate) verb: LogVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum LogVerb {
    /// Show the files, and what a start would do with them.
    ///
    /// It exits with 1 if the node would need a repair from the other nodes, and with 78 if it would refuse
    /// to start.
    Inspect(DirArgs),
    /// Read and check every file.
    ///
    /// It exits with 0 if there is nothing to repair. It exits with 1 if the next start would repair damage,
    /// alone or with the other nodes, or if a file that is not needed now is damaged. It exits with 78 if the
    /// node would refuse to start.
    Verify(DirArgs),
}

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// Back up this directory of a stopped node instead.
    ///
    /// The directory is not changed. The output says what may be missing. With several shards, it adds the
    /// node's files to an earlier backup of the cluster, and --force replaces only those of which the node has more.
    #[arg(long, value_name = "DIR")]
    pub(crate) offline: Option<PathBuf>,
    /// Overwrite FILE if it exists.
    #[arg(long)]
    pub(crate) force: bool,
    /// Check FILE instead: read and replay all of it, as a restore would.
    ///
    /// It needs no cluster, and writes nothing. It exits with 78 if the file could not be restored.
    #[arg(long, conflicts_with_all = ["offline", "force"])]
    pub(crate) verify: bool,
    /// The file to write, or `-` for stdout.
    ///
    /// Only its owner can read the file. A pipe or a device works too. With several shards it is a directory, with a
    /// file for each.
    pub(crate) file: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// Start of the new cluster in Unix time, the same on all nodes [default: now].
    ///
    /// The lowest new epoch follows from it, so it must be later than the last grant of the old cluster.
    #[arg(long, value_name = "SECONDS")]
    pub(crate) as_of: Option<u64>,
    /// Grant only epochs above this one, the same on all nodes.
    ///
    /// Use it if a resource has seen higher epochs than --as-of gives.
    #[arg(long, value_name = "EPOCH", default_value_t = 0)]
    pub(crate) epoch_floor: u64,
    /// Wait this long for the leases of the old cluster to end [default: the longest TTL so far, at least 30s].
    ///
    /// Name the longest TTL that your clients use. No TTL is longer than 1h.
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with = "no_wait")]
    pub(crate) wait: Option<Duration>,
    /// Do not wait for the leases of the old cluster to end.
    ///
    /// Use it only if all clients have been stopped, or the old cluster has been down for their longest TTL. Otherwise a
    /// lock can have two holders.
    #[arg(long)]
    pub(crate) no_wait: bool,
    #[command(flatten)]
    pub(crate) settings: SettingsArg,
    /// The file or directory that `palisade backup` wrote, or `-` for stdin.
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) node: FormatArgs,
}
