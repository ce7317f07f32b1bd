//! A server process around its shard. It counts its start in BOOT, waits for its peers to admit it, and then follows
//! the members in the log. The real [`Roster`] and [`Announcement`] make the decisions.

use core::time::Duration;

use palisade_shard::Announcement;
use palisade_shard::roster::{INTRODUCTIONS, Roster, holding, to_follow};
use palisade_types::{LogIndex, Mutants, StartNonce, Time};
use palisade_wal::{
    BOOT_FILE, Boot, BootWrites, DiskFault, DiskOp, DiskResult, Identity, OpId, RecoverError, Source,
    begin_start, vouch_for_starts,
};
use palisade_wire::RefusedReason;

use super::peers::{Packet, Peers};
use super::{id_of, index_of};
use crate::check::{Checked, Violation, demand};
use crate::nodes::node::{Parts, SHARD};
use crate::world::{Event, World};

/// The ID of a write to BOOT. No shard uses it.
pub(crate) const BOOT_WRITE: OpId = OpId(u64::MAX);
/// A supervisor restarts a process after so long.
pub(super) const RESTART: Duration = Duration::from_millis(500);

pub(crate) struct Process {
    pub(super) roster: Roster,
    pub(super) peers: Peers,
    pub(super) announcement: Announcement,
    /// What the shard is made from, until it starts.
    parts: Option<Parts>,
    /// From then on the shard starts without the peers that have not answered.
    introduced: Time,
    /// The shard's version of the members that the links follow.
    followed: (u64, LogIndex),
    /// What has arrived during a pause.
    pub(super) unread: Vec<Packet>,
    boot_result: Option<DiskResult>,
    /// Since when the shard says that its disk is full.
    pub(super) full_since: Option<Time>,
    /// When the process ends, if its start is part of a crash loop.
    pub(super) fails_at: Time,
}

impl World {
    pub(super) fn process(&mut self, node: usize) -> &mut Process {
        self.nodes[node].process.as_mut().expect("the node runs")
    }

    /// Whether a start gets as far as reading the log.
    pub(crate) fn may_start(&mut self, node: usize) -> Result<bool, Violation> {
        if self.options.operators.is_none() {
            return Ok(true);
        }
        Ok(self.operators.hosts[node].is_enabled && !self.fail_start_early(node)?)
    }

    /// Counts a start in BOOT. `None` if the disk is full, or if the power fails during the write number `torn`.
    pub(super) fn count_start(
        &mut self,
        node: usize,
        torn: Option<usize>,
        mutants: Mutants,
    ) -> Result<Option<Boot>, Violation> {
        let nonce = StartNonce(self.operators.rng.next_u64().into());
        self.change_boot(node, torn, |identity, bytes| begin_start(identity, bytes, nonce, mutants))
    }

    /// Whether the operator has nothing to vouch for, or the disk has stored the operator's word.
    fn vouch_if_needed(&mut self, node: usize) -> Result<bool, Violation> {
        if !self.operators.hosts[node].forgets_starts {
            return Ok(true);
        }
        let forgotten = self.change_boot(node, None, vouch_for_starts)?;
        self.operators.counts.vouched += u64::from(forgotten > Some(0));
        Ok(forgotten.is_some())
    }

    fn change_boot<T>(
        &mut self,
        node: usize,
        torn: Option<usize>,
        change: impl FnOnce(&Identity, &[u8]) -> Result<(T, BootWrites), RecoverError>,
    ) -> Result<Option<T>, Violation> {
        let (n, rng) = (&mut self.nodes[node], &mut self.operators.rng);
        let broken = |why: String| Violation::new("R9", format!("node {} cannot start: {why}", node + 1));
        let bytes = n.disk.read(BOOT_FILE).map_err(|e| broken(e.to_string()))?;
        let (outcome, pages) = change(&n.identity, &bytes).map_err(|e| broken(e.to_string()))?;
        for (number, (offset, page)) in pages.into_iter().enumerate() {
            n.disk.begin(DiskOp::Write {
                id: BOOT_WRITE,
                file: BOOT_FILE.into(),
                parts: vec![(offset, vec![page])],
            });
            if torn == Some(number) || n.disk.complete(BOOT_WRITE).is_err() {
                n.disk.crash(rng);
                return Ok(None);
            }
        }
        Ok(Some(outcome))
    }

