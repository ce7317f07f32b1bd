//! A leader whose disk stalls. It resigns only if the others do better. Where all disks are slow or hang, nobody could be
//! elected soon or would serve better, and this leader still confirms rounds, which need no disk.
//!
//! The others must show that twice: a quorum without the leader holds what its own disk is busy with, and then also a
//! *trial*, a block that is proposed when the leader is ready to go. A stall of shared storage may reach their disks a
//! moment after its own, and disks without work look well.

use core::time::Duration;

use palisade_types::{LogIndex, Time};

use crate::message::{Message, TimeoutNow};
use crate::node::{Raft, State};

/// When the others have finished, the leader's disk gets so many times as long as they took: of equally slow disks one
/// is always the last.
const GRACE: u32 = 2;
/// But no more than so many times [`crate::Config::disk_stall`], and after the trial no more than once.
const GRACE_MAX: u32 = 5;

/// How far the others have outrun the leader's oldest persist. It begins anew when that is finished.
#[derive(Clone, Debug)]
pub(crate) struct Race {
    /// When the trial begins, or after it the leader resigns.
    pub(crate) lost_at: Time,
    /// When the trial began, and its first index.
    trial: Option<(Time, LogIndex)>,
    is_retrial: bool,
}

impl Default for Race {
    fn default() -> Race {
        Race { lost_at: Time::FAR, trial: None, is_retrial: false }
    }
}

impl Race {
    /// Whether the leader resigns at `lost_at`. A first trial that itself stalled proves little: the others may have
    /// finished it between two stalls.
    fn is_decisive(&self, stall: Duration) -> bool {
        self.trial.is_some_and(|(began, _)| self.is_retrial || self.lost_at.since(began) < 2 * stall)
    }
}

impl Raft {
    /// Whether this node leads, and will resign at a tick at this time because of its disk.
    pub fn is_outrun(&self, now: Time) -> bool {
        let State::Leader(lead) = &self.state else { return false };
        now >= lead.race.lost_at && lead.race.is_decisive(self.config.disk_stall)
    }

    /// Whether the driver should propose any block now, to try the disks of the others.
    pub fn wants_trial(&self) -> bool {
        let State::Leader(lead) = &self.state else { return false };
        lead.race.trial.is_some_and(|(_, first)| self.log.last().index < first)
    }

    /// Compares the own disk with those of the others.
    pub(crate) fn tick_stall(&mut self) {
        let (now, stall, next) = (self.now, self.config.disk_stall, self.log.last().index.next());
        let (Some(flight), State::Leader(lead)) = (self.ledger.oldest_flight(), &mut self.state) else {
            return;
        };
        if now >= lead.race.lost_at && !lead.race.is_decisive(stall) {
            lead.race =
                Race { lost_at: Time::FAR, trial: Some((now, next)), is_retrial: lead.race.trial.is_some() };
        }
        let ((began, end), grace_max) =
            lead.race.trial.map_or((flight, stall * GRACE_MAX), |trial| (trial, stall));
        let is_ahead = |voter| {
            let mut working = self.following_voters().filter(|(_, peer)| !peer.condition.is_stalled);
            working.any(|(node, peer)| node == voter && peer.match_index >= end)
        };
        let is_behind = self.disk_wait() >= self.config.heartbeat && self.membership.reached(is_ahead);
        let at = (flight.0 + stall).max(now + (now.since(began) * GRACE).min(grace_max));
        if let State::Leader(lead) = &mut self.state {
            lead.race.lost_at = if is_behind { lead.race.lost_at.min(at) } else { Time::FAR };
        }
    }

    /// Steps down, and spares the others the wait for its silence.
    pub(crate) fn resign(&mut self) {
        if let Some(to) = self.successor() {
            let invitation = TimeoutNow { term: self.term, last_index: self.log.last().index };
            self.outbox.send_when_term_durable(&self.ledger, to, Message::TimeoutNow(invitation));
        }
        self.step_down();
    }
}
