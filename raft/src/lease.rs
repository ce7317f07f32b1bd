//! The leader's lease (thesis, section 6.4.1): the time after a confirmed round in which no other leader can
//! be elected, so that reads need no round of their own.
//!
//! While reads by lease arrive, every Append asks for a *promise*: for [`crate::Config::promise`] the follower neither
//! stands nor votes. Every election needs one voter of the quorum that answered the round. The leader does not know
//! when that voter heard the round, only that it was after the sending. So the lease runs from when the round was
//! *sent*, for the promise less a tenth for clock drift. With a promise of 200 ms:
//! ```text
//!  ms  A (leader)                        B                           C (cut off from A)
//!   0  sends a round
//!  10                                    hears it, answers
//!  90  gets the answer, is then cut off  suspects A
//! 180  the lease ends
//! 210                                    may vote again
//! 220                                    votes for C                 leads, commits a write
//! 250  a read arrives: needs a round
//! ```
//! Counted from the answer, the lease would last until 270, and the read would miss C's write.
//!
//! More cases each force a rule:
//! - At 90 B stands itself, and C votes for it. To stand is to vote for oneself, so that waits for the promise too
//!   ([`Raft::free_at`]).
//! - B misses a round that asks, and answers a later one that does not. An answer confirms all earlier rounds. So a
//!   leader that stops asking forgets its lease and all rounds so far: each that it remembers has asked, and so has
//!   each since.
//! - B reads its clock, is paused, and then finds the round in its socket. So a promise counts from the *next* reading
//!   of the clock ([`Raft::wake`]).
//! - A late message tells B of a higher term, in which it has heard no leader. A knows nothing of that. So B's
//!   promise outlasts the term in which it was given.
//! - B restarts and forgets its promise. No promise is longer than [`crate::Config::election_min`]. So with leases, a
//!   node neither stands nor votes for that long after its start.
//! - A's machine sleeps. So the driver hands in a clock that runs on during sleep, and a long
//!   gap between two readings ends the lease ([`Raft::lease_time`]).
//! - A invites a successor, for which voters do not wait. The invitation may arrive after A has given the
//!   transfer up. So A has no lease for the rest of its term ([`Raft::forgo_lease`]).
//! - A chunk of a snapshot asks for no promise. So it gets `election_min`, which is at least what A counts on.

use alloc::collections::VecDeque;
use core::time::Duration;

use palisade_types::{Mutant, Time};

use crate::config::Config;
use crate::node::{Raft, State};

/// A lease is shorter than its promise by this much, in a hundred: clocks may differ
/// in rate by as much while it lasts.
pub const LEASE_DRIFT_PERCENT: u32 = 10;
/// Rounds without an answer that are remembered. Forgetting one costs lease time, never safety.
const SENT_MAX: usize = 64;
/// So long after a read by lease a leader asks for promises.
const WANTED_FOR: Duration = Duration::from_secs(5);
/// So soon after a promise a follower reads its clock again. The promise is longer by as much.
const DATED_WITHIN: Duration = Duration::from_millis(2);

/// What a follower has promised, in whatever term.
#[derive(Clone, Debug, Default)]
pub(crate) struct Upheld {
    pub(crate) until: Time,
    /// The longest promise since the clock was read. It begins at the next reading.
    undated: Duration,
}

/// What a leader knows of its lease.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lease {
    /// Rounds that no quorum has answered, with when they were sent, oldest first.
    sent: VecDeque<(u64, Time)>,
    /// When the newest round that a quorum has answered was sent.
    since: Option<Time>,
    /// Given up for the rest of the term.
    forgone: bool,
    /// While this is set, every Append asks for a promise.
    wanted_until: Option<Time>,
}

impl Lease {
    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted_until.is_some()
    }

    /// The promise that an Append asks for.
    pub(crate) fn asks(&self, config: &Config) -> Duration {
        if self.is_wanted() { promise(config) } else { Duration::ZERO }
    }

    /// A round is about to be sent.
    pub(crate) fn on_sent(&mut self, round: u64, at: Time) {
        if self.sent.len() == SENT_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((round, at));
    }

    /// A quorum has answered this round and all before it.
    pub(crate) fn on_confirmed(&mut self, round: u64) {
        while let Some(&(sent, at)) = self.sent.front() {
            if sent > round {
                break;
            }
            self.since = Some(at);
            self.sent.pop_front();
        }
    }

    /// Mutant `LeaseFromAckTime`: the lease runs from when the answers came.
    pub(crate) fn on_sent_late(&mut self, round: u64, now: Time) {
        self.on_confirmed(round);
        self.since = Some(now);
    }

    /// Mutant `LeaseAfterFailedTransfer`: what was given up for the rest of the term comes back.
    pub(crate) fn take_back(&mut self) {
        self.forgone = false;
    }

    /// Nothing from before now counts any more.
    fn void(&mut self) {
        self.sent.clear();
        self.since = None;
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        assert!(self.sent.iter().zip(self.sent.iter().skip(1)).all(|(a, b)| a.0 < b.0 && a.1 <= b.1));
        assert!(self.sent.len() <= SENT_MAX, "few rounds are remembered");
    }
}

