//! Claims that an operator took away, kept until their owners have released them too.
//!
//! The outcomes of a session's tickets are kept only for the last few, and a busy client that hears no pushes would
//! miss the loss. Below [`ClusterVersion::LIMITS`] those outcomes are all that there is.

use alloc::vec::Vec;

use palisade_types::{ClusterVersion, Revision, Ticket};

use crate::machine::Machine;

impl Machine {
    pub(crate) fn keeps_lost(&self) -> bool {
        self.version >= ClusterVersion::LIMITS
    }

    /// Finds the claims that were lost before [`ClusterVersion::LIMITS`].
    pub(crate) fn begin_keeping_lost(&mut self) {
        for (_, session) in self.sessions.records.iter() {
            let tickets: Vec<Ticket> = session.tickets.forced().collect();
            if session.is_live() && !tickets.is_empty() {
                self.lost.insert(session.opened, tickets);
            }
        }
    }

    /// A claim of a live session was released by force, or its registered key was taken.
    pub(crate) fn lose(&mut self, session: Revision, ticket: Ticket) {
        if !self.keeps_lost() {
            return;
        }
        let mut tickets = self.lost.remove(&session).unwrap_or_default();
        tickets.retain(|lost| *lost != ticket);
        if tickets.len() == self.lost_kept() {
            tickets.remove(0);
        }
        tickets.push(ticket);
        self.lost.insert(session, tickets);
    }

    /// The owner releases a claim that is finished. Says whether it was a lost one.
    pub(crate) fn release_lost(&mut self, session: Revision, ticket: Ticket) -> bool {
        let Some(tickets) = self.lost.get_mut(&session) else { return false };
        let Some(at) = tickets.iter().position(|lost| *lost == ticket) else { return false };
        tickets.remove(at);
        if tickets.is_empty() {
            self.lost.remove(&session);
        }
        true
    }

    /// Whether these can be the lost claims of a session.
    pub(crate) fn lost_fits(&self, session: Revision, tickets: &[Ticket]) -> bool {
        let Some(slot) = self.sessions.find(session) else { return false };
        let mut distinct = tickets.to_vec();
        distinct.sort_unstable();
        distinct.dedup();
        distinct.retain(|&ticket| ticket.0 > 0 && self.sessions.records[slot].tickets.is_finished(ticket));
        self.keeps_lost()
            && (1..=self.lost_kept()).contains(&tickets.len())
            && distinct.len() == tickets.len()
    }
}
