//! Requests that wait for room in the log (`docs/internals/writes.md`, "Overload").
//!
//! A client may have only so many unanswered requests, so a late answer slows it down, whereas a refusal would come
//! back as a retry. A deferred request has had no effect. It is checked when its turn comes, as if it arrived then.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::block::COMMANDS_MAX;
use palisade_types::{ConnId, NodeId, Refusal, Reply, RequestId, Time};
use palisade_wire::Request;

use crate::action::Actions;
use crate::config::ShardConfig;
use crate::lead::Lead;
use crate::lead::intake::fair_queue::{FairQueue, Limits};
use crate::lead::intake::priority::{Priority, heap_bytes};
use crate::lead::proposals::pending::Proof;
use crate::replica::Replica;

/// A request that has waited for so long is refused. Clients leave a leader that is silent for two seconds.
pub(in crate::lead) const WAIT_MAX: Duration = Duration::from_millis(1_500);
/// How often the leader looks for such requests.
const EXPIRE_EVERY: Duration = Duration::from_millis(100);
/// The shortest pause that a refusal asks for.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// About so many connections share a full block. With more, each reply would need a system call of its own.
const TURNS_PER_BLOCK: usize = 64;
/// The most requests that a turn of the event loop takes, and the most that it refuses from each queue.
const STEP: usize = COMMANDS_MAX;
/// In a lasting flood of releases, one other request is taken for so many releases.
const RELEASES_PER_OTHER: usize = 4;

struct Waiting {
    conn: ConnId,
    id: RequestId,
    proof: Proof,
    priority: Priority,
    arrived: Time,
    request: Request,
}

/// The deferred requests of a leader.
pub(crate) struct Deferred {
    /// These go before the others, until `overtaken` reaches its limit.
    releases: FairQueue<Waiting>,
    others: FairQueue<Waiting>,
    /// How many releases have overtaken other requests, beyond [`RELEASES_PER_OTHER`] for each of those.
    overtaken: usize,
    overtaken_max: usize,
    /// Requests that have lost their room to a connection further ahead, and are yet to be refused.
    displaced: Vec<(ConnId, RequestId)>,
    expire_at: Time,
}

impl Deferred {
    pub(crate) fn new(config: &ShardConfig) -> Deferred {
        let turn_bytes = (config.in_hand_min / TURNS_PER_BLOCK).max(1) * size_of::<Waiting>();
        let queue = |lane_items| {
            FairQueue::new(
                Limits { bytes: config.deferred_bytes_max, lane_items, turn_bytes },
                config.mutants,
            )
        };
        Deferred {
            releases: queue(usize::MAX),
            others: queue(config.deferred_per_connection),
            overtaken: 0,
            overtaken_max: RELEASES_PER_OTHER * config.in_hand_min.min(config.in_hand_max),
            displaced: Vec::new(),
            expire_at: Time::ZERO,
        }
    }

    /// Whether a request waits that a new one of this priority must not overtake.
    fn is_ahead_of(&self, priority: Priority) -> bool {
        !self.releases.is_empty()
            || !self.others.is_empty()
                && (priority != Priority::Release || self.overtaken >= self.overtaken_max)
    }

    fn is_turn_of_others(&self) -> bool {
        self.releases.is_empty() || !self.others.is_empty() && self.overtaken >= self.overtaken_max
    }

    fn count_taken(&mut self, priority: Priority) {
        if priority == Priority::Release {
            self.overtaken += usize::from(!self.others.is_empty());
        } else {
            self.overtaken = self.overtaken.saturating_sub(RELEASES_PER_OTHER);
        }
    }

    fn peek(&self) -> Option<&Waiting> {
        if self.is_turn_of_others() { self.others.peek() } else { self.releases.peek() }
    }

    fn pop(&mut self) -> Option<Waiting> {
        if self.is_turn_of_others() { self.others.pop() } else { self.releases.pop() }
    }

