//! Refusals: a number, then what the caller needs next.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::older::labels::NAMED_TICKETS_MAX;
use palisade_types::{
    BadRequestKind, Cause, ClusterVersion, DecodeError, Epoch, LimitKind, LogIndex, NodeId, Reader, Refusal,
    Term, Ticket, Writer,
};

use crate::members::{members_error, put_members_error};
use crate::parts::{class, outcome, put_class, put_outcome, put_text, text};
use crate::{LISTED_NODES_MAX, VERSION_LIMIT_KINDS, VERSION_PROBLEMS};

pub(crate) fn put_refusal(w: &mut Writer<'_>, version: u16, refusal: &Refusal) {
    let kind = refusal.limit_kind().filter(|_| version >= VERSION_LIMIT_KINDS);
    match refusal {
        Refusal::NotLeader { leader } => {
            w.u16(1);
            w.opt_node(*leader);
        }
        Refusal::Busy { retry_after_ms } => {
            w.u16(2);
            w.u32(*retry_after_ms);
        }
        Refusal::QuotaExceeded { what, limit } => put_limit(w, [3, 41], kind, *limit, what),
        Refusal::SessionEnded { session, cause } => {
            w.u16(4);
            w.session(*session);
            cause.encode(w);
        }
        Refusal::NotAttached { session } => {
            w.u16(5);
            w.session(*session);
        }
        Refusal::SessionFull { what, limit } => put_limit(w, [6, 42], kind, *limit, what),
        Refusal::ClassMismatch { has } => {
            w.u16(7);
            put_class(w, *has);
        }
        Refusal::TicketMismatch { ticket } => {
            w.u16(8);
            w.u64(ticket.0);
        }
        Refusal::TicketFinished { ticket, outcome } => {
            w.u16(9);
            w.u64(ticket.0);
            put_outcome(w, *outcome);
        }
        Refusal::BadRequest { reason } => put_bad_request(w, version, refusal, reason),
        Refusal::Interrupted { leader } => {
            w.u16(11);
            w.opt_node(*leader);
        }
        Refusal::NotHeld { asked, last } => {
            w.u16(12);
            w.u64(asked.0);
            w.u64(last.0);
        }
        Refusal::InUse => w.u16(13),
        Refusal::Compacted { oldest } => {
            w.u16(16);
            w.u64(oldest.0);
        }
        Refusal::ClusterReset => w.u16(17),
        Refusal::DiskFull { node } => {
            w.u16(18);
            w.u32(node.0);
        }
        Refusal::OwnedByOther { session, owner } => {
            w.u16(14);
            w.session(*session);
            w.opt_name(owner.as_deref());
        }
        Refusal::NotAtEpoch { asked, last } => {
            w.u16(20);
            w.u64(asked.0);
            w.u64(last.0);
        }
        Refusal::NotAVoter { node } => {
            w.u16(24);
            w.u32(node.0);
        }
        Refusal::OtherTerm { asked, term, leader } => {
            w.u16(25);
            w.u64(asked.0);
            w.u64(term.0);
            w.u32(leader.0);
        }
        Refusal::NotHandedOver { leader } => {
            w.u16(26);
            w.u32(leader.0);
        }
        Refusal::Members(error) => {
            w.u16(27);
            put_members_error(w, *error);
        }
        Refusal::NotCaughtUp { node, behind, answers } => put_not_caught_up(w, *node, *behind, *answers),
        Refusal::NotYet { needed, present, held_by } => put_not_yet(w, *needed, *present, held_by),
    }
}

fn put_bad_request(w: &mut Writer<'_>, version: u16, refusal: &Refusal, reason: &str) {
    if let Some(why) = refusal.why_not_allowed().filter(|_| version >= VERSION_LIMIT_KINDS) {
        w.u16(43);
        return put_text(w, why);
    }
    match refusal.bad_request_kind().filter(|_| version >= VERSION_PROBLEMS) {
        None => w.u16(10),
        // The tickets replace the text only if the text says nothing else.
        Some(BadRequestKind::HoldsQuarantine)
            if *refusal == Refusal::holds_quarantine(refusal.tickets_to_release()) =>
        {
            w.u16(45);
            w.u16(refusal.tickets_to_release().count() as u16);
            return refusal.tickets_to_release().for_each(|ticket| w.u64(ticket.0));
        }
        Some(kind) => {
            w.u16(44);
            w.u16(kind.number());
        }
    }
    put_text(w, reason);
}

