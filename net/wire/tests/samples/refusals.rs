//! The refusals of the first versions.

use super::*;

pub(super) fn refusals() -> Vec<(&'static str, Refusal)> {
    let (session, ticket) = (session(), Ticket(5));
    vec![
        ("NotLeader", Refusal::NotLeader { leader: Some(NodeId(2)) }),
        ("NotLeader, none known", Refusal::NotLeader { leader: None }),
        ("Interrupted", Refusal::Interrupted { leader: Some(NodeId(3)) }),
        ("Busy", Refusal::Busy { retry_after_ms: 250 }),
        ("QuotaExceeded", Refusal::QuotaExceeded { what: "the log".to_string(), limit: 8 << 30 }),
        ("SessionEnded, closed", Refusal::SessionEnded { session, cause: Cause::Closed }),
        (
            "SessionEnded, expired",
            Refusal::SessionEnded { session, cause: Cause::Expired { silent_ms: 31_000 } },
        ),
        ("SessionEnded, forgotten", Refusal::SessionEnded { session, cause: Cause::Forgotten }),
        ("NotHeld", Refusal::NotHeld { asked: Epoch(7), last: Epoch(8) }),
        ("InUse", Refusal::InUse),
        ("Compacted", Refusal::Compacted { oldest: Revision(0x0a00) }),
        ("ClusterReset", Refusal::ClusterReset),
        (
            "SessionEnded, reported dead",
            Refusal::SessionEnded { session, cause: Cause::ReportedDead { action: Revision(9) } },
        ),
        (
            "SessionEnded, evicted",
            Refusal::SessionEnded { session, cause: Cause::Evicted { action: Revision(9) } },
        ),
        ("NotAttached", Refusal::NotAttached { session }),
        ("SessionFull", Refusal::SessionFull { what: "keys".to_string(), limit: 1000 }),
        ("ClassMismatch", Refusal::ClassMismatch { has: Class::Fenced }),
        ("TicketMismatch", Refusal::TicketMismatch { ticket }),
        ("TicketFinished", Refusal::TicketFinished { ticket, outcome: Outcome::Released }),
        ("NotAtEpoch", Refusal::NotAtEpoch { asked: Epoch(7), last: Epoch(8) }),
        ("NotAVoter", Refusal::NotAVoter { node: NodeId(4) }),
        ("OtherTerm", Refusal::OtherTerm { asked: Term(7), term: Term(8), leader: NodeId(2) }),
        ("NotHandedOver", Refusal::NotHandedOver { leader: NodeId(2) }),
        ("Members", Refusal::Members(MembersError::Used(NodeId(3)))),
        ("NotCaughtUp", Refusal::NotCaughtUp { node: NodeId(4), behind: 70_000, answers: true }),
        (
            "NotYet",
            Refusal::NotYet {
                needed: ClusterVersion(2),
                present: ClusterVersion(1),
                held_by: vec![NodeId(3), NodeId(5)],
            },
        ),
        ("BadRequest", Refusal::BadRequest { reason: "a name has at least one byte".into() }),
        ("OwnedByOther", Refusal::OwnedByOther { session, owner: Some(name("höst")) }),
        ("OwnedByOther, no owner tag", Refusal::OwnedByOther { session, owner: None }),
        ("DiskFull", Refusal::DiskFull { node: NodeId(2) }),
    ]
}
