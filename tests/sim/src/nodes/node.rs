//! A whole node: the real shard on a simulated disk, with a clock of its own, driven in turns like
//! the server drives it.

mod platter;

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_raft::{Message, Role};
use palisade_shard::{Actions, Input, Machine, Note, Shard, ShardConfig, Stop, peer_codec, read_state};
use palisade_types::{
    Block, ClusterId, ClusterIdentity, ClusterLimits, ClusterVersion, Incarnation, LogIndex, Name, NodeId,
    Rng, ShardId, SnapshotId, Time,
};
use palisade_wal::{
    DiskOp, Identity, OpId, Recovered, SimDisk, WalConfig, hard_state_file, initial_hard_state,
};

use crate::check::raft::{Entry, Log};
use crate::check::tally::Rule;
use crate::check::{Checked, Violation, demand, durability};
use crate::environment::clock::Clock;
use crate::nodes::admission::Listener;
use crate::nodes::cores::Cores;
use crate::nodes::reports::{Reports, founding};
use crate::nodes::sockets::Sockets;
use crate::runs::options::Options;
use crate::storm::disks::Drag;
use crate::storm::operators::{BOOT_WRITE, Process};
use crate::world::{Event, NodeInput, World};

/// The one shard of a simulated cluster.
pub(crate) const SHARD: ShardId = ShardId(0);
/// The cluster all simulated nodes belong to.
pub(crate) const CLUSTER: ClusterId = ClusterId(0xc105);
/// What cursors of simulated clusters carry.
pub(crate) const WATCH_CLUSTER: ClusterIdentity = ClusterIdentity(0xc105);
/// A node rests at least this long between two turns it asks for itself.
pub(crate) const TURN_MIN: Duration = Duration::from_micros(20);
/// More turns at one instant than any healthy node needs.
const TURNS_AT_ONCE: u32 = 2_000;
/// The state is looked at after each turn that applied something, and after so many that did not.
const LOOK_WHEN_IDLE: u64 = 64;
/// At every so many of these looks, all invariants of the shard are asserted.
const CHECK_EVERY: u64 = 4;
/// An input/output error, as Linux numbers it.
const EIO: i32 = 5;

/// Small limits, so that every one of them is reached.
pub fn limits() -> ClusterLimits {
    ClusterLimits {
        sessions: 60,
        keys_per_session: 8,
        waiters_per_key: 6,
        idle_keys: 12,
        claims: 100,
        ended_sessions: 40,
        state_bytes: 25_400,
        resource_claims: 12,
    }
}

/// What a shard is made from.
pub(crate) struct Parts {
    pub(crate) config: ShardConfig,
    pub(crate) recovered: Recovered,
    pub(crate) state: Option<Machine>,
    seed: u64,
}

/// A node: its machine, and the process on it if one runs.
pub struct Node {
    /// Its number.
    pub id: NodeId,
    pub(crate) identity: Identity,
    /// The process; `None` while it is down.
    pub shard: Option<Box<Shard>>,
    /// In the profile `operators`, the rest of the process, which runs before the shard does.
    pub(crate) process: Option<Box<Process>>,
    /// The disk, which outlives the process.
    pub disk: SimDisk,
    pub(crate) clock: Clock,
    /// Counts the starts of the process.
    pub(crate) life: u64,
    pub(crate) paused: bool,
    pub(crate) inbox: Vec<NodeInput>,
    /// What of it lies unread.
    pub(crate) sockets: Sockets,
    pub(crate) cores: Cores,
    pub(crate) reports: Reports,
    /// Who is let in.
    pub(crate) listener: Listener,
    /// The true time of the next turn in the queue.
    wake: Time,
    turns_at: (Time, u32),
    pub(crate) drag: Drag,
    pub(crate) fail_next: bool,
    /// Its disk was harmed, and it is not known to be whole again.
    pub(crate) rotten: bool,
    /// It has lost power or had a failed write since it last started with an intact log.
    may_be_torn: bool,
    /// An operation failed because it was told to.
    failed: bool,
    /// It dies in the midst of its next turn with something to do, for so long.
    pub(crate) die_in_turn: Option<Duration>,
    /// Operations under way, as the checkers read them.
    pending_ops: BTreeMap<OpId, DiskOp>,
    /// What it had applied before its last turn.
    pub(crate) applied_before: LogIndex,
    /// The cluster version of its state before its last turn.
    pub(crate) version_before: ClusterVersion,
    /// When it last knew a leader.
    pub(crate) led: Time,
    idle_turns: u64,
    looks: u64,
    writes: u64,
}

