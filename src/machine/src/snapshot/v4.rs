//! What format 4 adds to format 3: the limits in force, and the lost claims of sessions.

use alloc::vec::Vec;

use palisade_types::{ClusterLimit, ClusterLimits, LogIndex, Reader, Ticket};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::section;
use crate::limits::LimitsPast;
use crate::machine::Machine;

/// The one record of [`section::LIMITS`].
#[derive(Archive, Serialize)]
pub(crate) struct Limits {
    /// How many records [`section::LOST`] has.
    lost: u64,
    changed: u64,
    /// Those in force, then the highest so far, each with the bytes that limits have in a charter.
    pub(crate) values: Vec<u8>,
}

#[derive(Archive, Serialize)]
pub(crate) struct Lost {
    session: u64,
    tickets: Vec<u64>,
}

impl Machine {
    pub(crate) fn limits_record(&self) -> Limits {
        let mut values = Vec::new();
        self.limits.encode(&mut values);
        self.limits_past.highest.encode(&mut values);
        Limits { lost: self.lost.len() as u64, changed: self.limits_past.changed.0, values }
    }

    pub(super) fn lost_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let lost = self.lost.give(bytes_max, |_, tickets| 16 + 8 * tickets.len())?;
        let record = |(session, tickets): (LogIndex, Vec<Ticket>)| Lost {
            session: session.0,
            tickets: tickets.iter().map(|ticket| ticket.0).collect(),
        };
        Some(chunk(section::LOST, &lost.into_iter().map(record).collect()))
    }

    /// False if no changes lead from the limits of the charter to these.
    pub(super) fn restore_limits(
        &mut self,
        changed: LogIndex,
        [limits, highest]: [ClusterLimits; 2],
    ) -> bool {
        let formatted = self.limits_past.formatted;
        (self.limits, self.limits_past) = (limits, LimitsPast { formatted, highest, changed });
        let fits = |&limit: &ClusterLimit| {
            let [first, now, most] = [formatted, limits, highest].map(|limits| limits.get(limit));
            let was_set = |value| value == first || (changed.0 > 0 && limit.bounds().contains(&value));
            was_set(now) && was_set(most) && first.max(now) <= most
        };
        changed <= self.applied && ClusterLimit::ALL.iter().all(fits)
    }

    /// False if the session does not follow the last, or cannot have lost these.
    pub(super) fn restore_lost(&mut self, (session, tickets): (LogIndex, Vec<Ticket>)) -> bool {
        let follows = self.lost.last_key_value().is_none_or(|(last, _)| *last < session);
        follows && self.lost_fits(session, &tickets) && self.lost.insert(session, tickets).is_none()
    }
}

pub(super) fn limits(l: &ArchivedLimits) -> Option<(u64, LogIndex, [ClusterLimits; 2])> {
    let mut r = Reader::new(&l.values);
    let both = [ClusterLimits::decode(&mut r).ok()?, ClusterLimits::decode(&mut r).ok()?];
    (r.remaining() == 0).then_some((l.lost.to_native(), LogIndex(l.changed.to_native()), both))
}

pub(super) fn lost(l: &ArchivedLost) -> Option<(LogIndex, Vec<Ticket>)> {
    let tickets = l.tickets.iter().map(|ticket| Ticket(ticket.to_native()));
    Some((LogIndex(l.session.to_native()), tickets.collect()))
}
