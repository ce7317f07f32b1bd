//! The arguments that describe a new node, for `format` and `restore`.

use std::path::PathBuf;

use clap::Args;
use palisade_types::SHARDS_MAX;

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
