//! What version 12 adds: holds on writes.

use palisade_types::RequestId;
use palisade_wire::Query;

use super::{Message, read_of};

pub(super) fn all() -> Vec<(String, Message)> {
    let hold = 0x1122_3344_5566;
    [
        ("hold writes", Query::HoldWrites { hold, ms: 100 }),
        ("plan held backup", Query::PlanHeldBackup { hold }),
    ]
    .map(|(name, query)| (format!("request {name}"), Message::Request(RequestId(0xa1b2), read_of(query))))
    .into()
}
