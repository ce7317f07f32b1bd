//! How connections begin, and how they do not.

use palisade_types::{
    Acquaintance, ClusterId, ClusterVersion, Holding, Incarnation, LogIndex, NodeId, ShardId, Start,
    StartNonce, Starts, Term,
};
use palisade_wire::{
    ClientHello, Errand, HelloRefused, Member, PeerHello, ProtocolError, RefusedReason, ServerHello,
};

use super::Message;

pub(super) fn hellos() -> Vec<(String, Message)> {
    let (cluster, token) = (ClusterId(0xc1_u128 << 96), Incarnation(0x1234_5678_9abc));
    let anybody = ClientHello { version_min: 12, version_max: 12, cluster: None, credentials: vec![] };
    let known = ClientHello {
        version_min: 1,
        version_max: 12,
        cluster: Some(cluster),
        credentials: b"secret".to_vec(),
    };
    let latest = ClientHello { credentials: vec![], ..known.clone() };
    let mut all = vec![
        ("client hello, any cluster".to_string(), Message::ClientHello(anybody, None)),
        ("client hello".to_string(), Message::ClientHello(known, None)),
        (
            "server hello".to_string(),
            Message::ServerHello(ServerHello {
                version: 12,
                node: NodeId(2),
                cluster,
                shards: 1,
                shard: ShardId(0),
                leader: Some(NodeId(1)),
                members: vec![
                    Member { node: NodeId(1), address: "127.0.0.1:7401".to_string() },
                    Member { node: NodeId(2), address: "[::1]:7402".to_string() },
                ],
                members_at: None,
                frame_bytes_max: 1 << 20,
                inflight_max: 4096,
                election_timeout_ms: 1000,
                term: Term(0),
                identity: None,
            }),
        ),
    ];
    for (text, errand) in [
        ("client hello, visits", Errand::Visit),
        ("client hello, keeps sessions", Errand::Keep { within_ms: 8_700 }),
        ("client hello, operates", Errand::Operate),
    ] {
        all.push((text.to_string(), Message::ClientHello(latest.clone(), Some(errand))));
    }
    for (text, expects) in [("peer hello, first meeting", None), ("peer hello", Some(token))] {
        let hello = PeerHello {
            version_min: 1,
            version_max: 12,
            cluster,
            shards: 4,
            shard: ShardId(0),
            node: NodeId(3),
            incarnation: token,
            starts: Starts { number: 17, nonces: vec![StartNonce(16), StartNonce(0x17 << 100)] },
            expects,
            known: vec![Acquaintance { node: NodeId(1), start: Start { number: 9, nonce: StartNonce(8) } }],
            holds: Holding { term: Term(7), last: LogIndex(1 << 40) },
            supports: ClusterVersion(11),
        };
        all.push((text.to_string(), Message::PeerHello(hello)));
    }
    for reason in [
        RefusedReason::Version,
        RefusedReason::Cluster,
        RefusedReason::Credentials,
        RefusedReason::Full,
        RefusedReason::Stopping,
        RefusedReason::Stranger,
        RefusedReason::Malformed,
        RefusedReason::Twice,
        RefusedReason::Outdated,
    ] {
        let refused = HelloRefused { reason, text: "no".into() };
        all.push((format!("hello refused {reason:?}"), Message::HelloRefused(refused, None)));
    }
    let full = HelloRefused { reason: RefusedReason::Full, text: "no".into() };
    all.push(("hello refused Full, come again".to_string(), Message::HelloRefused(full, Some(1_500))));
    let error = ProtocolError { text: "frame kind 0x0999 is unknown".to_string() };
    all.push(("protocol error".to_string(), Message::ProtocolError(error)));
    all
}
