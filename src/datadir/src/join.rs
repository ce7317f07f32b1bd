//! `palisade member add`: the directory of a node that joins a cluster that runs. It holds what all members agree on
//! and nobody's vote: who belongs to the cluster the node learns from the log, once the log names it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use palisade_types::shards::node_address;
use palisade_types::{Charter, NodeId, ShardId};
use palisade_wal::Identity;

use crate::directory::{self, write_new};
use crate::format::{
    Cluster, FormatError, FormatSpec, INITIAL_MEMBERS_MAX, draw_incarnation, make_shard, make_with, no_state,
    refuse_used,
};
use crate::shards::{self, PEERS_FILE, ShardDir};

/// Who joins.
#[derive(Clone, Debug)]
pub struct Newcomer {
    /// Its number: higher than any that a member ever had.
    pub node: NodeId,
    /// Where the others reach it, as `host:port`.
    pub address: String,
    /// Where it listens; `None`: as [`FormatSpec::listen`].
    pub listen: Option<SocketAddr>,
    /// As [`FormatSpec::insecure`].
    pub insecure: bool,
}

/// Formats the directory of a newcomer, who finds the cluster at these voters. A directory that was formatted for
/// the same newcomer is taken as it is, so that whatever was interrupted can be repeated.
///
/// # Errors
/// As [`crate::format::format`], and for a cluster of several shards: see [`join_shard`].
pub fn join(
    dir: &Path,
    charter: &Charter,
    voters: &BTreeMap<NodeId, String>,
    newcomer: &Newcomer,
) -> Result<Identity, FormatError> {
    if charter.shards > 1 {
        let why =
            format!("the cluster has {} shards, and each shard must be joined separately", charter.shards);
        return Err(FormatError::Spec(why.into()));
    }
    join_shard(dir, ShardId(0), charter, voters, newcomer).map(|joined| joined.identity)
}

/// The same for one shard, which gets an incarnation of its own. `voters` are as that shard lists them, with its ports;
/// the newcomer's address is its first port. A further shard may be added while the node runs: its next start finds it.
///
/// # Errors
/// As [`crate::format::format`].
pub fn join_shard(
    dir: &Path,
    shard: ShardId,
    charter: &Charter,
    voters: &BTreeMap<NodeId, String>,
    newcomer: &Newcomer,
) -> Result<ShardDir, FormatError> {
    let Newcomer { node, address, listen, insecure } = newcomer;
    if shard.0 >= charter.shards {
        return Err(FormatError::Spec(
            format!("the cluster has only shards 0 to {}, so there is no shard {shard}", charter.shards - 1)
                .into(),
        ));
    }
    let first_port = |at: &String| node_address(at, shard).unwrap_or_else(|| at.clone());
    let known = voters.iter().take(INITIAL_MEMBERS_MAX - 1).map(|(node, at)| (*node, first_port(at)));
    let spec = FormatSpec {
        shards: charter.shards,
        limits: charter.limits,
        listen: *listen,
        insecure: *insecure,
        ..FormatSpec::new(charter.name.clone(), *node, known.chain([(*node, address.clone())]).collect())
    };
    let cluster = Cluster { id: charter.cluster, founders: &charter.founders };
    let state = |made: &ShardDir| {
        if charter.shards > 1 {
            let peers: Vec<String> = spec.peers.iter().map(|(node, at)| format!("{node}={at}")).collect();
            write_new(&made.dir, PEERS_FILE, format!("{}\n", peers.join(",")).as_bytes())?;
        }
        no_state(made)
    };
    let refusal = match make_with(dir, &spec, cluster, [shard], state) {
        Err(refusal @ FormatError::AlreadyFormatted(_)) => refusal,
        made => return Ok(ShardDir::within(dir, shard, made?)),
    };
    let there = directory::peek_identity(dir)?;
    if there.cluster != charter.cluster || there.node != *node || there.is_founder() {
        return Err(refusal);
    }
    if there.shards == 1 {
        return Ok(ShardDir::within(dir, shard, there));
    }
    shards::refuse_one_of_several(dir)?;
    if let Some(joined) = shards::find(dir, shard, &there)? {
        return Ok(joined);
    }
    let made = ShardDir::within(dir, shard, Identity { incarnation: draw_incarnation()?, ..there });
    directory::create_dir_private(&made.dir)?;
    let _lock = directory::lock_new(&made.dir)?;
    // Another process may have been faster.
    refuse_used(&made.dir)?;
    make_shard(&made, cluster, state)?;
    Ok(made)
}

#[cfg(test)]
mod tests {
    use palisade_types::{ClusterId, ClusterLimits, Incarnation, Name};

    use super::*;

    #[test]
    fn a_newcomer_has_the_founders_on_record_and_is_none_of_them() {
        let dir = tempfile::tempdir().unwrap();
        let charter = Charter {
            cluster: ClusterId(7),
            name: Name::new("orders").unwrap(),
            shards: 1,
            limits: ClusterLimits::default(),
            founders: vec![(NodeId(1), Incarnation(11)), (NodeId(2), Incarnation(22))],
        };
        let voters =
            [(NodeId(2), "127.0.0.1:7402".to_owned()), (NodeId(3), "127.0.0.1:7403".to_owned())].into();
        let (address, listen) = ("127.0.0.1:7404".to_owned(), None);
        let newcomer = Newcomer { node: NodeId(4), address, listen, insecure: false };
        let identity = join(dir.path(), &charter, &voters, &newcomer).unwrap();
        assert_eq!((identity.cluster, identity.is_founder()), (ClusterId(7), false));
        let boot = directory::boot(dir.path(), &identity).unwrap();
        assert_eq!(boot.value().members, charter.founders);
        assert_eq!(join(dir.path(), &charter, &voters, &newcomer).unwrap(), identity, "repeated");
        let other = Newcomer { node: NodeId(5), ..newcomer };
        let refused = join(dir.path(), &charter, &voters, &other);
        assert!(matches!(refused, Err(FormatError::AlreadyFormatted(_))));
    }
}
