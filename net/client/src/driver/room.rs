//! The cluster limits a session's claims, but the limit is meant for its keys. A claim is an *extra* if the session
//! already has a claim to the same key. Extras take only the room that other keys do not need.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use palisade_client_core::ClaimId;
use palisade_types::Time;

use super::Driver;
use super::pacer::Pacer;
use super::queues::QueueId;
use crate::state::claim::End;
use crate::system::clock;

/// Started readers cannot give their room back, so readers leave some of the default limit to the keys of their work.
const EXTRAS_MAX: usize = 900;
/// A key with fewer claims than this does not wait because of the readers of another key.
const CLAIMS_MIN: u32 = 16;
/// Readers that fill the session may all be waiting for further keys. If none ends in this time, those calls fail.
const STALL_MAX: Duration = Duration::from_secs(10);
/// An extra that has ended can still take up room for about this long.
const RELEASE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Room {
    /// The claims that were extras when they were sent.
    pub(super) extras: BTreeSet<ClaimId>,
    extra_ended: Time,
    /// The cluster's limit, and when a refusal revealed it.
    limit: Option<(usize, Time)>,
    /// When the first claims that wait for room give up, unless an extra ends before then.
    pub(super) gives_up: Option<Time>,
    /// The queues whose next caller waits for room.
    pub(super) starved: VecDeque<QueueId>,
    pub(super) pacer: Pacer,
}

impl Room {
    pub(super) fn note_end(&mut self, claim: ClaimId, has_siblings: bool, was_refused: bool) {
        if (self.extras.remove(&claim) || has_siblings) && !was_refused {
            (self.gives_up, self.extra_ended) = (None, clock::now());
        }
    }

    /// The cluster has refused a claim that was sent at `sent`. Returns whether asking again can help.
    pub(super) fn learn(&mut self, now: Time, limit: usize, sent: Time) -> bool {
        self.limit.take_if(|(known, _)| *known != limit);
        sent <= self.limit.get_or_insert((limit, now)).1.max(self.extra_ended + RELEASE_TIME)
    }
}

impl Driver {
    /// Whether another claim to this key may be sent. For the key's first claim, a waiting extra gives way.
    pub(super) fn make_room(&mut self, now: Time, queue: &QueueId) -> bool {
        let Some(room) = self.rooms.get_mut(&queue.session) else { return true };
        let open = self.queues.open_claims(queue);
        let (shard, used) = self.router.room_used(queue.session, &queue.key);
        let is_full = room.limit.is_some_and(|(limit, _)| used >= limit);
        if open > 0 || !is_full {
            return !is_full && (open < CLAIMS_MIN || room.extras.len() < EXTRAS_MAX);
        }
        room.extras.retain(|claim| self.queues.open_claims(&self.claims[claim].queue) > 1);
        let is_in_shard = |claim: &&ClaimId| self.router.holder(**claim).is_some_and(|it| it.shard == shard);
        let mut extras = room.extras.iter().rev().filter(is_in_shard).peekable();
        // The session really has too many keys, and the cluster will say so.
        if extras.peek().is_none() {
            return true;
        }
        let waiting = extras.find(|claim| !self.claims[claim].is_granted()).copied();
        let Some(waiting) = waiting else { return now >= *room.gives_up.get_or_insert(now + STALL_MAX) };
        self.give_up(now, waiting, End::Displaced);
        true
    }
}
