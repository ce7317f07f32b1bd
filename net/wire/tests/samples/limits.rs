//! What version 7 adds: a number for each kind of limit, and one for a missing right.

use palisade_types::{LimitKind, Refusal, Reply, RequestId};

use super::Message;

pub(crate) fn all() -> Vec<(String, Message)> {
    let kinds = LimitKind::ALL
        .iter()
        .filter(|kind| **kind != LimitKind::DrainedPlaces && !super::writes::LIMITS.contains(kind));
    let limits = kinds.map(|kind| (format!("limit {kind:?}"), Reply::Refused(kind.exceeded(1000u32))));
    let refused = vec![Refusal::not_allowed("why"), LimitKind::Log.exceeded(1000u32)];
    let others = [
        ("missing right".to_owned(), Reply::Refused(Refusal::not_allowed("why"))),
        ("renewed, with numbers".to_owned(), Reply::Renewed { refused }),
    ];
    limits
        .chain(others)
        .map(|(name, reply)| (format!("reply {name}"), Message::Reply(RequestId(0xa1b2), reply)))
        .collect()
}
