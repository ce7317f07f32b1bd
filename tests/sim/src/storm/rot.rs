//! Disks that lose what they had acknowledged. A plan keeps it decidable what must come of it: only one
//! node at a time is harmed, while all others are up and whole; and until it is whole again none of the
//! others loses anything. So each committed block keeps its other copies, and the damaged node must be made
//! whole with nothing lost.

use core::time::Duration;

use palisade_shard::{StateReport, Stop, peer_codec};
use palisade_types::{NodeId, Rng};
use palisade_wal::{
    DATA_START, DiskFault, PAGE, Preparation, Recovered, SimDisk, Source, prepare_shard, reseed_steps,
};

use crate::check::{Checked, Violation, demand};
use crate::nodes::node::SHARD;
use crate::world::{Event, World};

/// Marker, setting aside, and once again for what shows then.
const ROUNDS_MAX: usize = 8;
/// A start that ends before its preparations do is tried again after so long.
const AGAIN: Duration = Duration::from_millis(150);
/// In a thousand: the process ends in the midst of an operation of its preparations.
const ENDS: u64 = 80;

impl World {
    /// Whether a node is harmed and not whole again.
    pub(crate) fn is_mending(&self) -> bool {
        self.nodes.iter().any(|n| n.rotten || n.shard.as_ref().is_some_and(|s| s.repair().is_some()))
    }

    /// Whether the plan allows to harm this node now.
    fn may_rot(&self, node: usize) -> bool {
        let at_risk =
            |n: &crate::nodes::node::Node| n.shard.is_none() || n.fail_next || n.die_in_turn.is_some();
        let others = self.nodes.iter().enumerate().filter(|(other, _)| *other != node);
        self.nodes.len() >= 3
            && self.nodes[node].shard.is_some()
            && !self.is_mending()
            && others.into_iter().all(|(_, n)| !at_risk(n))
    }

    /// A node's process ends, and while it is down its disk is harmed.
    pub(crate) fn rot_node(&mut self, node: usize, down: Duration) -> Checked {
        if !self.may_rot(node) {
            return Ok(());
        }
        self.damage_node(node, down, harm)
    }

    pub(crate) fn damage_node(
        &mut self,
        node: usize,
        down: Duration,
        harm: fn(&mut SimDisk, &mut Rng) -> String,
    ) -> Checked {
        self.crash_node(node, Some(down))?;
        let harm = harm(&mut self.nodes[node].disk, self.storm.rng());
        self.trace.line(|| format!("n{} rots: {harm}", node + 1));
        self.nodes[node].rotten = true;
        self.rots += 1;
        self.raft.on_rot(node);
        Ok(())
    }

    /// What a node has come to is sent as all else is: late, twice, or never.
    pub(crate) fn send_reports(&mut self, node: usize, reports: &[(NodeId, StateReport)]) {
        for (to, report) in reports {
            let mut bytes = Vec::new();
            peer_codec::encode_report(SHARD, report, &mut bytes);
            self.send_bytes(node, *to, bytes);
        }
    }

    /// Whether the memory of a node has changed in this life.
    pub(crate) fn is_harmed(&self, node: usize) -> bool {
        let n = &self.nodes[node];
        let harm = self.options.harm.filter(|(harmed, _)| *harmed == n.id && n.life == 1);
        harm.is_some_and(|(_, at)| n.shard.as_ref().is_some_and(|shard| shard.applied() >= at))
    }

    /// A node stops because it has come to another state than the others: it gives that up, as the server does.
    pub(crate) fn differs(&mut self, node: usize, stop: &Stop) -> Checked {
        let is_right = self.is_harmed(node) && matches!(stop, Stop::Differs { .. });
        demand(is_right, "R5", || format!("node {}: {stop}", node + 1))?;
        self.trace.line(|| format!("n{} stops: {stop}", node + 1));
        self.crash_node(node, Some(AGAIN))?;
        let n = &mut self.nodes[node];
        let steps = reseed_steps(&n.disk, &n.identity, SHARD, &stop.to_string());
        for op in steps.map_err(|e| Violation::new("R9", e.to_string()))? {
            let id = op.id();
            n.disk.begin(op);
            n.disk.complete(id).map_err(|e| Violation::new("R9", e.to_string()))?;
        }
        n.rotten = true;
        self.rots += 1;
        self.raft.on_rot(node);
        Ok(())
    }

