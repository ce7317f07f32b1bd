//! Registrations and the members of pools, which version 13 adds.

use palisade_types::pool::{PoolMember, Share};
use palisade_types::{PoolRow, PoolSize};

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (session, ticket, id, read) = (session(), Ticket(0x0708), RequestId(0xa1b2), read());
    let (key, size) = (|| name("orders"), PoolSize::new(12).unwrap());
    let (value, registration) = ((*b"10.0.0.7:80").into(), 0x0102_0304.try_into().unwrap());
    let (class, resource, max_places) = (Class::Fenced, Some(name("db")), PoolSize::MAX);
    let requests = [
        (
            "register",
            Request::Register { session, ticket, key: name("web/1"), value, registration, replace: true },
        ),
        ("join pool", Request::JoinPool { session, ticket, key: key(), class, resource, size, max_places }),
        ("share", Request::Share { session, ticket, key: key() }),
        (
            "pool members",
            Request::Read { consistency: read.consistency, query: Query::PoolMembers { key: key() } },
        ),
    ];
    let share = Share { take: 3, free: 1, give_back: vec![7, 5], of: 12, unassigned: 2, next_ms: 250 };
    let member =
        PoolMember { session, owner: Some(name("host")), held: 2, share: 3, max_places: 256, for_ms: 9 };
    let mut pool = PoolRow::new(key(), size, 9, 0);
    pool.members = 5;
    let replies = [
        ("share", Reply::Share { session, ticket, share: share.into() }),
        ("pool members", Reply::PoolMembers { read, rows: vec![member], more: false }),
        ("pools, shared", Reply::Pools { read, rows: vec![pool], more: false }),
    ];
    let requests = requests.map(|(name, it)| (format!("request {name}"), Message::Request(id, it)));
    requests
        .into_iter()
        .chain(replies.map(|(name, it)| (format!("reply {name}"), Message::Reply(id, it))))
        .collect()
}
