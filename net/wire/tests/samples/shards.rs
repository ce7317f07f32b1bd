//! What version 7 adds: hellos that name one of several shards.

use palisade_types::{
    ClusterId, ClusterIdentity, ClusterVersion, Holding, Incarnation, LogIndex, NodeId, ShardId, StartNonce,
    Starts, Term,
};
use palisade_wire::{Member, PeerHello, ServerHello};

use super::Message;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (cluster, shards, shard, node) = (ClusterId(0xc1), 4, ShardId(2), NodeId(1));
    let server = ServerHello {
        version: palisade_wire::VERSION_OF_RELAY,
        node,
        cluster,
        shards,
        shard,
        leader: Some(node),
        members: vec![Member { node, address: "db1:7402".to_owned() }],
        members_at: None,
        frame_bytes_max: 1 << 20,
        inflight_max: 4096,
        election_timeout_ms: 1000,
        term: Term(9),
        identity: Some(ClusterIdentity(0x1d)),
    };
    let peer = PeerHello {
        version_min: 1,
        version_max: 12,
        cluster,
        shards,
        shard,
        node,
        incarnation: Incarnation(0x1c),
        starts: Starts { number: 1, nonces: vec![StartNonce(16)] },
        expects: None,
        known: Vec::new(),
        holds: Holding { term: Term(9), last: LogIndex(17) },
        supports: ClusterVersion(6),
    };
    vec![
        ("server hello of a relay, of shard 2".to_owned(), Message::ServerHello(server)),
        ("peer hello, of shard 2".to_owned(), Message::PeerHello(peer)),
    ]
}
