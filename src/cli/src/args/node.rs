//! The arguments of the commands that create, run, check and back up nodes.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use palisade_types::SHARDS_MAX;

use super::DEFAULT_PORT;

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// The node's data directory, which need not exist yet [default: the directory of `dev`].
    pub(crate) dir: Option<PathBuf>,
    /// Skip the disk benchmark.
    #[arg(long)]
    pub(crate) quick: bool,
}

#[derive(Args, Debug)]
pub(crate) struct DevArgs {
    /// Run this many nodes, from 1 to 9.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub(crate) nodes: u32,
    /// Run this many shards, from 1 to 64 [default: PALISADE_SHARDS, or 1].
    ///
    /// Each node needs one port per shard, so with several shards the nodes' ports are further apart. The output shows
    /// the ports.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    pub(crate) shards: Option<u32>,
    /// Store the nodes' data in this directory [default: ~/.local/state/palisade/dev].
    ///
    /// If XDG_STATE_HOME is set, it replaces ~/.local/state in the default.
    #[arg(long, visible_alias = "data-dir", value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Set the base port. Node N listens on PORT + N, and serves the HTTP API on PORT + N + 300.
    #[arg(long, value_name = "PORT", default_value_t = DEFAULT_PORT, value_parser = clap::value_parser!(u16).range(1..=65400))]
    pub(crate) port: u16,
    /// Delete the nodes' data before starting.
    ///
    /// Only Palisade data directories are deleted.
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Require TLS and client certificates.
    ///
    /// The certificates are created in DIR/tls. The output shows which environment variables to export.
    #[arg(long)]
    pub(crate) tls: bool,
    /// Listen on all IPv4 interfaces, so that a container can publish the ports.
    ///
    /// Without --tls, whoever reaches a port can take and release any lock.
    #[arg(long)]
    pub(crate) expose: bool,
    /// Run a single node for tests, on free ports and in a temporary directory.
    ///
    /// When the node is ready, the command prints one line of JSON with the fields `url` and `endpoints`. When stdin is
    /// closed or a signal arrives, the command stops the node and deletes its data. The node ignores all `PALISADE_*`
    /// settings.
    #[arg(long, conflicts_with_all = ["nodes", "dir", "port", "fresh", "tls", "expose"])]
    pub(crate) temporary: bool,
}

