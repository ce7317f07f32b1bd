//! Refusals: a number, then what the caller needs next.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::error_text::labels::NAMED_TICKETS_MAX;
use palisade_types::layout::{Custom, Field, Variants};
use palisade_types::{
    BadRequestKind, DecodeError, Diagnostic, LimitKind, MembersError, NodeId, Reader, Refusal, Ticket,
    Writer, variants,
};

use crate::LISTED_NODES_MAX;
use crate::parts::take;

struct Refusals;

variants! {
    impl Refusals for Refusal: u16, "refusal" {
        1 => NotLeader { leader },
        2 => Busy { retry_after_ms },
        3 => QuotaExceeded { limit, what },
        4 => SessionEnded { session, cause },
        5 => NotAttached { session },
        6 => SessionFull { limit, what },
        7 => ClassMismatch { has },
        8 => TicketMismatch { ticket },
        9 => TicketFinished { ticket, outcome },
        10 => BadRequest { reason },
        11 => Interrupted { leader },
        12 => NotHeld { asked, last },
        13 => InUse,
        14 => OwnedByOther { session, owner },
        16 => Compacted { oldest },
        17 => ClusterReset,
        18 => DiskFull { node },
        20 => NotAtEpoch { asked, last },
        24 => NotAVoter { node },
        25 => OtherTerm { asked, term, leader },
        26 => NotHandedOver { leader },
        27 => Members(error as Custom(put_members_error, members_error)),
        28 => NotCaughtUp { node, behind, answers },
        40 => NotYet { needed, present, held_by as MEMBERS },
    }
}

// The rows 3, 6 and 10 are sent under these numbers if they have a kind.
const QUOTA_OF_KIND: u16 = 41;
const SESSION_FULL_OF_KIND: u16 = 42;
const NOT_ALLOWED: u16 = 43;
const BAD_REQUEST_OF_KIND: u16 = 44;
const HOLDS_QUARANTINE: u16 = 45;

pub(crate) fn put_refusal(w: &mut Writer<'_>, refusal: &Refusal) {
    if let Some(why) = refusal.why_not_allowed() {
        w.u16(NOT_ALLOWED);
        return why.put(w);
    }
    match (refusal, refusal.limit_kind(), refusal.bad_request_kind()) {
        (Refusal::QuotaExceeded { .. }, Some(kind), _) => (QUOTA_OF_KIND, kind.number()).put(w),
        (Refusal::SessionFull { .. }, Some(kind), _) => (SESSION_FULL_OF_KIND, kind.number()).put(w),
        // The tickets replace the text only if the text says nothing else.
        (_, _, Some(BadRequestKind::HoldsQuarantine))
            if *refusal == Refusal::holds_quarantine(refusal.tickets_to_release()) =>
        {
            w.u16(HOLDS_QUARANTINE);
            w.u16(refusal.tickets_to_release().count() as u16);
            return refusal.tickets_to_release().for_each(|ticket| w.u64(ticket.0));
        }
        (Refusal::BadRequest { .. }, _, Some(kind)) => (BAD_REQUEST_OF_KIND, kind.number()).put(w),
        _ => w.u16(Refusals.tag(refusal)),
    }
    Refusals.put_fields(w, refusal);
}

pub(crate) fn take_refusal(r: &mut Reader<'_>) -> Result<Refusal, DecodeError> {
    match r.u16()? {
        QUOTA_OF_KIND => limit_of_kind(r).map(|(limit, what)| Refusal::QuotaExceeded { what, limit }),
        SESSION_FULL_OF_KIND => limit_of_kind(r).map(|(limit, what)| Refusal::SessionFull { what, limit }),
        NOT_ALLOWED => Ok(Refusal::not_allowed(take::<Diagnostic>(r)?)),
        BAD_REQUEST_OF_KIND => bad_request_of_kind(r),
        HOLDS_QUARANTINE => holds_quarantine(r),
        number => Refusals.take_fields(number, r),
    }
}

/// The number decides the kind, whatever the text says.
fn limit_of_kind(r: &mut Reader<'_>) -> Result<(u64, String), DecodeError> {
    let kind = LimitKind::from_number(r.u16()?);
    Ok((r.u64()?, kind.labelled(take::<String>(r)?)))
}

/// The number decides the kind, whatever the text says. Later builds may add kinds.
fn bad_request_of_kind(r: &mut Reader<'_>) -> Result<Refusal, DecodeError> {
    Ok(match (BadRequestKind::from_number(r.u16()?), take::<Diagnostic>(r)?) {
        (Some(kind), reason) => kind.labelled(reason),
        (None, reason) => Refusal::BadRequest { reason },
    })
}

fn holds_quarantine(r: &mut Reader<'_>) -> Result<Refusal, DecodeError> {
    let count = usize::from(r.u16()?);
    if count > NAMED_TICKETS_MAX {
        return Err(DecodeError::TooLong { what: "the list of tickets", max: NAMED_TICKETS_MAX });
    }
    let tickets = (0..count).map(|_| r.u64().map(Ticket)).collect::<Result<Vec<_>, _>>()?;
    Ok(Refusal::holds_quarantine(tickets.into_iter()))
}

/// The count takes two bytes, and the encoder cuts a list that is too long.
const MEMBERS: Custom<Vec<NodeId>> = Custom(
    |w, nodes| {
        w.u16(nodes.len().min(LISTED_NODES_MAX) as u16);
        nodes.iter().take(LISTED_NODES_MAX).for_each(|node| node.put(w));
    },
    |r| match usize::from(r.u16()?) {
        count @ ..=LISTED_NODES_MAX => (0..count).map(|_| take(r)).collect(),
        _ => Err(DecodeError::TooLong { what: "the list of members", max: LISTED_NODES_MAX }),
    },
);

/// A code, and the node that it is about, or 0.
fn put_members_error(w: &mut Writer<'_>, error: &MembersError) {
    let (code, node) = match *error {
        MembersError::Used(highest) => (1, highest),
        MembersError::Twin(node) => (2, node),
        MembersError::Unknown(node) => (3, node),
        MembersError::Votes(node) => (4, node),
        MembersError::UnderWay => (5, NodeId(0)),
        MembersError::LastVoter(node) => (6, node),
        MembersError::TooMany => (7, NodeId(0)),
        MembersError::NoMajority(node) => (8, node),
    };
    w.u8(code);
    w.u32(node.0);
}

fn members_error(r: &mut Reader<'_>) -> Result<MembersError, DecodeError> {
    let (code, node) = (r.u8()?, NodeId(r.u32()?));
    Ok(match code {
        // These concern no node.
        5 | 7 if node.0 > 0 => {
            return Err(DecodeError::Unknown {
                what: "the node of a membership change",
                value: node.0.into(),
            });
        }
        1 => MembersError::Used(node),
        2 => MembersError::Twin(node),
        3 => MembersError::Unknown(node),
        4 => MembersError::Votes(node),
        5 => MembersError::UnderWay,
        6 => MembersError::LastVoter(node),
        7 => MembersError::TooMany,
        8 => MembersError::NoMajority(node),
        _ => {
            return Err(DecodeError::Unknown {
                what: "the reason for refusing a membership change",
                value: u64::from(code),
            });
        }
    })
}