fn promise(config: &Config) -> Duration {
    config.promise.min(config.election_min)
}

/// How much a clock may be off while a lease lasts.
fn drift(config: &Config) -> Duration {
    promise(config) * LEASE_DRIFT_PERCENT / 100
}

impl Raft {
    /// What the clock of leases shows, read before anything that follows is sent. It must not go back.
    /// Without this call nothing that is sent begins a lease. A gap of more than a heartbeat and the
    /// allowance for drift is a stall: the clocks of this machine are not to be trusted over it, so
    /// the lease ends and begins anew with the next round.
    pub fn lease_time(&mut self, at: Time) {
        let before = self.lease_now.replace(at);
        let allowed = self.config.heartbeat + drift(&self.config);
        let (State::Leader(lead), Some(before)) = (&mut self.state, before) else { return };
        assert!(at >= before, "the clock of leases goes back");
        let gap = at.since(before);
        if gap <= allowed {
            return;
        }
        if self.config.mutants.has(Mutant::StallExtendsLease) {
            lead.lease.since = lead.lease.since.map(|since| since + gap);
            return;
        }
        lead.lease.void();
    }

    /// A read by lease has arrived: for some seconds this leader asks for promises. The next round begins its lease.
    pub fn want_lease(&mut self) {
        if let (State::Leader(lead), true) = (&mut self.state, self.config.leases) {
            lead.lease.wanted_until = Some(self.now + WANTED_FOR);
        }
    }

    /// Whether this leader may answer a read without a round, from a state in which everything up to
    /// its commit index is applied. `at` is the clock of leases, read *after* the read arrived.
    pub fn holds_lease(&self, at: Time) -> bool {
        let State::Leader(lead) = &self.state else { return false };
        let lasts = lead.lease.since.is_some_and(|since| {
            at >= since && at.since(since) < promise(&self.config) - drift(&self.config)
        });
        lead.lease.is_wanted() && !lead.lease.forgone && self.has_committed_in_term() && lasts
    }

    /// Gives the lease up for the rest of this leadership: whoever is invited to stand does so at
    /// once, without waiting for anybody's timeout. To be called before a leadership is handed over,
    /// whatever becomes of that.
    pub fn forgo_lease(&mut self) {
        if let State::Leader(lead) = &mut self.state {
            lead.lease.forgone = true;
        }
    }

    /// A round was given its number and is about to be sent.
    pub(crate) fn note_sent(&mut self) {
        let State::Leader(lead) = &mut self.state else { return };
        lead.lease.wanted_until.take_if(|until| self.now >= *until);
        match self.lease_now {
            _ if !lead.lease.is_wanted() => lead.lease.void(),
            Some(at) => lead.lease.on_sent(lead.rounds.started(), at),
            None => {}
        }
    }

    /// This follower is about to answer a round, and elects nobody for so long.
    pub(crate) fn promise(&mut self, length: Duration) {
        self.upheld.until = self.upheld.until.max(self.now + length);
        self.upheld.undated = self.upheld.undated.max(length);
    }

    /// The clock was read anew.
    pub(crate) fn date_promise(&mut self) {
        let length = core::mem::take(&mut self.upheld.undated);
        if !length.is_zero() {
            self.upheld.until = self.upheld.until.max(self.now + length);
        }
    }

    pub(crate) fn promise_deadline(&self) -> Time {
        if self.upheld.undated.is_zero() { Time::FAR } else { self.now + DATED_WITHIN }
    }

    /// From when this node may stand: no lease can rest on it any more.
    pub(crate) fn free_at(&self) -> Time {
        if self.config.mutants.has(Mutant::StandWhileUpholding) {
            return Time::ZERO;
        }
        let abstains = if self.config.leases { self.config.election_min } else { Duration::ZERO };
        self.upheld.until.max(self.started + abstains)
    }

    /// Whether this node started so recently that it may have forgotten whose lease it upholds.
    pub(crate) fn is_new_here(&self) -> bool {
        self.config.leases && self.now < self.started + self.config.election_min
    }
}