impl Node {
    /// A formatted node that has never started.
    pub(crate) fn format(index: usize, options: &Options, rng: &mut Rng) -> Node {
        let id = NodeId(index as u32 + 1);
        let identity = Identity {
            cluster: CLUSTER,
            cluster_name: Name::new("sim").expect("a name"),
            node: id,
            incarnation: Incarnation(u128::from(rng.next_u64())),
            shards: 1,
            voters: (1..=options.initial_members() as u32).map(NodeId).collect(),
            limits: options.limits,
        };
        let mut disk = SimDisk::new();
        disk.put(&hard_state_file(SHARD), &initial_hard_state(&identity, SHARD));
        Node {
            id,
            identity,
            shard: None,
            process: None,
            disk,
            clock: Clock::draw(rng, options.node_clocks()),
            life: 0,
            paused: false,
            inbox: Vec::new(),
            sockets: Sockets::default(),
            cores: Cores::default(),
            reports: Reports::default(),
            listener: Listener::new(id, options),
            wake: Time::FAR,
            turns_at: (Time::ZERO, 0),
            drag: Drag::default(),
            fail_next: false,
            rotten: false,
            may_be_torn: false,
            failed: false,
            die_in_turn: None,
            pending_ops: BTreeMap::new(),
            applied_before: LogIndex(0),
            version_before: ClusterVersion::FIRST,
            led: Time::ZERO,
            idle_turns: 0,
            looks: 0,
            writes: 0,
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.shard.is_some() || self.process.is_some()
    }

    fn config(&self, options: &Options, rng: &mut Rng) -> ShardConfig {
        let o = &options.raft;
        let voters = if self.identity.is_founder() { self.identity.voters.clone() } else { Vec::new() };
        let mut raft = palisade_raft::Config::new(self.id, SHARD, voters);
        raft.boot = self.life;
        raft.set_times(o.heartbeat, o.election_min, o.election_max);
        if o.promises_long {
            raft.promise = o.election_min;
        }
        raft.inflight_messages_max = o.inflight_messages_max;
        raft.inflight_bytes_max = o.inflight_bytes_max;
        raft.append_bytes_max = o.append_bytes_max;
        raft.committed_blocks_max = o.committed_blocks_max;
        raft.disk_stall = o.disk_stall;
        raft.leases = options.leases;
        raft.log_keep_bytes = options.snapshots.keep_bytes;
        raft.snapshot_window = options.snapshots.window;
        raft.mutants = options.mutants;
        let mut wal = WalConfig::new(&self.identity, SHARD, rng.next_u64());
        wal.segment_bytes = options.disk.segment_bytes;
        wal.pace_scale = options.snapshots.pace_scale;
        wal.mutants = options.mutants;
        let s = &options.shard;
        let mut config = ShardConfig::new(self.id, raft, wal, options.limits);
        config.hash_seed = rng.next_u64();
        config.boot = self.life;
        config.founding = Some(founding(&self.identity));
        config.client_cores = options.cores;
        config.expiry_slack = s.expiry_slack;
        config.releases_per_second = s.releases_per_second;
        config.in_hand_max = s.in_hand_max;
        config.in_hand_min = s.in_hand_min;
        config.deferred_bytes_max = s.deferred_bytes_max;
        config.log_bytes_max = s.log_bytes_max;
        config.block_commands = s.block_commands;
        config.light_commands = s.light_commands;
        config.commands_per_turn = s.commands_per_turn;
        config.lease_reads = options.leases;
        let every = options.snapshots.every_bytes;
        config.snapshot_bytes = if every == 0 { u64::MAX } else { every };
        config.snapshot_hold_bytes = every.saturating_mul(4);
        config.snapshot_slices = 1 + options.snapshots.window % 3;
        config.compare_every = options.snapshots.compare_every;
        config.harm_at =
            options.harm.filter(|(node, _)| *node == self.id && self.life == 1).map(|(_, at)| at);
        config.watch.cluster = WATCH_CLUSTER;
        config.watch.history_events = s.watch_history;
        config.watch.coalesce_behind = s.watch_behind;
        config.watch.deliveries_per_turn = s.watch_deliveries;
        config.watch.per_connection = s.watches_per_connection;
        config.mutants = options.mutants;
        config
    }
}

impl World {
    /// Starts a node's process from what its disk holds.
    pub(crate) fn start_node(&mut self, node: usize) -> Checked {
        if self.nodes[node].is_running() || self.outside[node] || !self.may_start(node)? {
            return Ok(());
        }
        let seed = self.rng.next_u64();
        let now = self.now;
        let versions = (self.supported(node), self.serves_from(node), self.begins_at());
        let n = &mut self.nodes[node];
        n.life += 1;
        n.paused = false;
        n.inbox.clear();
        n.sockets = Sockets::default();
        n.listener = Listener::new(n.id, &self.options);
        n.wake = Time::FAR;
        n.clock = n.clock.rebooted(&mut self.rng);
        n.disk.fail_in(u32::MAX, EIO);
        let Some(recovered) = self.prepare(node)? else { return Ok(()) };
        let raised = recovered.notes.iter().find(|n| matches!(n, palisade_wal::Note::TermRaised { .. }));
        demand(raised.is_none(), "R14", || format!("node {}: {}", node + 1, raised.expect("there is one")))?;
        self.trace.event(now, 8, &[node as u64, recovered.hard_state.term.0, recovered.blocks.len() as u64]);
        self.trace.line(|| {
            let notes: Vec<String> = recovered.notes.iter().map(ToString::to_string).collect();
            format!(
                "n{} starts: {:?}, log to {}, {notes:?}",
                node + 1,
                recovered.hard_state,
                recovered.tail.last()
            )
        });
        let (snapshot, is_copy) = (recovered.snapshot, self.forgotten || self.runs_from_copy(node));
        if !is_copy {
            self.raft.on_start(node, recovered.hard_state, snapshot, recovered.base, &recovered.blocks)?;
            let n = &mut self.nodes[node];
            demand(recovered.repair.is_none() || n.may_be_torn || n.rotten, "L12", || {
                format!("node {} was only killed, and starts with {:?}", n.id, recovered.repair)
            })?;
            if recovered.repair.is_none() {
                (n.may_be_torn, n.rotten) = (false, false);
                self.raft.on_whole(node);
            }
        }
        let n = &mut self.nodes[node];
        let mut config = n.config(&self.options, &mut self.rng);
        (config.supports, config.serves_from, config.begins_at) = versions;
        let state = snapshot.map(|id| read_state(&n.disk, &n.identity, &config, id)).transpose();
        let state = state.map_err(|e| Violation::new("R8", format!("node {}: {e}", n.id)))?;
        if let (Some(id), Some(state), false) = (snapshot, &state, is_copy) {
            self.raft.on_state(node, id.last, state.digest())?;
            self.watched.on_begun_behind(self.witness.revision_at(id.last));
        }
        let parts = Parts { config, recovered, state, seed };
        match self.options.operators {
            Some(_) => self.begin_process(node, parts),
            None => self.start_shard(node, parts),
        }
    }

