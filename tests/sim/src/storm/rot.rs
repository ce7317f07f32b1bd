//! Disks that lose what they had acknowledged. Only one node is damaged at a time, so each committed block keeps a
//! copy, and nothing may be lost. The other nodes crash and tear their writes meanwhile.

use core::time::Duration;

use palisade_raft::InDoubt;
use palisade_shard::{StateReport, Stop, peer_codec};
use palisade_types::{NodeId, Rng};
use palisade_wal::{
    DATA_START, DiskFault, PAGE, Preparation, Recovered, SimDisk, Source, prepare_shard, repair_file,
    reseed_steps,
};

use crate::check::{Checked, Violation, demand};
use crate::nodes::node::{Node, SHARD};
use crate::world::{Event, Phase, World};

/// Marker, setting aside, and once again for what shows then.
const ROUNDS_MAX: usize = 8;
/// A start that ends before its preparations do is tried again after so long.
const AGAIN: Duration = Duration::from_millis(150);
/// In a thousand: the process ends in the midst of an operation of its preparations.
const ENDS: u64 = 80;
/// In a thousand: a write whose copies are scarce is damaged.
const AIMED: u64 = 100;
/// An operator acts when a node has had no leader for so long.
const OPERATOR_COMES: Duration = Duration::from_secs(3);

/// A fault that follows a certain write, and not the storm's schedule.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AimedFault {
    DamageTail { node: usize },
    Crash { node: usize },
}

impl World {
    /// Whether a node is harmed and not whole again.
    pub(crate) fn is_mending(&self) -> bool {
        self.nodes.iter().any(|n| n.rotten || n.shard.as_ref().is_some_and(|s| s.repair().is_some()))
    }

    /// Whether the plan allows to harm this node now.
    fn may_rot(&self, node: usize) -> bool {
        self.nodes.len() >= 3 && self.nodes[node].shard.is_some() && !self.nodes.iter().any(|n| n.rotten)
    }

    /// A node has finished a write. If it is a follower with the only durable copy, the next commit may count a copy
    /// that is gone. Faults at random times almost never meet that moment.
    pub(crate) fn aim_at_tail(&mut self, node: usize) {
        let is_aimed = self.options.faults.rot.is_some() && self.phase == Phase::Storm && self.may_rot(node);
        let Some(leader) = self.leader().filter(|_| is_aimed) else { return };
        let end = self.raft.durable_log(node).last();
        let lacks = |other| self.raft.accepted_log(other).last() < end;
        let is_scarce = self.raft.durable_log(leader).last() < end && (0..self.nodes.len()).any(lacks);
        if !is_scarce || !self.storm.rng().per_mille(AIMED) {
            return;
        }
        let now = self.now;
        let after = |rng: &mut Rng, ms: u64| now + Duration::from_micros(rng.between(500, ms * 1_000));
        let crash_at = after(self.storm.rng(), 600);
        self.queue.push(after(self.storm.rng(), 3), Event::Aimed(AimedFault::DamageTail { node }));
        self.queue.push(crash_at, Event::Aimed(AimedFault::Crash { node: leader }));
        self.nodes[leader].drag.hang(now);
        self.queue.push(crash_at, Event::FastDisk { node: leader });
        self.heal_cuts();
        for to in (0..self.nodes.len()).filter(|to| *to != leader) {
            let until = if to == node { crash_at } else { after(self.storm.rng(), 150) };
            let cut = self.network.cut(format!("n{} to n{}", leader + 1, to + 1), vec![(leader, to)]);
            self.make_cut(cut, Some(until));
        }
    }

    pub(crate) fn on_aimed(&mut self, fault: AimedFault) -> Checked {
        let down = Duration::from_millis(self.storm.rng().between(1, 30));
        match fault {
            _ if self.phase != Phase::Storm => Ok(()),
            AimedFault::DamageTail { node } if self.may_rot(node) => self.damage_node(node, down, harm_tail),
            AimedFault::DamageTail { .. } => Ok(()),
            AimedFault::Crash { node } => self.crash_node(node, Some(down)),
        }
    }

    /// If a node with a torn write waits for a damaged node, which cannot answer, an operator runs `log drop-tail`. The
    /// manual promises that this loses nothing. Returns whether it has happened.
    pub(crate) fn drop_torn_tail(&mut self) -> Result<bool, Violation> {
        let is_damaged =
            |n: &&Node| n.shard.as_ref().is_some_and(|it| it.raft().in_doubt() == Some(InDoubt::Everything));
        let Some(damaged) = self.nodes.iter().find(is_damaged) else { return Ok(false) };
        let waits = |node: &usize| {
            let n = &self.nodes[*node];
            let is_stuck = !n.rotten && !self.outside[*node] && self.now > n.led + OPERATOR_COMES;
            is_stuck
                && n.shard.as_ref().is_some_and(|it| {
                    it.wal().is_idle() && it.raft().awaited_witnesses().contains(&damaged.id)
                })
        };
        let Some(node) = (0..self.nodes.len()).find(waits) else { return Ok(false) };
        self.trace.line(|| format!("an operator drops the tail of n{}", node + 1));
        self.crash_node(node, Some(Duration::ZERO))?;
        self.nodes[node].disk.remove(&repair_file(SHARD));
        Ok(true)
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
