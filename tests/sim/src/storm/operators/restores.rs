//! An operator starts a node from a snapshot of its volume, and later returns to the original directory.
//!
//! Nothing is guaranteed once a copy takes part unrecognized. So the network loses a copy's hellos to the peers that
//! have no proof against it, and the operator notices the mistake before a copy that nobody has refused takes part.

use core::time::Duration;

use palisade_types::{Mutant, Start, Time};
use palisade_wal::SimDisk;
use palisade_wire::PeerHello;

use super::process::RESTART;
use crate::check::{Checked, demand};
use crate::world::{Phase, World};

#[derive(Default)]
pub(super) struct Restores {
    saved: Option<(usize, SimDisk)>,
    running: Option<Restore>,
    /// The starts of all copies. Their hellos can arrive after the original has returned.
    starts: Vec<Start>,
}

struct Restore {
    node: usize,
    original: SimDisk,
    until: Time,
    was_refused: bool,
    /// The server would have marked the directory.
    is_marked: bool,
}

impl World {
    pub(crate) fn runs_from_copy(&self, node: usize) -> bool {
        self.operators.restores.running.as_ref().is_some_and(|restore| restore.node == node)
    }

    pub(super) fn copy_or_restore(&mut self, length: Duration) -> Checked {
        if self.operators.restores.running.is_some() {
            return Ok(());
        }
        let Some((node, copy)) = self.operators.restores.saved.take() else {
            let node = self.draw_victims(1_000)[0];
            if self.nodes[node].shard.is_some() && !self.nodes[node].rotten {
                let mut copy = self.nodes[node].disk.clone();
                copy.crash(&mut self.operators.rng);
                self.operators.restores.saved = Some((node, copy));
            }
            return Ok(());
        };
        self.crash_node(node, Some(RESTART))?;
        self.trace.line(|| format!("n{} gets an old copy of its disk", node + 1));
        let (original, until) = (std::mem::replace(&mut self.nodes[node].disk, copy), self.now + length);
        self.operators.restores.running =
            Some(Restore { node, original, until, was_refused: false, is_marked: false });
        Ok(())
    }

    pub(super) fn end_restore_if_due(&mut self) -> Checked {
        let is_due = |restore: &mut Restore| restore.until <= self.now || self.phase != Phase::Storm;
        let Some(Restore { node, original, .. }) = self.operators.restores.running.take_if(is_due) else {
            return Ok(());
        };
        self.crash_node(node, Some(Duration::ZERO))?;
        self.trace.line(|| format!("n{} gets its original disk back", node + 1));
        self.nodes[node].disk = original;
        Ok(())
    }

    /// Notes a start, and returns whether the node exits because its directory is marked.
    pub(super) fn is_start_refused(&mut self, node: usize, start: Option<Start>) -> bool {
        let Restores { running, starts, .. } = &mut self.operators.restores;
        let Some(restore) = running.as_mut().filter(|restore| restore.node == node) else { return false };
        starts.extend(start);
        self.operators.counts.refused_copies += u64::from(restore.is_marked);
        // The operator vouches for the copy by mistake. The peers' proof must still refuse it.
        if restore.is_marked && self.operators.rng.per_mille(100) {
            (restore.is_marked, restore.was_refused) = (false, false);
        }
        restore.is_marked
    }

    pub(super) fn is_of_copy(&self, hello: &PeerHello) -> bool {
        hello.starts.present().is_some_and(|start| self.operators.restores.starts.contains(&start))
    }

    /// Whether a node knows of a start or a write that this hello lacks.
    pub(super) fn has_proof_against(&self, node: usize, hello: &PeerHello) -> bool {
        let n = &self.nodes[node];
        let is_missing = |start: Start| {
            hello
                .starts
                .nonce_of(start.number)
                .map_or(start.number > hello.starts.number, |nonce| nonce != start.nonce)
        };
        let mut records = n.process.iter().flat_map(|process| process.roster.hello(hello.node).known);
        records.any(|record| record.node == hello.node && is_missing(record.start))
            || n.shard.as_ref().is_some_and(|shard| !hello.holds.reaches(shard.high_water_of(hello.node)))
    }

    /// The copy exits, and a supervisor starts it again.
    pub(super) fn copy_is_rejected(&mut self, node: usize, is_old_copy: bool) -> Checked {
        let is_member = !self.has_left(node);
        let restore = self.operators.restores.running.as_mut().expect("a copy runs");
        restore.was_refused |= is_member;
        restore.is_marked = is_old_copy && !self.options.mutants.has(Mutant::RefusalForgotten);
        self.crash_node(node, Some(RESTART))
    }

    /// The copy is about to start its shard.
    pub(super) fn copy_would_take_part(&mut self) -> Checked {
        let restore = self.operators.restores.running.as_mut().expect("a copy runs");
        demand(!restore.was_refused, "M5", || {
            format!("node {} takes part after it was refused", restore.node + 1)
        })?;
        restore.until = self.now;
        self.end_restore_if_due()
    }
}
