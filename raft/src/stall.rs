//! A leader whose disk stalls. It resigns only if the others do better: if a quorum without it holds what its own disk
//! is busy with. Where all disks are slow or hang, nobody could be elected soon or would serve better, and this leader
//! still confirms rounds, which need no disk.

use palisade_types::Time;

use crate::message::{Message, TimeoutNow};
use crate::node::{Raft, State};

/// When the others have finished, the leader's disk gets so many times as long as they took: of equally slow disks one
/// is always the last.
const GRACE: u32 = 2;
/// But no more than so many times [`crate::Config::disk_stall`].
const GRACE_MAX: u32 = 5;

impl Raft {
    /// Whether this node leads, and will resign at a tick at this time because of its disk.
    pub fn is_outrun(&self, now: Time) -> bool {
        matches!(&self.state, State::Leader(lead) if now >= lead.resigns_at)
    }

    /// Compares the own disk with those of the others.
    pub(crate) fn tick_stall(&mut self) {
        let Some((began, end)) = self.ledger.oldest_flight() else { return };
        let took = self.disk_wait();
        let is_ahead = |voter| {
            let mut working = self.following_voters().filter(|(_, peer)| !peer.condition.is_stalled);
            working.any(|(node, peer)| node == voter && peer.match_index >= end)
        };
        let is_behind = took >= self.config.heartbeat && self.membership.reached(is_ahead);
        let stall = self.config.disk_stall;
        let at = (began + stall).max(self.now + (took * GRACE).min(stall * GRACE_MAX));
        if let State::Leader(lead) = &mut self.state {
            lead.resigns_at = if is_behind { lead.resigns_at.min(at) } else { Time::FAR };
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
