//! How followers learn of a commit. Every Append carries the commit index, so under load the next block tells them for
//! free. An Append without blocks does so if no block follows, and immediately if a watcher waits and the leader is idle.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::{NodeId, Time};

use crate::leader::Leadership;
use crate::node::{Raft, State};
use crate::progress::Progress;

/// How long a commit waits for a block to carry it. A leader whose commits are further apart on average is idle: it sends
/// a message for most commits anyway, and can as well send that message early.
const WITHIN: Duration = Duration::from_millis(5);
/// So many commits in quick succession leave a leader idle. A short job opens a session, locks, releases and closes.
const BURST: u32 = 16;

/// When a leader announces its commit index.
#[derive(Clone, Debug)]
pub(crate) struct Announcements {
    /// When all followers are told that no block has told by then.
    pub(crate) due: Time,
    /// A leaky bucket, to which each commit adds [`WITHIN`]. It is empty at this time.
    rested_at: Time,
    /// The last commit fitted into the bucket.
    is_idle: bool,
}

impl Announcements {
    pub(crate) fn new() -> Announcements {
        Announcements { due: Time::FAR, rested_at: Time::ZERO, is_idle: true }
    }

    pub(crate) fn on_commit(&mut self, now: Time) {
        let (level, brim) = (self.rested_at.max(now) + WITHIN, now + WITHIN * BURST);
        *self = Announcements { due: now + WITHIN, rested_at: level.min(brim), is_idle: level <= brim };
    }
}

impl Raft {
    /// Says whether clients watch at this node. If so, an idle leader tells this node of each commit immediately.
    pub fn set_watched(&mut self, is_watched: bool) {
        self.is_watched = is_watched;
    }

    /// Tells the followers that have watchers, if this leader is idle and no later commit is on its way.
    pub(crate) fn announce_to_watched(&mut self) {
        let State::Leader(Leadership { announcements, .. }) = &self.state else { return };
        if announcements.is_idle && announcements.due != Time::FAR && self.commit == self.log.last().index {
            self.announce(|peer| peer.condition.is_watched);
        }
    }

    pub(crate) fn announce_to_all(&mut self) {
        let State::Leader(lead) = &mut self.state else { return };
        lead.announcements.due = Time::FAR;
        self.announce(|_| true);
    }

    /// Sends an Append without blocks to each chosen follower that has what is committed and does not know that it is.
    fn announce(&mut self, is_chosen: impl Fn(&Progress) -> bool) {
        let is_untold = |peer: &Progress| peer.commit_sent < self.commit && peer.next.prev() >= self.commit;
        let peers = self.led().filter(|(_, peer)| is_chosen(peer) && is_untold(peer));
        for peer in peers.map(|(node, _)| node).collect::<Vec<NodeId>>() {
            self.send_append(peer, false);
        }
    }
}