#[derive(Args, Debug)]
pub(crate) struct FormatArgs {
    /// Set the cluster's name [default: PALISADE_CLUSTER_NAME].
    ///
    /// Use the same name on all nodes. The name is part of the cluster's identity.
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster: Option<String>,
    /// Set this node's ID, which must be listed in --peers [default: PALISADE_NODE, or the peer with this host's name].
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<u32>,
    /// List all initial members, including this node: 1=HOST:PORT,2=HOST:PORT,… [default: PALISADE_PEERS].
    #[arg(long, value_name = "LIST")]
    pub(crate) peers: Option<String>,
    /// Set the number of shards, from 1 to 64 [default: PALISADE_SHARDS, or 1].
    ///
    /// Use the same number on all nodes. Shard N listens on the node's port + N. `restore` keeps the backup's number of
    /// shards, unless you give a multiple of that number.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    pub(crate) shards: Option<u32>,
    /// Listen on this address [default: this node's address in --peers].
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: Option<std::net::SocketAddr>,
    /// Allow listening on a non-loopback address without requiring TLS.
    #[arg(long)]
    pub(crate) insecure: bool,
    /// The data directory, which must be new, or contain at most a palisade.toml.
    pub(crate) dir: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct ServeArgs {
    /// Validate the configuration and credentials without starting the node.
    ///
    /// The check changes nothing, so you can run it while the node is running. The exit status is 78 if the node could
    /// not start with these settings.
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
    /// List the node's files, and show what the next start would do with them.
    ///
    /// The exit status is 1 if the node would need a repair from the other nodes, and 78 if the node would refuse to
    /// start.
    Inspect(DirArgs),
    /// Read every file and check it for damage.
    ///
    /// The exit status is 0 if nothing needs repair. The status is 1 if the next start would repair damage (locally or
    /// from the other nodes), or if a file that is not currently needed is damaged. The status is 78 if the node would
    /// refuse to start.
    Verify(DirArgs),
    /// Confirm that the directory is not an old copy, so that the other nodes admit it.
    ///
    /// Use this command if the other nodes report that this node "cannot prove" its start number. That happens after a
    /// crash loop under release 0.1.2 or earlier. Also use it if the node's original directory was refused as an old
    /// copy by mistake. The command does not change the log.
    ///
    /// Never vouch for a directory that came from a file backup or a disk snapshot. The cluster could lose writes.
    Vouch(DirArgs),
    /// Let a node start again that stopped because a restore has replaced its cluster.
    ///
    /// Use this command if the restore was only a drill or a mistake. Stop the restored cluster and its clients first,
    /// because the node ignores that cluster from then on.
    ///
    /// If a resource has seen a fence of the restored cluster, the resource rejects all holders of this cluster. In that
    /// case, restore this cluster's data instead.
    Reinstate(DirArgs),
    /// Give up an unreadable last write, so that the node stops waiting for a lost node.
    ///
    /// Use this command only if `palisade status` says that the cluster is waiting for a node, and that node or its
    /// data is permanently lost. Stop each waiting node, run the command on it, and start it again. Then replace the
    /// lost node.
    ///
    /// If a power cut interrupted the write, nothing is lost. If the disk damaged the write later, the cluster may lose
    /// acknowledged changes, and may grant the locks and fences in that write a second time.
    DropTail(DropTailArgs),
}

#[derive(Args, Debug)]
pub(crate) struct DropTailArgs {
    /// The node's data directory.
    pub(crate) dir: PathBuf,
    /// Give up the write. Without this option, the command only shows the write, and exits with status 1.
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// Back up the data directory of a stopped node, instead of a running cluster.
    ///
    /// The data directory is not changed. The output shows which changes may be missing from the backup.
    ///
    /// With several shards, FILE can be an earlier backup of the same cluster. The command then adds the shards that
    /// are missing from that backup. With --force, the command also replaces each shard for which this node has newer
    /// data.
    #[arg(long, value_name = "DIR")]
    pub(crate) offline: Option<PathBuf>,
    /// Back up what one node still has, instead of failing.
    ///
    /// With --offline, that is the data before any damage, even in a directory that is marked as outdated. Otherwise it
    /// is the data of the running node that --endpoints names, even if the cluster has no leader.
    ///
    /// The backup can then lack changes that the cluster has acknowledged. Use this option only if no intact node is left.
    #[arg(long, conflicts_with = "verify")]
    pub(crate) salvage: bool,
    /// Overwrite FILE if it exists.
    ///
    /// An earlier backup of another cluster, or with data that the new backup lacks, is not deleted. The command renames
    /// that backup to FILE.kept-N, except when --offline adds to a directory.
    #[arg(long)]
    pub(crate) force: bool,
    /// Verify the backup in FILE, instead of creating a backup.
    ///
    /// The command reads and replays the whole backup, as a restore would. It does not need a cluster, and writes
    /// nothing. The exit status is 78 if the backup cannot be restored.
    #[arg(long, conflicts_with_all = ["offline", "force"])]
    pub(crate) verify: bool,
    /// With --verify, check a restore into this many shards, and list the writes that would then fail.
    #[arg(long, value_name = "N", requires = "verify", conflicts_with_all = ["offline", "force"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    pub(crate) shards: Option<u32>,
    /// The backup file, or `-` for stdout.
    ///
    /// The file is created so that only its owner can read it. With several shards, FILE is a directory that
    /// contains one file per shard. FILE can also be a pipe or a device, which gets all shards in one stream.
    pub(crate) file: PathBuf,
}
