//! The outages that a leader knows of, so that the history does not blame a holder that had nobody to renew with.
//! Nothing is decided by them.
//!
//! An outage is the time before the leader began to serve, or a stall of the leader.

use alloc::collections::VecDeque;
use core::time::Duration;

use palisade_types::history::Outage;
use palisade_types::time::millis;
use palisade_types::{Revision, Time};

use crate::lead::Lead;
use crate::lead::sessions::expiry::Suspect;
use crate::lead::sessions::session_clocks::span;
use crate::replica::Replica;

/// An outage matters only for one TTL after its end.
const KEPT: usize = 16;

/// The last outages, oldest first.
pub(crate) type Outages = VecDeque<Ended>;

#[derive(Debug)]
pub(crate) struct Ended {
    outage: Outage,
    /// Its end, on session time.
    at: Time,
    /// The sessions that it can have affected were opened up to here.
    upto: Revision,
}

impl Lead {
    /// This node begins to serve. If it has heard no leader since its start, it knows only the date of the last write.
    pub(crate) fn note_takeover(&mut self, replica: &Replica, now: Time) {
        let since_write =
            || replica.clock.date_ms(now)?.checked_sub(replica.written_ms?).map(Duration::from_millis);
        if let Some(length) = replica.served_at.map(|at| now.since(at)).or_else(since_write) {
            self.note_outage(replica, now, length);
        }
    }

    /// An outage ends now.
    pub(crate) fn note_outage(&mut self, replica: &Replica, now: Time, length: Duration) {
        let Some(until_ms) = replica.clock.date_ms(now) else { return };
        if self.outages.len() == KEPT {
            self.outages.pop_front();
        }
        let outage = Outage { from_ms: until_ms.saturating_sub(millis(length)), until_ms };
        self.outages.push_back(Ended {
            outage,
            at: self.clocks.session_time(now),
            upto: replica.machine.revision(),
        });
    }

    /// The outage with which a suspect's silence began, if that was long enough to cost a healthy client its lease.
    pub(crate) fn outage_of(&self, replica: &Replica, suspect: Suspect) -> Option<Outage> {
        let ttl_ms = replica.machine.session(suspect.session)?.ttl_ms;
        let span = span(ttl_ms, replica.config.expiry_slack);
        let explains = |it: &&Ended| {
            // The last renewal came shortly before the outage, or lay in a socket until just after it.
            let deadlines = it.at + span / 2..=it.at + span + replica.config.stall_min;
            suspect.session.opened <= it.upto
                && deadlines.contains(&suspect.deadline)
                && it.outage.until_ms - it.outage.from_ms >= u64::from(ttl_ms / 2)
        };
        Some(self.outages.iter().find(explains)?.outage)
    }
}