    /// Does what a start has to do first. None: the process ended in the midst of it.
    pub(crate) fn prepare(&mut self, node: usize) -> Result<Option<Recovered>, Violation> {
        for _ in 0..ROUNDS_MAX {
            let n = &mut self.nodes[node];
            let prepared = prepare_shard(&n.disk, &n.identity, SHARD, self.options.mutants);
            let prepared = prepared.map_err(|e| {
                Violation::new("R9", format!("node {} refuses to start after a mere crash: {e}", n.id))
            })?;
            let (why, ops) = match prepared {
                Preparation::Ready(recovered) => return Ok(Some(*recovered)),
                Preparation::Steps { why, ops } => (why, ops),
            };
            self.trace.line(|| format!("n{} prepares: {why}", node + 1));
            for op in ops {
                let (n, id) = (&mut self.nodes[node], op.id());
                n.disk.begin(op);
                if self.rng.per_mille(ENDS) {
                    n.disk.crash(&mut self.rng);
                    self.queue.push(self.now + AGAIN, Event::Start { node });
                    return Ok(None);
                }
                match n.disk.complete(id) {
                    Ok(_) => {}
                    Err(DiskFault::NoSpace { .. }) => {
                        n.disk.kill(&mut self.rng);
                        self.queue.push(self.now + AGAIN, Event::Start { node });
                        return Ok(None);
                    }
                    Err(e) => return Err(Violation::new("R9", format!("node {}: {e}", n.id))),
                }
            }
        }
        Err(Violation::new("R9", format!("node {} has preparations without end", node + 1)))
    }
}

/// Usually flips a bit in the last batch of the log, which leaves a tail in doubt.
pub(crate) fn harm_tail(disk: &mut SimDisk, rng: &mut Rng) -> String {
    let mut used = disk.files().into_iter().filter(|f| f.contains("/wal-") && content(disk, f) > DATA_START);
    let Some(file) = used.next_back().filter(|_| rng.per_mille(700)) else { return harm(disk, rng) };
    disk.flip(&file, (content(disk, &file) - 1) * 8);
    format!("{file}: a bit of the last byte")
}

/// The length of a file without the zeros at its end.
fn content(disk: &SimDisk, file: &str) -> u64 {
    let bytes = disk.read(file).unwrap_or_default();
    bytes.iter().rposition(|b| *b != 0).map_or(1, |last| last as u64 + 1)
}

/// Harms one page or loses one file, of those whose loss something vouches for.
fn harm(disk: &mut SimDisk, rng: &mut Rng) -> String {
    let all = disk.files();
    let segments: Vec<&String> = all.iter().filter(|f| f.contains("/wal-")).collect();
    let snapshots = all.iter().filter(|f| f.contains("/snap-") && !f.ends_with(".tmp"));
    let files: Vec<&String> = segments.iter().copied().chain(snapshots).collect();
    if segments.is_empty() {
        return "nothing".into();
    }
    // The newest segments may be all that knows of what they held.
    let vouched: Vec<&String> =
        files.iter().copied().filter(|f| !segments.iter().rev().take(2).any(|s| s == f)).collect();
    let pick = |files: &[&String], rng: &mut Rng| files[rng.below(files.len() as u64) as usize].clone();

    match rng.below(10) {
        0..=3 => {
            let file = pick(&files, rng);
            let at = rng.below(content(disk, &file));
            disk.flip(&file, at * 8 + rng.below(8));
            format!("{file}: a bit of byte {at}")
        }
        4..=6 => {
            // Where the log ends.
            let used = segments.iter().rev().find(|f| content(disk, f) > DATA_START).copied();
            let file = used.cloned().unwrap_or_else(|| pick(&segments, rng));
            let end = content(disk, &file);
            let at = end - 1 - rng.below(end.min(3 * PAGE as u64));
            disk.flip(&file, at * 8 + rng.below(8));
            format!("{file}: a bit of byte {at}, near the end")
        }
        7..=8 => {
            let file = pick(&files, rng);
            let page = rng.below(content(disk, &file).div_ceil(PAGE as u64)) * PAGE as u64;
            disk.overwrite(&file, page, &[0; PAGE]);
            format!("{file}: the page at {page} is zeros")
        }
        _ if !vouched.is_empty() => {
            let file = pick(&vouched, rng);
            disk.remove(&file);
            format!("{file} is gone")
        }
        _ => "nothing".into(),
    }
}
