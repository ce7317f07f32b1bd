//! The labels by which a [`Refusal`] holds its kind.
//!
//! Each label begins the text that people read, and `net/PROTOCOL.md` promises it to clients.
//! The text after a label may be reworded.

use alloc::format;
use alloc::string::String;

use crate::base::diagnostic::{Diagnostic, Explain};
use crate::capacity::limits::THE_LOG;
use crate::{BadRequestKind, LimitKind, Refusal, Ticket};

/// The most tickets that a refusal names. A longer reason could be cut off on the wire, in the middle of a number.
pub const NAMED_TICKETS_MAX: usize = 16;

/// The tickets to release follow these words in a hint.
const RELEASE_FIRST: &str = "first release the tickets";

/// Separates the label of a limit from the rest of the text.
const SEPARATOR: &str = ", ";

impl BadRequestKind {
    fn label(self) -> &'static str {
        match self {
            Self::NotAllowed => "not allowed: ",
            Self::WrongToken => "the token does not belong to this session",
            Self::Paused => "the job is paused by ",
            Self::OtherKind => "a key keeps its kind, and ",
            Self::IsJob => "the key is a job; ",
            Self::IsPlace => "the key is a place in a pool, ",
            Self::IsPool => "the key is a pool; ",
            Self::IsNotPool => "the key is not a pool; ",
            Self::PlaceNameTaken => "the existing key ",
            Self::NoSuchGrant => "the session holds no lock with this ticket",
            Self::StillWaiting => "the request with this ticket is still waiting for the lock",
            Self::NotExclusive => "only an exclusive holder can write the note",
            Self::Overtaken => "a later order has overtaken this one: check the present state, and try again",
            Self::HoldsQuarantine => "the session holds locks with quarantine",
            Self::Disruptive => "this could interrupt the service: ",
            Self::SlotForgotten => "the job has forgotten its oldest slots, and the slot ",
            Self::OtherSchedule => "two schedules share this key: ",
            Self::PoolTooLarge => "the pool is larger than requested: ",
            Self::NotReserved => "the key has no reservation ",
            Self::NotAdmitted => "the pool does not admit this member: ",
        }
    }

    /// The label as a complete message.
    fn bare_label(self) -> &'static str {
        self.label().trim_end_matches("; ")
    }

    /// Creates a refusal of this kind. Its reason is the kind's label, followed by `rest`.
    pub fn refusal(self, rest: impl Explain) -> Refusal {
        let rest = rest.explain();
        let label = if rest.message().is_empty() { self.bare_label() } else { self.label() };
        Refusal::BadRequest { reason: label.append(rest) }
    }

    /// Creates a refusal of this kind from a complete reason. Prepends the label, unless the reason has it.
    pub fn labelled(self, reason: Diagnostic) -> Refusal {
        if Self::of(&reason) == Some(self) { Refusal::BadRequest { reason } } else { self.refusal(&reason) }
    }

    pub(crate) fn of(reason: &Diagnostic) -> Option<BadRequestKind> {
        let reason = reason.message();
        Self::ALL.iter().copied().find(|kind| reason.starts_with(kind.label()) || reason == kind.bare_label())
    }
}