/// The number decides the kind, whatever the text says. Later builds may add kinds.
fn bad_request_of_kind(r: &mut Reader<'_>) -> Result<Refusal, DecodeError> {
    Ok(match (BadRequestKind::from_number(r.u16()?), text(r)?) {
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

/// A refusal for a limit has one number without its kind, and one with it.
fn put_limit(w: &mut Writer<'_>, [without, with]: [u16; 2], kind: Option<LimitKind>, limit: u64, what: &str) {
    match kind {
        None => w.u16(without),
        Some(kind) => {
            w.u16(with);
            w.u16(kind.number());
        }
    }
    w.u64(limit);
    put_text(w, what);
}

/// The number decides the kind, whatever the text says.
fn limit_of_kind(r: &mut Reader<'_>) -> Result<(u64, String), DecodeError> {
    let kind = LimitKind::from_number(r.u16()?);
    Ok((r.u64()?, kind.labelled(text(r)?)))
}

fn put_not_caught_up(w: &mut Writer<'_>, node: NodeId, behind: u64, answers: bool) {
    w.u16(28);
    w.u32(node.0);
    w.u64(behind);
    w.bool(answers);
}

fn put_not_yet(w: &mut Writer<'_>, needed: ClusterVersion, present: ClusterVersion, held_by: &[NodeId]) {
    w.u16(40);
    w.u16(needed.0);
    w.u16(present.0);
    w.u16(held_by.len().min(LISTED_NODES_MAX) as u16);
    held_by.iter().take(LISTED_NODES_MAX).for_each(|node| w.u32(node.0));
}

pub(crate) fn refusal(r: &mut Reader<'_>) -> Result<Refusal, DecodeError> {
    Ok(match r.u16()? {
        1 => Refusal::NotLeader { leader: r.opt_node()? },
        2 => Refusal::Busy { retry_after_ms: r.u32()? },
        3 => {
            let limit = r.u64()?;
            Refusal::QuotaExceeded { what: text(r)?, limit }
        }
        4 => Refusal::SessionEnded { session: r.session()?, cause: Cause::decode(r)? },
        5 => Refusal::NotAttached { session: r.session()? },
        6 => {
            let limit = r.u64()?;
            Refusal::SessionFull { what: text(r)?, limit }
        }
        7 => Refusal::ClassMismatch { has: class(r)? },
        8 => Refusal::TicketMismatch { ticket: Ticket(r.u64()?) },
        9 => Refusal::TicketFinished { ticket: Ticket(r.u64()?), outcome: outcome(r)? },
        10 => Refusal::BadRequest { reason: text(r)? },
        11 => Refusal::Interrupted { leader: r.opt_node()? },
        12 => Refusal::NotHeld { asked: Epoch(r.u64()?), last: Epoch(r.u64()?) },
        13 => Refusal::InUse,
        14 => Refusal::OwnedByOther { session: r.session()?, owner: r.opt_name()? },
        20 => Refusal::NotAtEpoch { asked: Epoch(r.u64()?), last: Epoch(r.u64()?) },
        24 => Refusal::NotAVoter { node: NodeId(r.u32()?) },
        25 => Refusal::OtherTerm { asked: Term(r.u64()?), term: Term(r.u64()?), leader: NodeId(r.u32()?) },
        26 => Refusal::NotHandedOver { leader: NodeId(r.u32()?) },
        27 => Refusal::Members(members_error(r)?),
        28 => Refusal::NotCaughtUp { node: NodeId(r.u32()?), behind: r.u64()?, answers: r.bool("answers")? },
        16 => Refusal::Compacted { oldest: LogIndex(r.u64()?) },
        17 => Refusal::ClusterReset,
        40 => {
            let (needed, present) = (ClusterVersion(r.u16()?), ClusterVersion(r.u16()?));
            let count = usize::from(r.u16()?);
            if count > LISTED_NODES_MAX {
                return Err(DecodeError::TooLong { what: "the list of members", max: LISTED_NODES_MAX });
            }
            let held_by = (0..count).map(|_| Ok(NodeId(r.u32()?))).collect::<Result<_, DecodeError>>()?;
            Refusal::NotYet { needed, present, held_by }
        }
        18 => Refusal::DiskFull { node: NodeId(r.u32()?) },
        41 => limit_of_kind(r).map(|(limit, what)| Refusal::QuotaExceeded { what, limit })?,
        42 => limit_of_kind(r).map(|(limit, what)| Refusal::SessionFull { what, limit })?,
        43 => Refusal::not_allowed(&text(r)?),
        44 => bad_request_of_kind(r)?,
        45 => holds_quarantine(r)?,
        other => return Err(DecodeError::Unknown { what: "refusal", value: u64::from(other) }),
    })
}
