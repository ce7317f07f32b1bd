//! Disks that are slow or hang, on any set of nodes: shared storage fails all at once. Stalls are a profile of their own.

use core::time::Duration;

use palisade_types::{Rng, Time};
use palisade_wal::OpId;

use crate::check::Checked;
use crate::check::office::Disks;
use crate::nodes::node::Node;
use crate::runs::options::{FaultOptions, Options, Profile, Rate};
use crate::world::{Event, Phase, World};

/// What holds a node's disk back.
#[derive(Debug, Default)]
pub(crate) struct Drag {
    /// What each operation takes more.
    slow: Duration,
    /// From then on no operation ends.
    hangs_from: Option<Time>,
    /// When that passes.
    until: Time,
    /// Operations that would have ended, each with the life of the process that began it.
    held: Vec<(u64, OpId)>,
    /// When the last slow operation ends.
    late: Time,
}

impl Drag {
    fn hangs(&self, now: Time) -> bool {
        self.hangs_from.is_some_and(|from| from <= now)
    }

    pub(crate) fn is_quick(&self, now: Time) -> bool {
        self.slow.is_zero() && !self.hangs(now) && self.late <= now
    }

    /// How much longer than usual an operation may take now, unless the disk hangs.
    pub(crate) fn extra(&self, now: Time) -> Duration {
        self.slow.max(self.late.since(now))
    }

    pub(crate) fn hang(&mut self, now: Time) {
        self.hangs_from = Some(now);
    }

    /// When an operation ends that would end at this time.
    pub(crate) fn delay(&mut self, done: Time) -> Time {
        if !self.slow.is_zero() {
            self.late = self.late.max(done + self.slow);
        }
        done + self.slow
    }

    /// Whether the disk keeps an operation whose time is over.
    pub(crate) fn holds(&mut self, now: Time, life: u64, op: OpId) -> bool {
        if self.hangs(now) {
            self.held.push((life, op));
        }
        self.hangs(now)
    }
}

/// Bends a draw towards long faults of disks, one at a time. All else is whole, so S15, S16 and L9 can judge them.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    options.nodes = if rng.per_mille(250) { 5 } else { 3 };
    let [gap, low, high] = [1, 5, 16].map(Duration::from_secs);
    options.faults = FaultOptions {
        slow_disk: Some(Rate { gap, low, high }),
        client_crashes: Some(Rate::draw(rng, (4_000, 12_000), 50, 3_000)),
        leader_per_mille: 700,
        ..FaultOptions::default()
    };
    (options.network.ordered, options.network.loss_per_mille) = (true, 0);
    // A follower that catches up takes one sync for it.
    (options.raft.inflight_messages_max, options.raft.inflight_bytes_max) = (64, 8 << 20);
    (options.raft.append_bytes_max, options.snapshots.keep_bytes) = (512 << 10, 1 << 20);
    options.raft.disk_stall = Duration::from_secs(2);
    options.upgrades.clear();
}

impl World {
    /// Some disks become slow or hang: that of `node`, or all, or a majority, or all others.
    pub(crate) fn strike_disks(&mut self, node: usize, length: Duration) -> Checked {
        let (n, is_aimed) = (self.nodes.len(), self.options.profile == Profile::Stalls);
        let is_well = |n: &Node| n.drag.until <= self.now && n.drag.is_quick(self.now) && n.shard.is_some();
        if is_aimed && !self.nodes.iter().all(is_well) {
            return Ok(());
        }
        let rng = self.storm.rng();
        let until = self.now + length;
        // If the leader restarts in a stall that ends with the storm, the healed quorum inherits a split vote.
        let is_final = is_aimed && until >= Time::ZERO + self.options.storm && rng.per_mille(600);
        let behind = match rng.below(if is_aimed { 6 } else { 15 }) {
            _ if is_final => 0..n,
            0..=2 => 0..n,
            3 => 0..self.options.quorum(),
            4 => 1..n,
            _ => 0..1,
        };
        let hangs = is_final || rng.per_mille(if is_aimed { 500 } else { 200 });
        let slow =
            Duration::from_millis(if is_aimed { rng.between(100, 900) } else { rng.between(10, 1_500) });
        let down = (is_aimed && !hangs && rng.per_mille(700)).then_some(length).or(is_final.then_some(slow));
        // A stall of shared storage need not reach all disks in the same moment.
        let later = Duration::from_millis(if !is_final && rng.per_mille(500) { rng.below(1_200) } else { 0 })
            .min(length / 2);
        for (node, is_first) in behind.map(|behind| ((node + behind) % n, behind == 0)) {
            self.trace.line(|| format!("n{}'s disk takes {:?} more", node + 1, (!hangs).then_some(slow)));
            if hangs {
                self.nodes[node].drag.hangs_from = Some(if is_first { self.now } else { self.now + later });
            } else {
                self.slow_disk(node, slow);
            }
            self.nodes[node].drag.until = until;
            self.queue.push(until, Event::FastDisk { node });
        }
        match (down, self.leader()) {
            (Some(down), Some(leader)) => self.crash_node(leader, Some(down)),
            _ => Ok(()),
        }
    }

    /// Every operation of a node's disk takes so much longer from now on.
    pub fn slow_disk(&mut self, node: usize, by: Duration) {
        self.nodes[node].drag.slow = by;
    }

    /// The time of a fault is over, unless a later one has struck the same disk.
    pub(crate) fn end_disk_fault(&mut self, node: usize) {
        if self.nodes[node].drag.until <= self.now {
            self.mend_disk(node);
        }
    }

    /// A node's disk is as quick as ever.
    pub(crate) fn mend_disk(&mut self, node: usize) {
        self.office.on_disk_mended();
        let drag = &mut self.nodes[node].drag;
        (drag.slow, drag.hangs_from) = (Duration::ZERO, None);
        for (life, op) in drag.held.drain(..) {
            self.queue.push(self.now, Event::Disk { node, life, op });
        }
    }

    /// S15, S16 and L9.
    pub(crate) fn look_at_stalls(&mut self) -> Checked {
        if self.options.profile != Profile::Stalls || self.phase != Phase::Storm {
            return Ok(());
        }
        self.readiness.look(self.now, self.raft.committed());
        for node in &self.nodes {
            let Some(shard) = &node.shard else { continue };
            self.readiness.on_node(node.id, shard.applied(), || shard.health().node.is_none())?;
        }
        let drags = || self.nodes.iter().map(|node| &node.drag);
        let disks = match drags().filter(|drag| drag.hangs(self.now)).count() {
            0 => {
                let slow = drags().map(|drag| drag.extra(self.now)).max();
                Disks::Sync(slow.unwrap_or_default() + self.options.disk.floor + self.options.disk.spread)
            }
            hung if hung == self.nodes.len() => Disks::AllHang,
            _ => Disks::SomeHang,
        };
        self.office.look(self.now, self.serving().map(|node| (node, self.term())), disks)
    }
}
