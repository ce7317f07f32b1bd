//! How long this node has waited for what: its disk, a leader, a quorum, its own state. [`crate::Shard::health`] judges by it.
//!
//! Behind means old, not many. The node notes now and then where the log and the commit index stand, and compares with
//! what it noted [`LAG_MAX`] ago.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use palisade_types::{LogIndex, NodeId, Term, Time};

use crate::replica::Replica;

/// A disk that takes longer for a write is stalled, and a node that takes longer to apply what is committed is behind.
/// With syncs of 1.2 s a write takes half of it.
pub const LAG_MAX: Duration = Duration::from_secs(5);
/// A leader or a member is missed after so long. A failover is over by then.
pub(crate) const MISSED_AFTER: Duration = Duration::from_secs(2);
/// A write that takes so long is worth a warning, which stands for a while: writes may be rare.
pub(crate) const SLOW_WRITE: Duration = Duration::from_secs(1);
const SLOW_STANDS: Duration = Duration::from_secs(30);
const SAMPLE_EVERY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Default)]
struct Sample {
    at: Time,
    /// The end of the log. 0 if the term has changed since: that end may have been cut off.
    last: LogIndex,
    commit: LogIndex,
}

#[derive(Default)]
pub(crate) struct Lag {
    /// At most one is older than [`LAG_MAX`].
    samples: VecDeque<Sample>,
    /// The term of the newest sample, and since when it is known.
    term: (Term, Time),
    is_behind: bool,
    /// When a leader was last known and not suspected. This node counts as one only while it serves.
    led_at: Option<Time>,
    /// It served in the last turn.
    has_served: bool,
    slow_until: Time,
    /// When each peer with a link was last heard.
    heard: BTreeMap<NodeId, Time>,
}

impl Lag {
    pub(crate) fn heard(&mut self, now: Time, node: NodeId) {
        self.heard.insert(node, now);
    }

    pub(crate) fn lost(&mut self, node: NodeId) {
        self.heard.remove(&node);
    }

    /// The newest sample that has this age.
    fn aged(&self, now: Time, age: Duration) -> Sample {
        self.samples.iter().take_while(|sample| sample.at + age <= now).last().copied().unwrap_or_default()
    }
}

impl Replica {
    /// Call it once a turn, after applying.
    pub(crate) fn note_lag(&mut self, now: Time, serves: bool) {
        let (lag, raft) = (&mut self.lag, &self.raft);
        if serves || (raft.leader().is_some() && !raft.leads() && raft.suspect().is_none()) {
            lag.led_at = Some(now);
        }
        // A leader that steps down with no later term in sight has lost its quorum or its disk. That is no failover.
        if core::mem::replace(&mut lag.has_served, serves) && !raft.leads() && raft.term() == lag.term.0 {
            lag.led_at = None;
        }
        if raft.term() != lag.term.0 {
            lag.term = (raft.term(), now);
            lag.samples.iter_mut().for_each(|sample| sample.last = LogIndex(0));
        }
        if lag.samples.back().is_some_and(|newest| now < newest.at + SAMPLE_EVERY) {
            return;
        }
        lag.samples.push_back(Sample { at: now, last: raft.status().last, commit: raft.leader_commit() });
        while lag.samples.get(1).is_some_and(|next| next.at + LAG_MAX <= now) {
            lag.samples.pop_front();
        }
        // It must get well below the bound, or a node that hovers there would call and chase its watchers by turns.
        let bound = if lag.is_behind { LAG_MAX / 2 } else { LAG_MAX };
        lag.is_behind = self.applied < lag.aged(now, bound).commit;
        if raft.disk_wait() >= SLOW_WRITE {
            lag.slow_until = now + SLOW_STANDS;
        }
    }

    pub(crate) fn is_disk_stalled(&self) -> bool {
        self.raft.disk_wait() >= LAG_MAX
    }

    pub(crate) fn is_disk_slow(&self) -> bool {
        self.seen < self.lag.slow_until
    }

    /// Whether the cluster has gone on without this follower. Where all disks stall nothing is committed, and nobody is.
    pub(crate) fn is_left_behind(&self) -> bool {
        // A released leader does not tell what it commits to a follower that cannot record its term.
        let misses_term = || self.raft.leader().is_some() && self.applied_term != self.raft.term();
        let is_passed = || self.raft.durable() < self.raft.leader_commit() || misses_term();
        !self.raft.leads() && (self.lag.is_behind || (self.is_disk_stalled() && is_passed()))
    }

    /// Whether there is no leader, and not merely for the moment of a failover.
    pub(crate) fn misses_leader(&self) -> bool {
        self.lag.led_at.is_none_or(|at| at + MISSED_AFTER <= self.seen)
    }

    /// Whether a peer has no link, or says nothing.
    pub(crate) fn misses_peer(&self, node: NodeId) -> bool {
        let silence = MISSED_AFTER.max(self.config.raft.election_max);
        self.lag.heard.get(&node).is_none_or(|at| *at + silence <= self.seen)
    }

    /// Whether every member has had time to answer in this term.
    pub(crate) fn is_term_settled(&self) -> bool {
        self.lag.term.1 + MISSED_AFTER <= self.seen
    }

    /// Up to here the log should long be on every disk, and committed.
    pub(crate) fn overdue_index(&self) -> LogIndex {
        self.lag.aged(self.seen, LAG_MAX).last
    }
}
