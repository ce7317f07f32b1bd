//! The refusals that have their own numbers from version 11 on.

use palisade_types::{Refusal, Reply, RequestId, Ticket};
use palisade_wire::{HelloRefused, RefusedReason};

use super::Message;

pub(super) fn all() -> Vec<(String, Message)> {
    let replies = [
        ("with a kind", Refusal::paused("ann", "repairs")),
        ("HoldsQuarantine", Refusal::holds_quarantine([Ticket(5), Ticket(u64::MAX)].into_iter())),
    ];
    let replies = replies.map(|(name, refusal)| {
        (format!("reply refused {name}"), Message::Reply(RequestId(0xa1b2), Reply::Refused(refusal)))
    });
    let hellos = [RefusedReason::OldCopy, RefusedReason::Removed, RefusedReason::NeedsTls].map(|reason| {
        let refused = HelloRefused { reason, text: "no".into() };
        (format!("hello refused {reason:?}"), Message::HelloRefused(refused, None))
    });
    replies.into_iter().chain(hellos).collect()
}