    /// The log has been read. The process opens its port, and dials the peers of its configuration.
    pub(crate) fn begin_process(&mut self, node: usize, mut parts: Parts) -> Checked {
        let boot = if self.vouch_if_needed(node)? {
            self.count_start(node, None, self.options.mutants)?
        } else {
            None
        };
        let Some(boot) = boot.filter(|it| !self.is_start_refused(node, it.slots.value().starts.present()))
        else {
            self.raft.on_stop(node);
            self.queue.push(self.now + RESTART, Event::Start { node });
            return Ok(());
        };
        let number = boot.slots.value().starts.number;
        (parts.config.boot, parts.config.raft.boot) = (number, number);
        let (supports, configured) = (parts.config.supports, self.operators.hosts[node].peers.clone());
        let others = configured.iter().map(|member| index_of(member.node)).collect();
        let identity = self.nodes[node].identity.clone();
        self.nodes[node].process = Some(Box::new(Process {
            roster: Roster::new(SHARD, identity, boot, holding(&parts.recovered), supports, None),
            peers: Peers::default(),
            announcement: Announcement::at_start(
                &parts.config,
                configured,
                &parts.recovered,
                parts.state.as_ref(),
            ),
            parts: Some(parts),
            introduced: self.now + INTRODUCTIONS,
            followed: (0, LogIndex(0)),
            unread: Vec::new(),
            boot_result: None,
            full_since: None,
            fails_at: self.draw_failure(node),
        }));
        self.write_boot(node);
        self.link_to(node, others);
        self.start_shard_if_ready(node)
    }

    pub(super) fn start_shard_if_ready(&mut self, node: usize) -> Checked {
        let Some(process) = &mut self.nodes[node].process else { return Ok(()) };
        let is_ready = |_: &mut Parts| {
            process.roster.is_formed() && (self.now >= process.introduced || process.peers.are_all_linked())
        };
        let Some(mut parts) = process.parts.take_if(is_ready) else { return Ok(()) };
        let addresses = self.operators.hosts[node].peers.iter().map(|it| (it.node, it.address.clone()));
        parts.config.founding = Some(process.roster.founding(&addresses.collect()));
        if self.runs_from_copy(node) {
            return self.copy_would_take_part();
        }
        self.trace.line(|| format!("n{} takes part", node + 1));
        self.start_shard(node, parts)
    }

    /// Does what is due, and what has waited for the end of a pause.
    pub(super) fn tick_process(&mut self, node: usize) -> Checked {
        let n = &mut self.nodes[node];
        let Some(process) = n.process.as_mut().filter(|_| !n.paused) else { return Ok(()) };
        if self.now >= process.fails_at {
            return self.crash_node(node, Some(Duration::ZERO));
        }
        let (unread, written) = (std::mem::take(&mut process.unread), process.boot_result.take());
        unread.into_iter().try_for_each(|packet| self.packet_arrives(node, packet))?;
        written.into_iter().try_for_each(|result| self.boot_written(node, result))?;
        if self.nodes[node].process.is_some() {
            self.tend_links(node);
        }
        self.start_shard_if_ready(node)
    }

    /// After a turn: links to the members in force, and disconnects the nodes whose removal is committed.
    pub(crate) fn follow_members(&mut self, node: usize) {
        let n = &mut self.nodes[node];
        let (Some(process), Some(shard)) = (&mut n.process, &n.shard) else { return };
        if std::mem::replace(&mut process.followed, shard.members_version()) == shard.members_version() {
            return;
        }
        if let Some(committed) = shard.machine().members() {
            process.roster.on_members(committed);
        }
        if let Some(in_force) = shard.raft().members().and_then(|record| to_follow(record, n.id)) {
            self.link_to(node, in_force.iter().map(|member| index_of(member.node)).collect());
        }
        self.write_boot(node);
        self.disconnect_removed(node);
    }

    pub(super) fn write_boot(&mut self, node: usize) {
        let op = self.process(node).roster.write();
        self.begin_boot_write(node, op);
    }

    fn begin_boot_write(&mut self, node: usize, op: Option<DiskOp>) {
        if let Some(DiskOp::Write { file, parts, .. }) = op {
            self.begin_op(node, DiskOp::Write { id: BOOT_WRITE, file, parts });
        }
    }

    pub(crate) fn boot_written(&mut self, node: usize, result: DiskResult) -> Checked {
        let n = &mut self.nodes[node];
        let Some(process) = &mut n.process else { return Ok(()) };
        if n.paused {
            process.boot_result = Some(result);
            return Ok(());
        }
        if let Err(fault) = result {
            demand(!matches!(fault, DiskFault::NoSpace { .. }), "C", || format!("node {}: {fault}", n.id))?;
            return self.crash_node(node, Some(RESTART));
        }
        let (next, is_stored) = process.roster.on_written();
        self.begin_boot_write(node, next);
        if is_stored {
            self.meet_again(node)?;
        }
        self.start_shard_if_ready(node)
    }

    /// A peer has rejected the node's data directory, so the node exits.
    pub(super) fn rejected(&mut self, node: usize, reason: RefusedReason, why: &str) -> Checked {
        if self.runs_from_copy(node) {
            return self.copy_is_rejected(node, reason == RefusedReason::OldCopy);
        }
        demand(self.has_left(node), "M1", || format!("member {} exits: {why}", id_of(node)))?;
        self.trace.line(|| format!("n{} exits: {why}", node + 1));
        self.operators.counts.dismissed += 1;
        let again = Duration::from_millis(self.operators.rng.between(500, 20_000));
        self.crash_node(node, Some(again))
    }
}