    pub(crate) fn start_shard(&mut self, node: usize, parts: Parts) -> Checked {
        let Parts { config, recovered, state, seed } = parts;
        let (n, now) = (&mut self.nodes[node], self.now);
        let shard = Shard::new(config, recovered, state, seed, n.clock.local(now));
        n.shard = Some(shard.map(Box::new).map_err(|e| Violation::new("config", e.to_string()))?);
        (n.cores, n.reports) = (Cores::start(&self.options, seed, now), Reports::default());
        self.tell_stalls(node);
        if self.options.operators.is_none() {
            self.introduce(node);
        }
        self.sessions.on_start();
        self.run_turn(node)
    }

    pub(crate) fn schedule_turn(&mut self, node: usize, at: Time) {
        let n = &mut self.nodes[node];
        if at < n.wake {
            n.wake = at;
            self.queue.push(at, Event::Turn { node, life: n.life });
        }
    }

    /// A turn is due.
    pub(crate) fn turn(&mut self, node: usize, life: u64) -> Checked {
        let n = &self.nodes[node];
        if n.life != life || n.shard.is_none() || n.wake > self.now {
            return Ok(());
        }
        self.nodes[node].wake = Time::FAR;
        if self.nodes[node].paused {
            return Ok(());
        }
        self.run_turn(node)
    }

