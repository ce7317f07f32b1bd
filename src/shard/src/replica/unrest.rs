//! Events that are harmless alone, and a problem when they keep happening: elections, and deferred requests.

use alloc::collections::VecDeque;
use core::time::Duration;

use palisade_raft::Message;
use palisade_types::{ConnId, Term, Time};

/// Elections are counted over this period.
pub(crate) const ELECTIONS_WINDOW: Duration = Duration::from_secs(60);
/// An overload has ended when no request was deferred for this long. A slow commit brings shorter pauses.
const OVERLOAD_GAP: Duration = Duration::from_secs(2);

/// The elections that no leader has asked for.
#[derive(Default)]
pub(crate) struct Elections {
    /// The last term to which a leader has invited a successor.
    invited: Term,
    /// The last term whose leader was known.
    led: Option<Term>,
    times: VecDeque<Time>,
}

impl Elections {
    #[inline]
    pub(crate) fn on_message(&mut self, message: &Message) {
        match message {
            Message::Vote(vote) if vote.invited => self.invited = vote.term,
            Message::TimeoutNow(invitation) => self.invited = Term(invitation.term.0.saturating_add(1)),
            _ => {}
        }
    }

    pub(crate) fn on_leader(&mut self, now: Time, term: Term) {
        if self.led.replace(term).is_some_and(|before| before != term) && term != self.invited {
            self.times.retain(|at| now < *at + ELECTIONS_WINDOW);
            self.times.push_back(now);
        }
    }

    pub(crate) fn count(&self, now: Time) -> usize {
        self.times.iter().filter(|at| now < **at + ELECTIONS_WINDOW).count()
    }
}

/// A period in which the leader keeps deferring requests.
#[derive(Default)]
pub(crate) struct Overload {
    since: Time,
    last: Time,
    /// A connection and its lead over all others (Boyer and Moore's majority vote).
    busiest: Option<(ConnId, u16)>,
}

impl Overload {
    pub(crate) fn on_deferred(&mut self, now: Time, conn: ConnId) {
        if now >= self.last + OVERLOAD_GAP {
            (self.since, self.busiest) = (now, None);
        }
        self.last = now;
        self.busiest = Some(match self.busiest {
            Some((busiest, lead)) if busiest == conn => (conn, lead.saturating_add(1)),
            Some((busiest, lead @ 1..)) => (busiest, lead - 1),
            _ => (conn, 1),
        });
    }

    /// How long the present overload has lasted, and a connection that has many of the deferred requests.
    pub(crate) fn present(&self, now: Time) -> Option<(Duration, ConnId)> {
        let (conn, _) = self.busiest.filter(|_| now < self.last + OVERLOAD_GAP)?;
        Some((self.last.since(self.since), conn))
    }
}
