//! How long this node has waited for what: its disk, a leader, a quorum, its own state. [`crate::Shard::health`] judges by it.
//!
//! Behind means old, not many. The node notes now and then where the log and the commit index stand, and compares with
//! what it noted [`LAG_MAX`] ago.
//!
//! Slow is not stuck. Once a write or a commit has been slow, the next ones get more time: see [`Patience`].

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use palisade_types::{LogIndex, NodeId, Term, Time};

use crate::replica::Replica;

/// A node that takes longer to apply what is committed is behind. A write or a commit that takes longer is stuck, unless
/// earlier ones were slow too.
pub const LAG_MAX: Duration = Duration::from_secs(5);
/// No write and no commit gets more time. A proxy waits as long for its leader.
const PATIENCE_MAX: Duration = Duration::from_secs(30);
/// For how long a slow write or commit is remembered while quick ones follow.
const SLOW_REMEMBERED: Duration = Duration::from_secs(60);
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

/// How long an entry may wait for the disk, or for its commit, before that counts as stuck.
///
/// An entry waits for the sync that is under way and then for its own, so on a slow disk the wait of the oldest entry rises
/// and falls with every sync. A fixed limit within that range would make the node ready and unready by turns.
#[derive(Default)]
struct Patience {
    /// Up to here the waits are over.
    done: LogIndex,
    /// How long the oldest entry had waited at the last sample.
    wait: Duration,
    /// The longest recent wait that has ended, and when one like it last did.
    slowest: (Duration, Time),
}

impl Patience {
    fn note(&mut self, now: Time, done: LogIndex, wait: Duration) {
        let took = core::mem::replace(&mut self.wait, wait);
        // Only a wait that has ended says anything, so an idle node forgets nothing.
        if core::mem::replace(&mut self.done, done) == done {
            return;
        }
        let (slowest, at) = self.slowest;
        if at + SLOW_REMEMBERED <= now {
            self.slowest = (took, now);
        } else if took * 2 >= slowest.min(PATIENCE_MAX) {
            self.slowest = (took.max(slowest), now);
        }
    }

    /// The last wait may have been for one sync, and the next may be for two.
    fn expected(&self) -> Duration {
        (self.slowest.0 * 3).min(PATIENCE_MAX)
    }

    fn limit(&self) -> Duration {
        self.expected().max(LAG_MAX)
    }
}

#[derive(Default)]
pub(crate) struct Lag {
    /// At most one is older than [`PATIENCE_MAX`].
    samples: VecDeque<Sample>,
    /// The term of the newest sample, and since when it is known.
    term: (Term, Time),
    for_disk: Patience,
    for_commit: Patience,
    is_behind: bool,
    /// When it last ceased to be behind.
    caught_up_at: Option<Time>,
    /// When a leader was last known and not suspected. This node counts as one only while it serves.
    led_at: Option<Time>,
    /// The same for a leader of whose term this node had applied an entry.
    current_at: Option<Time>,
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
        let old = self.samples.partition_point(|sample| sample.at + age <= now);
        old.checked_sub(1).map(|newest| self.samples[newest]).unwrap_or_default()
    }

    /// How long the oldest entry of this term has waited for its commit.
    fn commit_wait(&self, now: Time, commit: LogIndex) -> Duration {
        let first = self.samples.get(self.samples.partition_point(|sample| sample.last <= commit));
        first.map_or(Duration::ZERO, |sample| now.since(sample.at))
    }

    /// The commit index waits in the same queue as the log, so it is older than it seems, by up to `delay`.
    fn note_applied(&mut self, now: Time, applied: LogIndex, delay: Duration) {
        // It must get well below the bound, or a node that hovers there would call and chase its watchers by turns.
        let bound = if self.is_behind { LAG_MAX / 2 } else { LAG_MAX };
        // A very slow disk lets a follower catch up with each sync, and fall behind before the next.
        let has_relapsed = self.caught_up_at.is_some_and(|at| now < at + SLOW_REMEMBERED);
        if bound.checked_sub(delay).is_none_or(|age| applied < self.aged(now, age).commit) {
            self.is_behind = true;
        } else if self.is_behind {
            self.is_behind = has_relapsed && now < self.slow_until;
            self.caught_up_at = Some(now);
        }
    }
}

impl Replica {
    /// Call it once a turn, after applying.
    pub(crate) fn note_lag(&mut self, now: Time, serves: bool) {
        let (lag, raft) = (&mut self.lag, &self.raft);
        if serves || (raft.leader().is_some() && !raft.leads() && raft.suspect().is_none()) {
            lag.led_at = Some(now);
            if self.applied_term == raft.term() {
                lag.current_at = Some(now);
            }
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
        while lag.samples.get(1).is_some_and(|next| next.at + PATIENCE_MAX <= now) {
            lag.samples.pop_front();
        }
        let commit_wait = lag.commit_wait(now, raft.leader_commit());
        lag.for_commit.note(now, raft.leader_commit(), commit_wait);
        lag.for_disk.note(now, raft.durable(), raft.disk_wait());
        lag.note_applied(now, self.applied, self.reports.round_trip(raft.leader()));
        if raft.disk_wait() >= SLOW_WRITE {
            lag.slow_until = now + SLOW_STANDS;
        }
    }

    pub(crate) fn is_disk_stalled(&self) -> bool {
        self.raft.disk_wait() >= self.lag.for_disk.limit()
    }

    /// Whether this disk has stalled on entries that a quorum has written much faster. Of equally slow disks, one is
    /// always the last.
    pub(crate) fn is_outrun(&self) -> bool {
        let (raft, commits) = (&self.raft, &self.lag.for_commit);
        raft.disk_is_stalled() && raft.durable() < commits.done && raft.disk_wait() >= commits.expected()
    }

    pub(crate) fn is_disk_slow(&self) -> bool {
        self.seen < self.lag.slow_until
    }

    /// Whether the cluster has gone on without this follower. Where all disks stall nothing is committed, and nobody is.
    pub(crate) fn is_left_behind(&self) -> bool {
        let is_passed = || self.is_disk_stalled() && self.raft.durable() < self.raft.leader_commit();
        let waits_for_disk = || self.raft.disk_wait() >= LAG_MAX && is_passed();
        !self.raft.leads() && (self.lag.is_behind || waits_for_disk())
    }

    /// Whether there is no leader, and not merely for the moment of a failover.
    pub(crate) fn misses_leader(&self) -> bool {
        self.lag.led_at.is_none_or(|at| at + MISSED_AFTER <= self.seen)
    }

    /// Whether a failover has lasted for nearly [`LAG_MAX`]. A new leader does not know what its predecessor has committed
    /// until it commits an entry itself.
    pub(crate) fn awaits_first_commit(&self) -> bool {
        self.lag.current_at.is_some_and(|at| at + 2 * MISSED_AFTER <= self.seen)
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

    /// How long a commit should take at most, judging by the recent ones.
    pub(crate) fn expected_commit(&self) -> Duration {
        self.lag.for_commit.expected()
    }

    /// How long an entry may wait for its commit.
    pub(crate) fn commit_patience(&self) -> Duration {
        self.lag.for_commit.limit()
    }

    /// Up to here the log should long be on every disk, and committed.
    pub(crate) fn overdue_index(&self) -> LogIndex {
        self.lag.aged(self.seen, self.commit_patience()).last
    }
}