    /// One turn: all that has arrived, then what is due, then the actions.
    pub(crate) fn run_turn(&mut self, node: usize) -> Checked {
        let inbox = std::mem::take(&mut self.nodes[node].inbox);
        let Some(mut shard) = self.nodes[node].shard.take() else { return Ok(()) };
        let local = self.nodes[node].clock.local(self.now);
        let applied = shard.applied();
        self.nodes[node].version_before = shard.machine().version();
        let mut out = Actions::default();
        if self.options.leases {
            shard.lease_time(local);
        }
        shard.handle(local, Input::Date { ms: self.options.dates.shown_ms(node, self.now) }, &mut out);
        self.read_health(node, local, &mut shard, &mut out)?;
        for input in inbox {
            self.hand_over(node, local, &mut shard, input, &mut out)?;
        }
        self.run_cores(node, local, &mut shard, &mut out)?;
        self.welcome(node, local, &mut shard, &mut out);
        // All that was readable has been handed over.
        if let Some(mark) = self.nodes[node].sockets.mark() {
            shard.handle(local, mark, &mut out);
        }
        if self.options.leases {
            shard.serve_leases(local, local, &mut out);
        }
        shard.finish_turn(local, &mut out);
        shard.apply_turn(local, &mut out);
        self.tell_health(node, local, &mut shard);
        for conn in std::mem::take(&mut out.shed) {
            if self.close_from_server(conn) {
                shard.handle(local, Input::ConnClosed { conn }, &mut out);
            }
        }
        self.announce(node, &shard, &mut out);
        self.tell_leader(node, &shard, &mut out);
        let Node { sockets, cores, .. } = &mut self.nodes[node];
        sockets.note_decisions(local, &shard, cores);
        self.nodes[node].applied_before = applied;
        if shard.leader().is_some() {
            self.nodes[node].led = self.now;
        }
        self.nodes[node].shard = Some(shard);
        let installed = out.notes.iter().filter_map(|note| match note {
            Note::SnapshotInstalled(id) => Some(*id),
            _ => None,
        });
        if !self.forgotten {
            self.look(node, applied, installed.collect(), out.stop.is_some())?;
        }
        self.examine_refusals(node, &out);
        self.perform(node, out)?;
        self.follow_members(node);
        self.count_turn(node)
    }

    fn count_turn(&mut self, node: usize) -> Checked {
        let now = self.now;
        let n = &mut self.nodes[node];
        n.turns_at = if n.turns_at.0 == now { (now, n.turns_at.1 + 1) } else { (now, 1) };
        let turns = n.turns_at.1;
        demand(turns < TURNS_AT_ONCE, "L6", || format!("node {} takes turns without end", node + 1))?;
        let n = &self.nodes[node];
        let Some(shard) = &n.shard else { return Ok(()) };
        let next = n.clock.wakes(now, shard.next_deadline()).min(n.cores.next_due());
        self.schedule_turn(node, next.min(n.reports.next_due()).max(now + TURN_MIN));
        Ok(())
    }

