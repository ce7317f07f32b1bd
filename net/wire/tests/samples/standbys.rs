//! What version 7 adds: standbys, and clients that do not reach the leader.

use palisade_types::{ClusterId, NodeId, Reply, RequestId, ShardId, Term};
use palisade_wire::{ClientHello, Errand, Push, Request, ServerHello};

use super::Message;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, term, leader) = (RequestId(0xa1b2), Term(9), Some(NodeId(2)));
    let hello = ClientHello { version_min: 1, version_max: 12, cluster: None, credentials: vec![] };
    let greeting = ServerHello {
        version: 12,
        node: NodeId(1),
        cluster: ClusterId(0xc1),
        shards: 1,
        shard: ShardId(0),
        leader,
        members: vec![],
        members_at: None,
        frame_bytes_max: 1 << 20,
        inflight_max: 4096,
        election_timeout_ms: 1000,
        term,
        identity: Some(palisade_types::ClusterIdentity(0x1d)),
    };
    let unreached = Request::Unreached { leader: NodeId(2), client: 0x0102_0304_0506_0708 };
    [
        ("client hello, stands by", Message::ClientHello(hello, Some(Errand::StandBy))),
        ("server hello, with the term", Message::ServerHello(greeting)),
        ("request stand by", Message::Request(id, Request::StandBy)),
        ("request unreached", Message::Request(id, unreached)),
        ("reply leader", Message::Reply(id, Reply::Leader { term, leader })),
        ("reply leader, none known", Message::Reply(id, Reply::Leader { term, leader: None })),
        ("push leader changed, with the term", Message::Push(Push::LeaderChanged { leader, term })),
        ("push dismissed", Message::Push(Push::Dismissed { retry_after_ms: 30_000 })),
    ]
    .map(|(name, message)| (name.to_owned(), message))
    .into()
}
