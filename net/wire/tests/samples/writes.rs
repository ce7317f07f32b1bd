//! What version 8 adds: guarded writes, and the limit of lasting keys.

use palisade_types::write::{Change, FailedGuard, Guard, Write};
use palisade_types::{ClusterLimits, LimitKind, LimitsReport};

use super::*;

pub(super) const LIMITS: [LimitKind; 2] = [LimitKind::LastingKeys, LimitKind::LastingBytes];

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, session, ticket, revision) = (RequestId(0xa1b2), session(), Ticket(7), Revision(0x0a0b));
    let guards =
        [Guard::Held { key: "{t}l", epoch: Epoch(5) }, Guard::Revision { key: "{t}a", modified: revision }];
    let changes = [
        Change::Lasting { key: "{t}a", value: b"one" },
        Change::Ephemeral { key: "{t}b", value: b"" },
        Change::Delete { key: "{t}c" },
    ];
    let write = Write::new(&guards, &changes).unwrap();
    let failed = FailedGuard { guard: 1, modified: revision };
    let mut report = LimitsReport::new(revision, &ClusterLimits::default(), |_| None);
    report.rows.retain(|row| row.limit.min_version() <= palisade_types::ClusterVersion::WRITES);
    let report = Box::new(report);
    let all = [
        ("request write", Message::Request(id, Request::Write { session, ticket, write })),
        ("reply written", Message::Reply(id, Reply::Written { session, ticket, revision })),
        ("reply guard failed", Message::Reply(id, Reply::GuardFailed { session, ticket, failed })),
        ("reply limits, with lasting keys", Message::Reply(id, Reply::Limits { read: read(), report })),
    ];
    let limit = |kind: LimitKind| {
        (format!("reply limit {kind:?}"), Message::Reply(id, Reply::Refused(kind.exceeded(1000u32))))
    };
    all.map(|(name, message)| (name.to_owned(), message)).into_iter().chain(LIMITS.map(limit)).collect()
}