    /// Looks at a node after a turn: its log, its status, what it applied, its state.
    fn look(&mut self, node: usize, before: LogIndex, installed: Vec<SnapshotId>, stops: bool) -> Checked {
        self.look_at_snapshot(node)?;
        let Node { shard: Some(shard), sockets, cores, .. } = &mut self.nodes[node] else { return Ok(()) };
        let (shard, raft) = (&*shard, shard.raft());
        let status = raft.status();
        let leads = (status.role == Role::Leader).then_some(status.term);
        let base = raft.base();
        if !self.raft.accepted_log(node).reaches(&base) {
            let id = raft.snapshot().filter(|id| id.edge() == base);
            let id = id.ok_or_else(|| {
                Violation::new("R8", format!("node {}'s log begins behind {base:?}", node + 1))
            })?;
            self.raft.on_installing(node, leads, id)?;
        }
        let (keep, new) = changes(self.raft.accepted_log(node), raft);
        if keep.is_some() || !new.is_empty() {
            self.raft.on_accepted(node, leads, keep, &new)?;
            if leads.is_some() {
                self.sessions.on_proposed(&new);
                sockets.on_proposed(&new, shard, cores, self.options.shard.expiry_slack, &self.tally)?;
            }
        }
        self.raft.on_status(node, &status)?;
        let numbers = [
            node as u64,
            status.role as u64,
            status.term.0,
            status.last.0,
            status.durable.0,
            status.commit.0,
            shard.applied().0,
        ];
        self.trace.event(self.now, 5, &numbers);
        raft.check();
        let wal = shard.wal();
        let lacks_room = || wal.is_out_of_space() || wal.log_bytes() >= self.options.shard.log_bytes_max;
        demand(!(wal.is_snapshot_resting() && lacks_room()), "L13", || {
            format!("node {} slows down a snapshot while its log has no room", node + 1)
        })?;
        let applied = shard.applied();
        let has_moved = applied != before;
        let mut before = before;
        for id in installed {
            self.raft.on_installed(node, id)?;
            self.watched.on_begun_behind(self.witness.revision_at(id.last));
            before = before.max(id.last);
        }
        if applied >= before && applied > LogIndex(0) {
            let blocks: Vec<Block> =
                raft.blocks_after(before).take_while(|b| b.last() <= applied).cloned().collect();
            self.raft.on_applied(node, &blocks)?;
            self.look_at_state(node, has_moved, stops)?;
            self.witness.replay(self.now, self.raft.committed_blocks(), &mut self.sessions)?;
            if !self.watchers.is_empty() || self.options.workload.writes {
                self.watched.replay(self.raft.committed_blocks())?;
            }
        }
        if leads.is_some() {
            self.look_at_change(node, &new)?;
        }
        Ok(())
    }

    /// Compares a node's state with that of the others, and asserts its invariants. Both walk the whole state, so
    /// most turns that applied nothing are passed over. What such a turn has spoilt shows at the next look.
    fn look_at_state(&mut self, node: usize, has_moved: bool, stops: bool) -> Checked {
        let is_harmed = self.is_harmed(node);
        let Node { shard: Some(shard), idle_turns, looks, .. } = &mut self.nodes[node] else { return Ok(()) };
        *idle_turns = if has_moved { 0 } else { *idle_turns + 1 };
        if !idle_turns.is_multiple_of(LOOK_WHEN_IDLE) {
            return Ok(());
        }
        if self.tally.judges(Rule::R5, !is_harmed) {
            self.raft.on_state(node, shard.applied(), shard.machine().digest())?;
        }
        *looks += 1;
        // A shard that stops leaves its turn unfinished: Raft may have stepped down, for one, and the shard not yet.
        if looks.is_multiple_of(CHECK_EVERY) && self.tally.judges(Rule::S3, !stops) {
            shard.check();
        }
        Ok(())
    }