    fn push(&mut self, waiting: Waiting) -> Result<(), Refusal> {
        let Waiting { conn, priority, arrived: now, .. } = waiting;
        let queue = if priority == Priority::Release { &mut self.releases } else { &mut self.others };
        let bytes = size_of::<Waiting>() + heap_bytes(&waiting.request);
        if queue.push(conn, waiting, bytes, |other| self.displaced.push((other.conn, other.id))) {
            return Ok(());
        }
        // The slower the connection's requests move, the less often its retries come.
        Err(busy(queue.oldest(conn).map_or(Duration::ZERO, |oldest| now.since(oldest.arrived))))
    }

    fn expire(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        self.expire_at = now + EXPIRE_EVERY;
        for queue in [&mut self.releases, &mut self.others] {
            let old = queue.take_old(STEP, |waiting| now >= waiting.arrived + WAIT_MAX);
            if old.len() == STEP {
                self.expire_at = now;
            }
            for Waiting { conn, id, .. } in old {
                replica.refuse(conn, id, busy(RETRY_AFTER), out);
            }
        }
    }

    /// Drops the requests of a closed connection. Its caller is forgotten, so they could not be checked.
    pub(crate) fn close(&mut self, conn: ConnId) {
        self.releases.close(conn);
        self.others.close(conn);
    }

    /// Leadership was lost: sends all clients to the next leader.
    pub(crate) fn redirect_all(mut self, leader: Option<NodeId>, out: &mut Actions) {
        let displaced = core::mem::take(&mut self.displaced);
        let waiting = core::iter::from_fn(|| self.pop()).map(|waiting| (waiting.conn, waiting.id));
        for (conn, id) in waiting.chain(displaced) {
            out.replies.push((conn, id, Reply::Refused(Refusal::NotLeader { leader })));
        }
    }
}

fn busy(pause: Duration) -> Refusal {
    Refusal::Busy { retry_after_ms: pause.clamp(RETRY_AFTER, WAIT_MAX).as_millis() as u32 }
}

impl Lead {
    /// Takes a request now if the log has room for it and nothing waits ahead of it, and defers it otherwise.
    #[inline]
    pub(crate) fn take_request(
        &mut self,
        replica: &mut Replica,
        now: Time,
        conn: ConnId,
        id: RequestId,
        proof: Proof,
        request: Request,
    ) -> Result<(), Refusal> {
        let Some(priority) = Priority::of(replica, &request) else {
            return self.take_for_round(replica, now, (conn, id), proof, request);
        };
        let is_paused = self.write_holds.is_paused(now);
        if !is_paused && !self.deferred.is_ahead_of(priority) && self.has_capacity(replica, priority) {
            self.deferred.count_taken(priority);
            return self.take_command(replica, now, (conn, id), proof, priority, request);
        }
        self.deferred.push(Waiting { conn, id, proof, priority, arrived: now, request })?;
        if !is_paused {
            replica.counters.deferred += 1;
            replica.overload.on_deferred(now, conn);
        }
        Ok(())
    }

    /// Fills the open block with deferred requests, and refuses those that have waited too long.
    pub(crate) fn take_deferred(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        for _ in 0..if self.write_holds.is_paused(now) { 0 } else { STEP } {
            if !self.deferred.peek().is_some_and(|next| self.has_capacity(replica, next.priority)) {
                break;
            }
            let Some(Waiting { conn, id, proof, priority, arrived, request }) = self.deferred.pop() else {
                break;
            };
            self.deferred.count_taken(priority);
            if let Err(refusal) = self.take_command(replica, arrived, (conn, id), proof, priority, request) {
                replica.refuse(conn, id, refusal, out);
            }
        }
        for (conn, id) in core::mem::take(&mut self.deferred.displaced) {
            replica.refuse(conn, id, busy(RETRY_AFTER), out);
        }
        if now >= self.deferred.expire_at {
            self.deferred.expire(replica, now, out);
        }
    }

    /// When [`Lead::take_deferred`] has work, if no commit makes room before.
    pub(crate) fn deferred_deadline(&self, replica: &Replica) -> Time {
        match self.deferred.peek() {
            _ if !self.deferred.displaced.is_empty() => replica.seen,
            None => Time::FAR,
            Some(next) if self.has_capacity(replica, next.priority) => {
                replica.seen.max(self.write_holds.until())
            }
            Some(_) => self.deferred.expire_at,
        }
    }
}
