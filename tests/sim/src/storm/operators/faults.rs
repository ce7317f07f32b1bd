//! Faults that operators meet: crash loops, full disks, and damage to a node that is still catching up.

use core::time::Duration;

use palisade_shard::Note;
use palisade_types::{Mutant, Mutants, STARTS_MAX, Time};

use crate::check::{Checked, Violation};
use crate::storm::rot::harm_tail;
use crate::world::{Event, Phase, World};

/// In a thousand: a failing start gets far enough to dial its peers.
const FAILS_LATE: u64 = 30;

impl World {
    /// One member, or some, or all.
    pub(super) fn draw_victims(&mut self, one_per_mille: u64) -> Vec<usize> {
        let (mut members, rng) = (self.members(), &mut self.operators.rng);
        if rng.per_mille(one_per_mille) {
            return vec![members[rng.below(members.len() as u64) as usize]];
        }
        let share = if rng.per_mille(500) { 1_000 } else { 600 };
        members.retain(|_| rng.per_mille(share));
        members
    }

    /// Most loops are longer than the list of starts in a hello.
    pub(super) fn begin_crash_loops(&mut self, down: Duration) -> Checked {
        for node in self.draw_victims(400) {
            let starts = self.operators.rng.between(1, 3 * STARTS_MAX as u64);
            self.trace.line(|| format!("n{} will fail to start {starts} times", node + 1));
            self.operators.hosts[node].failing_starts = starts;
            self.operators.hosts[node].forgets_starts |= self.operators.rng.per_mille(200);
            self.crash_node(node, Some(down))?;
        }
        Ok(())
    }

    /// Whether this start ends as soon as it is counted, or while it is counted.
    pub(super) fn fail_start_early(&mut self, node: usize) -> Result<bool, Violation> {
        let (host, rng) = (&mut self.operators.hosts[node], &mut self.operators.rng);
        if host.failing_starts == 0 || rng.per_mille(FAILS_LATE) {
            return Ok(false);
        }
        host.failing_starts -= 1;
        self.operators.counts.failed_starts += 1;
        self.queue.push(self.now + Duration::from_millis(rng.between(5, 60)), Event::Start { node });
        let torn = rng.per_mille(150).then(|| rng.below(4) as usize);
        let mutants =
            if host.forgets_starts { Mutants::only(Mutant::ForgetOldStarts) } else { self.options.mutants };
        self.count_start(node, torn, mutants).map(|_| true)
    }

    /// When a process that has opened its port fails. Some peers may have recorded its start by then.
    pub(super) fn draw_failure(&mut self, node: usize) -> Time {
        match self.operators.hosts[node].failing_starts {
            0 => Time::FAR,
            _ => self.now + Duration::from_millis(1 << self.operators.rng.below(10)),
        }
    }

    pub(super) fn fill_disks(&mut self, length: Duration) {
        for node in self.draw_victims(700) {
            self.trace.line(|| format!("n{}'s disk is filled for {length:?}", node + 1));
            self.operators.hosts[node].full_until = Some(self.now + length);
        }
    }

    pub(crate) fn fill_disk_for_good(&mut self, node: usize) {
        self.operators.hosts[node].full_until = Some(Time::FAR);
    }

    /// The other program takes whatever the node frees. After the storm, only a node that is healed gets space again.
    pub(super) fn keep_disk_full(&mut self, node: usize) {
        let full_until = &mut self.operators.hosts[node].full_until;
        full_until.take_if(|until| *until <= self.now && self.phase == Phase::Storm);
        self.nodes[node].disk.set_quota(full_until.map(|_| 0));
    }

    pub(crate) fn note_space(&mut self, node: usize, note: &Note) {
        let Some(process) = &mut self.nodes[node].process else { return };
        process.full_since = matches!(note, Note::DiskFull).then_some(self.now);
        self.operators.counts.full_disks += u64::from(process.full_since.is_some());
    }

    /// Whether another program takes the space on a node's disk, or the node has not noticed the end of that.
    pub(crate) fn is_disk_full(&self, node: usize) -> bool {
        self.operators.hosts[node].full_until.is_some()
            || self.nodes[node].process.as_ref().is_some_and(|process| process.full_since.is_some())
    }

    /// After a turn in which a node has written: damages a new node that has not read as far as its own addition.
    pub(crate) fn damage_learner(&mut self, node: usize) -> Checked {
        let n = &self.nodes[node];
        let is_aimed =
            self.options.operators.is_some_and(|o| o.damages_learners) && self.phase == Phase::Storm;
        let Some(shard) = n.shard.as_ref().filter(|_| is_aimed && !n.rotten) else { return Ok(()) };
        let is_new = !n.identity.is_founder() && shard.raft().members().is_none_or(|it| it.highest() < n.id);
        // No commit may depend on this copy.
        let is_safe = !self.operators.operator.may_vote(n.id) && !self.raft.durable_log(node).is_empty();
        if is_new && is_safe && self.operators.rng.per_mille(200) {
            return self.damage_node(node, Duration::from_millis(50), harm_tail);
        }
        Ok(())
    }

    pub(crate) fn mend_host(&mut self, node: usize) {
        let host = &mut self.operators.hosts[node];
        (host.failing_starts, host.full_until) = (0, None);
        self.nodes[node].disk.set_quota(None);
        if let Some(process) = &mut self.nodes[node].process {
            process.fails_at = Time::FAR;
        }
    }
}