    /// Does what a node wants done.
    fn perform(&mut self, node: usize, out: Actions) -> Checked {
        for note in &out.notes {
            match note {
                Note::Stalled { ms } => self.sessions.on_stall(Duration::from_millis(*ms)),
                // It knows of leaderships what the snapshot says of them.
                Note::SnapshotInstalled(_) => self.sessions.on_start(),
                Note::DiskFull | Note::DiskHasRoom => self.note_space(node, note),
                Note::Repaired { .. } => {
                    self.repairs += 1;
                    self.nodes[node].rotten = false;
                    self.raft.on_repaired(node)?;
                }
                _ => {}
            }
        }
        if self.trace.is_told() {
            for note in &out.notes {
                let note = match note {
                    Note::SessionEnded { session, cause } => format!("session {session} ended: {cause}"),
                    other => format!("{other:?}"),
                };
                self.trace.line(|| format!("n{} {note}", node + 1));
            }
        }
        if let Some(down) = self.nodes[node].die_in_turn.filter(|_| !out.is_empty()) {
            return self.die_in_turn(node, out, down);
        }
        if let Some(drain) = out.drain {
            self.nodes[node].sockets.ask(drain);
            self.nodes[node].cores.ask(self.now, drain);
            self.schedule_turn(node, self.now + TURN_MIN);
        }
        self.send_peers(node, &out.peers)?;
        self.send_reports(node, &out.reports);
        self.answer(node, out.notices, out.replies, out.pushes)?;
        for op in out.disk {
            self.begin_op(node, op);
        }
        match out.stop {
            None => Ok(()),
            Some(Stop::Apply(text)) => Err(Violation::new("R5", text)),
            Some(stop @ (Stop::Differs { .. } | Stop::Split { .. })) => self.differs(node, &stop),
            Some(stop @ Stop::Lacking(_)) => self.found_lacking(node, &stop),
            Some(stop @ Stop::Version { .. }) => Err(Violation::new("U1", stop.to_string())),
            Some(Stop::Disk(fault)) => {
                self.trace.line(|| format!("n{} stops: {fault}", node + 1));
                let failed = self.nodes[node].failed;
                demand(failed, "C", || format!("node {}'s disk fails by itself: {fault}", node + 1))?;
                self.crash_node(node, Some(Duration::from_millis(500)))
            }
        }
    }

    /// The process ends in the midst of a turn: some of what it was about to do is done, in no
    /// order that anybody could rely on.
    fn die_in_turn(&mut self, node: usize, out: Actions, down: Duration) -> Checked {
        let mut rng = self.rng.fork();
        let mut some = |_: &_| rng.per_mille(500);
        let peers: Vec<_> = out.peers.into_iter().filter(|m| some(&m.0)).collect();
        self.send_peers(node, &peers)?;
        if self.rng.per_mille(500) {
            self.answer(node, out.notices, out.replies, out.pushes)?;
        }
        let begun = self.rng.below(out.disk.len() as u64 + 1) as usize;
        for op in out.disk.into_iter().take(begun) {
            self.begin_op(node, op);
        }
        self.crash_node(node, Some(down))
    }

    fn send_peers(&mut self, node: usize, peers: &[(NodeId, Message)]) -> Checked {
        for (to, message) in peers {
            if !self.forgotten {
                durability::on_send(&self.raft, node, *to, message)?;
            }
            let mut bytes = Vec::new();
            peer_codec::encode(SHARD, message, &mut bytes);
            self.send_bytes(node, *to, bytes);
        }
        Ok(())
    }

    pub(crate) fn send_bytes(&mut self, node: usize, to: NodeId, bytes: Vec<u8>) {
        let (bytes, to) = (Bytes::from(bytes), (to.0 - 1) as usize);
        if self.options.operators.is_some() {
            return self.send_on_link(node, to, &bytes);
        }
        for at in self.network.datagram(self.now, node, to) {
            let input = NodeInput::Peer { from: node, bytes: bytes.clone(), sent: self.now };
            self.queue.push(at, Event::Node { node: to, life: 0, input });
        }
    }