impl LimitKind {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Other => "another limit",
            Self::Log => THE_LOG,
            Self::AccessDocument => "by the access document",
            Self::StateBytes => "the state in bytes",
            Self::Sessions => "the number of live sessions",
            Self::Claims => "the number of keys held or awaited",
            Self::WaitersPerKey => "the queue of this key",
            Self::ResourcesPerKey => "the resources of one key",
            Self::Notes => "the number of notes",
            Self::NoteBytes => "the size of all notes in bytes",
            Self::Jobs => "the number of jobs",
            Self::JobBytes => "the size of all jobs in bytes",
            Self::WatchesPerConnection => "watches of one connection",
            Self::WatchesPerNode => "watches of this node",
            Self::KeysPerSession => "keys held, awaited or put",
            Self::TicketsPerSession => "open tickets and ranges of finished ones",
            Self::Pools => "the number of pools",
            Self::LastingKeys => "the number of lasting keys",
            Self::LastingBytes => "the size of all lasting keys in bytes",
            Self::DrainedPlaces => "the number of drained places",
            Self::Reservations => "the number of reservations",
        }
    }

    /// Builds the `what` field for a refusal of this kind. Prepends the kind's label to `text`, unless `text` already
    /// starts with the label.
    pub fn labelled(self, text: String) -> String {
        if LimitKind::of_label(&text) == self { text } else { format!("{}{SEPARATOR}{text}", self.label()) }
    }

    pub(crate) fn of_label(what: &str) -> LimitKind {
        let begins = |kind: &LimitKind| {
            what.strip_prefix(kind.label()).is_some_and(|rest| rest.is_empty() || rest.starts_with(SEPARATOR))
        };
        Self::ALL.iter().copied().find(begins).unwrap_or(LimitKind::Other)
    }
}

impl Refusal {
    /// Creates the refusal to close a session whose grants with these tickets have asked for quarantine.
    pub fn holds_quarantine(tickets: impl Iterator<Item = Ticket>) -> Refusal {
        let named: String = tickets.take(NAMED_TICKETS_MAX).map(|ticket| format!(" {}", ticket.0)).collect();
        BadRequestKind::HoldsQuarantine.refusal("".hint(format!("{RELEASE_FIRST}{named}")))
    }

    /// The tickets that a refusal from [`Refusal::holds_quarantine`] names. The session may have more.
    pub fn tickets_to_release(&self) -> impl Iterator<Item = Ticket> {
        let named = match self {
            Refusal::BadRequest { reason } => {
                reason.hints().iter().find_map(|it| it.strip_prefix(RELEASE_FIRST))
            }
            _ => None,
        };
        named.unwrap_or_default().split(' ').filter_map(|number| number.parse().ok().map(Ticket))
    }

    /// A human-readable description of the missing permission, if the caller lacks one.
    pub fn why_not_allowed(&self) -> Option<Diagnostic> {
        let Refusal::BadRequest { reason } = self else { return None };
        Some(reason.message().strip_prefix(BadRequestKind::NotAllowed.label())?.with_hints(reason.hints()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_keeps_its_kind_whatever_a_user_has_put_into_it() {
        for &kind in BadRequestKind::ALL {
            for rest in BadRequestKind::ALL.iter().map(|other| other.label()).chain([""]) {
                assert_eq!(kind.refusal(rest).bad_request_kind(), Some(kind), "{rest}");
            }
        }
    }

    #[test]
    fn the_labels_are_those_that_released_programs_know() {
        let released = [
            "not allowed: ",
            "the token does not belong to this session",
            "the job is paused by ",
            "a key keeps its kind, and ",
            "the key is a job; ",
            "the key is a place in a pool, ",
            "the key is a pool; ",
            "the key is not a pool; ",
            "the existing key ",
            "the session holds no lock with this ticket",
            "the request with this ticket is still waiting for the lock",
            "only an exclusive holder can write the note",
            "a later order has overtaken this one: check the present state, and try again",
            "the session holds locks with quarantine",
        ];
        for (number, label) in (1..).zip(released) {
            assert_eq!(BadRequestKind::from_number(number).map(BadRequestKind::label), Some(label));
        }
        let released = [
            "another limit",
            "the log",
            "by the access document",
            "the state in bytes",
            "the number of live sessions",
            "the number of keys held or awaited",
            "the queue of this key",
            "the resources of one key",
            "the number of notes",
            "the size of all notes in bytes",
            "the number of jobs",
            "the size of all jobs in bytes",
            "watches of one connection",
            "watches of this node",
            "keys held, awaited or put",
            "open tickets and ranges of finished ones",
            "the number of pools",
            "the number of lasting keys",
            "the size of all lasting keys in bytes",
            "the number of drained places",
        ];
        for (number, label) in (0..).zip(released) {
            assert_eq!(LimitKind::from_number(number).label(), label);
        }
    }
}