    /// The connection from one node to another ends. The other learns of it if the way is open.
    pub(crate) fn unlink(&mut self, from: usize, to: usize) {
        if self.options.operators.is_some() {
            return self.reset_connections(from, to);
        }
        if let Some(at) = self.network.stream(self.now, from, to) {
            self.queue.push(at, Event::Node { node: to, life: 0, input: NodeInput::Unlinked { from } });
        }
    }

    /// Something on the way resets a node's connections, one or all, although the node lives.
    pub(crate) fn reset_links(&mut self, node: usize) {
        for to in (0..self.nodes.len()).filter(|to| *to != node) {
            if self.rng.per_mille(400) {
                self.unlink(node, to);
            }
        }
    }

    pub(crate) fn begin_op(&mut self, node: usize, op: DiskOp) {
        let o = self.options.disk;
        let time = o.floor + Duration::from_nanos(self.rng.below(o.spread.as_nanos() as u64 + 1));
        let n = &mut self.nodes[node];
        let id = op.id();
        self.trace.event(self.now, 9, &[node as u64, id.0, op.bytes()]);
        n.disk.begin(op.clone());
        n.pending_ops.insert(id, op);
        self.queue.push(n.drag.delay(self.now + time), Event::Disk { node, life: n.life, op: id });
    }

    /// The disk is done: from now on the effect outlives a power failure.
    pub(crate) fn disk_done(&mut self, node: usize, life: u64, id: OpId) -> Checked {
        let n = &mut self.nodes[node];
        if n.life != life || !n.is_running() || n.drag.holds(self.now, life, id) {
            return Ok(());
        }
        let Some(op) = n.pending_ops.remove(&id) else { return Ok(()) };
        if std::mem::take(&mut n.fail_next) {
            n.disk.fail_in(0, EIO);
            n.failed = true;
        }
        let result = n.disk.complete(id);
        if id == BOOT_WRITE {
            return self.boot_written(node, result);
        }
        if result.is_ok() && !self.forgotten {
            self.on_platter(node, &op)?;
        }
        self.arrive(node, life, NodeInput::Disk { op: id, result })?;
        self.aim_at_tail(node);
        self.damage_learner(node)
    }

    /// The process ends: by a power failure, or killed. Comes back after `down`, if given.
    pub fn crash_node(&mut self, node: usize, down: Option<Duration>) -> Checked {
        if let Some(down) = down {
            self.queue.push(self.now + down, Event::Start { node });
        }
        let n = &mut self.nodes[node];
        if !n.is_running() {
            return Ok(());
        }
        (n.shard, n.process) = (None, None);
        let power = self.rng.per_mille(500);
        match power {
            true => n.disk.crash(&mut self.rng),
            false => n.disk.kill(&mut self.rng),
        }
        n.may_be_torn |= power || n.failed;
        n.pending_ops.clear();
        n.cores = Cores::default();
        n.inbox.clear();
        n.sockets = Sockets::default();
        n.paused = false;
        n.fail_next = false;
        n.failed = false;
        n.die_in_turn = None;
        let life = n.life;
        self.trace.event(self.now, 6, &[node as u64, u64::from(power)]);
        self.trace.line(|| format!("n{} {}", node + 1, if power { "loses power" } else { "is killed" }));
        self.raft.on_stop(node);
        if self.options.operators.is_none() {
            self.take_leave(node);
        }
        if !power {
            (0..self.nodes.len()).filter(|to| *to != node).for_each(|to| self.unlink(node, to));
        }
        self.break_links_of_node(node, life, power);
        Ok(())
    }
}

/// How a node's log in memory differs from what was last seen of it: where it was cut, and what was
/// added.
fn changes(seen: &Log, raft: &palisade_raft::Raft) -> (Option<LogIndex>, Vec<Block>) {
    // What the log begins behind was compared by its edge.
    let behind = |e: &Entry| e.last <= raft.base().index;
    let holds = |e: &Entry| {
        behind(e) || raft.blocks_after(e.last.prev()).next().is_some_and(|b| Entry::from(b) == *e)
    };
    let common = seen.last_where(holds);
    let cut = (common < seen.last()).then_some(common);
    (cut, raft.blocks_after(common).cloned().collect())
}
