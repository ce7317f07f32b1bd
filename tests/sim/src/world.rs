//! The world: true time, the event queue, whole nodes, clients, the network between them, the
//! protected resource, the storm, and all checkers. One seed decides everything.

use core::time::Duration;

use bytes::Bytes;
use palisade_machine::Command;
use palisade_types::{ClusterVersion, ConnId, Rng, Time};
use palisade_wal::OpId;

use crate::check::keeping::KeepingCheck;
use crate::check::ledger::Ledger;
use crate::check::liveness::LivenessCheck;
use crate::check::locks::LocksCheck;
use crate::check::office::OfficeCheck;
use crate::check::pools::PoolsCheck;
use crate::check::raft::RaftCheck;
use crate::check::readiness::ReadinessCheck;
use crate::check::reads::ReadsCheck;
use crate::check::replay;
use crate::check::reservations::ReservationsCheck;
use crate::check::sessions::SessionsCheck;
use crate::check::tally::{Rule, Tally};
use crate::check::watches::Committed;
use crate::check::witness::Witness;
use crate::check::{Checked, Violation, demand, unwrapped};
use crate::clients::client::Client;
use crate::clients::http::{Http, HttpEvent};
use crate::clients::resource::{Resource, Write};
use crate::clients::rough::Rough;
use crate::clients::subscriber::WatchCounts;
use crate::clients::watcher::Watcher;
use crate::environment::dials::Dial;
use crate::environment::links::Links;
use crate::environment::network::{Cut, Network};
use crate::environment::proxies::Proxies;
use crate::environment::queue::Queue;
use crate::nodes::admission::AdmissionCounts;
use crate::nodes::node::{Node, SHARD};
use crate::progress::calm::Calm;
use crate::runs::options::{Options, Profile};
use crate::runs::report::Report;
use crate::runs::trace::{Story, Trace};
use crate::storm::faults::{Class, Storm};
use crate::storm::operators::{OperatorEvent, Operators};
use crate::storm::rot::AimedFault;
use crate::workloads::kept::NoteCounts;
use crate::workloads::writers::Writers;

/// After the calm the clients close their sessions, and everything must come to rest within this.
const QUIET: Duration = Duration::from_secs(14);
/// The time for a block that was proposed at the very end.
const LAST_BLOCK: Duration = Duration::from_secs(1);

/// At the end of that nobody has anything to do any more.
const REST: Duration = Duration::from_secs(3);
/// Sets what these watchers draw apart from what the seed gives to others.
const OTHER_WATCHERS: u64 = 0x6f62_7365_7276_6572;

/// After the storm nothing arrives any more that was sent longer ago than this.
pub(crate) const STALE: Duration = Duration::from_millis(500);

/// Something that happens at a time.
#[derive(Debug)]
pub(crate) enum Event {
    /// A node's process starts.
    Start {
        node: usize,
    },
    /// Something arrives at a node's process.
    Node {
        node: usize,
        life: u64,
        input: NodeInput,
    },
    /// A node takes a turn: with what has gathered, or because a deadline is due.
    Turn {
        node: usize,
        life: u64,
    },
    /// A node's disk is done with an operation.
    Disk {
        node: usize,
        life: u64,
        op: OpId,
    },
    /// Something arrives at a client's process.
    Client {
        client: usize,
        life: u64,
        input: ClientInput,
    },
    /// TCP repeats the first packet of a connection.
    Repeat {
        lost: ConnId,
        dial: Box<Dial>,
    },
    /// A client's deadline is due.
    Wake {
        client: usize,
        life: u64,
    },
    /// A client does the next thing.
    Step {
        client: usize,
        life: u64,
    },
    /// A client's process starts.
    StartClient {
        client: usize,
    },
    /// A write arrives at the resource.
    Write(Box<Write>),
    /// Something happens to a caller of the HTTP API, or to its proxy.
    Http(Box<HttpEvent>),
    Operators(OperatorEvent),
    Strike(Class),
    Aimed(AimedFault),
    Heal(usize),
    Resume {
        node: usize,
        life: u64,
    },
    /// A node reads its clients again.
    Hear {
        node: usize,
        life: u64,
    },
    ResumeClient {
        client: usize,
        life: u64,
    },
    FastDisk {
        node: usize,
    },
    FastLink {
        from: usize,
        to: usize,
    },
    /// A node gets the newest build.
    Upgrade {
        node: usize,
    },
    /// The storm is over: a quorum is healed, or everything.
    Calm,
    /// The clients stop.
    Quiet,
    /// Everything should be at rest from now on.
    Rest,
    /// The end.
    End {
        is_final: bool,
    },
}

/// What arrives at a node.
#[derive(Debug)]
pub(crate) enum NodeInput {
    Peer { from: usize, bytes: Bytes, sent: Time },
    Disk { op: OpId, result: palisade_wal::DiskResult },
    Connect { conn: ConnId },
    Bytes { conn: ConnId, bytes: Vec<u8> },
    Closed { conn: ConnId },
    Congested { conn: ConnId, on: bool },
    HandOver,
    Unlinked { from: usize },
    Supports { from: usize, version: Option<ClusterVersion> },
}

/// What arrives at a client.
#[derive(Debug)]
pub(crate) enum ClientInput {
    Connected { conn: ConnId },
    Refused { conn: ConnId },
    Queued { conn: ConnId },
    Secured { conn: ConnId },
    Bytes { conn: ConnId, bytes: Vec<u8> },
    Closed { conn: ConnId },
}

impl ClientInput {
    pub(crate) fn conn(&self) -> ConnId {
        use ClientInput::{Bytes, Closed, Connected, Queued, Refused, Secured};
        let (Connected { conn }
        | Refused { conn }
        | Queued { conn }
        | Secured { conn }
        | Bytes { conn, .. }
        | Closed { conn }) = self;
        *conn
    }
}

/// Which part of a run it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Storm,
    Calm,
    Quiet,
}

/// Everything.
pub struct World {
    pub(crate) options: Options,
    pub(crate) now: Time,
    pub(crate) queue: Queue<Event>,
    pub(crate) trace: Trace,
    /// Snapshots seen on platters.
    pub(crate) snapshots: u64,
    pub(crate) network: Network,
    pub(crate) storm: Storm,
    pub(crate) rng: Rng,
    pub(crate) nodes: Vec<Node>,
    pub(crate) clients: Vec<Client>,
    /// More clients, seen from the network: behind them.
    pub(crate) watchers: Vec<Watcher>,
    /// And behind these.
    pub(crate) roughs: Vec<Rough>,
    /// Their proxies are the last.
    pub(crate) http: Http,
    pub(crate) writers: Writers,
    pub(crate) operators: Operators,
    pub(crate) links: Links,
    pub(crate) proxies: Proxies,
    pub(crate) resource: Resource,
    pub(crate) phase: Phase,
    pub(crate) raft: RaftCheck,
    pub(crate) witness: Witness,
    pub(crate) reads: ReadsCheck,
    pub(crate) watched: Committed,
    pub(crate) locks: LocksCheck,
    pub(crate) sessions: SessionsCheck,
    pub(crate) keeping: KeepingCheck,
    pub(crate) office: OfficeCheck,
    pub(crate) readiness: ReadinessCheck,
    pub(crate) liveness: LivenessCheck,
    pub(crate) tally: Tally,
    pub(crate) admission_counts: AdmissionCounts,
    pub(crate) note_counts: NoteCounts,
    pub(crate) watch_counts: WatchCounts,
    pub(crate) ledger: Ledger,
    /// Nodes that stay broken until everything is healed.
    pub(crate) outside: Vec<bool>,
    /// How often a disk was harmed, and a node was made whole.
    pub(crate) rots: u64,
    pub(crate) repairs: u64,
    /// An old copy of a disk has come back: see `copies.rs`.
    pub(crate) forgotten: bool,
    pub(crate) calm: Calm,
    cuts: Vec<Option<Cut>>,
    ended: bool,
}

impl World {
    /// Runs a seed to its end.
    ///
    /// # Errors
    /// The first rule found broken, and the story if one was kept.
    pub fn run(options: Options, story: Story) -> Result<Report, (Violation, Vec<String>)> {
        let mut world = World::new(options, story);
        match world.play() {
            Ok(()) => Ok(world.report()),
            Err(violation) => Err((violation, world.trace.story())),
        }
    }

    /// A world in which nothing has happened yet.
    pub fn new(options: Options, story: Story) -> World {
        let mut rng = Rng::new(options.seed);
        let (n, c) = (options.nodes, options.workload.clients + options.workload.readers);
        let (w, r) = (options.workload.watchers, options.workload.roughs);
        let http = Http::new(&options);
        let network = Network::new(options.network, rng.fork(), n, c + w + r + http.proxies());
        let storm = Storm::new(options.faults.clone(), rng.fork(), Time::ZERO + options.storm);
        let nodes = (0..n).map(|i| Node::format(i, &options, &mut rng)).collect();
        let clients = (0..c).map(|i| Client::new(i, &options, &mut rng)).collect();
        let mut others = Rng::new(options.seed ^ OTHER_WATCHERS);
        let watchers = (0..w).map(|i| Watcher::new(i, &options, &mut rng, &mut others)).collect();
        let roughs = (0..r).map(|_| Rough::new(&mut rng)).collect();
        let mut witness = Witness::new(options.limits);
        if options.profile == Profile::Rights {
            witness.judge_gains(options.mutants);
        }
        witness.pools = options.workload.pools.then(|| PoolsCheck::new(options.limits, options.mutants));
        witness.reserved =
            options.workload.reservations.then(|| ReservationsCheck::new(options.limits, options.mutants));
        World {
            now: Time::ZERO,
            queue: Queue::default(),
            trace: Trace::new(story),
            network,
            snapshots: 0,
            storm,
            nodes,
            clients,
            watchers,
            roughs,
            writers: Writers::new(options.seed, SHARD, "value-"),
            operators: Operators::new(&options),
            links: Links::default(),
            proxies: Proxies::new(&options),
            resource: Resource::default(),
            phase: Phase::Storm,
            raft: RaftCheck::new(n).with_initial_members(options.initial_members()),
            witness,
            reads: ReadsCheck::default(),
            watched: Committed::new(options.limits, SHARD, options.shard.watch_history),
            locks: LocksCheck::default(),
            sessions: SessionsCheck::new(options.shard.expiry_slack),
            keeping: KeepingCheck::new(c + http.callers(), options.needs()),
            office: OfficeCheck::new(options.raft.election_max),
            readiness: ReadinessCheck::default(),
            liveness: LivenessCheck::default(),
            tally: Tally::default(),
            admission_counts: AdmissionCounts::default(),
            note_counts: NoteCounts::default(),
            watch_counts: WatchCounts::default(),
            ledger: Ledger::default(),
            outside: vec![false; n],
            rots: 0,
            repairs: 0,
            forgotten: false,
            calm: Calm::default(),
            cuts: Vec::new(),
            ended: false,
            http,
            rng,
            options,
        }
    }

    fn play(&mut self) -> Checked {
        self.begin();
        if self.options.profile == Profile::Maintenance {
            return self.play_maintenance();
        }
        while !self.ended {
            self.step()?;
        }
        self.finish()
    }

    /// Puts the first events in the queue: everything starts, the storm gathers.
    pub fn begin(&mut self) {
        for node in 0..self.nodes.len() {
            self.queue.push(Time::ZERO, Event::Start { node });
        }
        for client in 0..self.clients.len() + self.watchers.len() + self.roughs.len() {
            self.queue.push(Time::from_millis(50), Event::StartClient { client });
        }
        for class in Class::ALL {
            self.schedule(class);
        }
        self.schedule_upgrades();
        self.begin_http();
        self.begin_operators();
        self.queue.push(Time::ZERO + self.options.storm, Event::Calm);
    }

    /// Lets the next event happen.
    ///
    /// # Errors
    /// A rule found broken by it.
    pub fn step(&mut self) -> Checked {
        let Some((at, event)) = self.queue.pop() else {
            self.ended = true;
            return Ok(());
        };
        self.now = at;
        self.trace.at(at);
        self.on_event(event)?;
        if self.forgotten || !self.sessions.is_due(at) {
            return Ok(());
        }
        self.look_at_ways();
        self.look_at_news()?;
        self.look_at_stalls()?;
        self.look_at_progress()?;
        self.look_at_bounds()
    }

    /// S10 and S13 count the time in which a leader can commit, and no faults strike the nodes. L2 limits the rest.
    fn look_at_bounds(&mut self) -> Checked {
        let calm = self.phase != Phase::Storm || self.options.faults.spares_nodes();
        let undisturbed = |node: &usize| self.tally.judges(Rule::S10, calm && self.can_end_sessions(*node));
        let serving = self.serving().filter(undisturbed).map(|node| (node, self.term()));
        let grace = Duration::from_secs(1) + 4 * self.options.disk.spread;
        self.sessions.look(self.now, serving, grace)
    }

    /// Lets everything happen up to a time.
    ///
    /// # Errors
    /// The first rule found broken.
    pub fn run_until(&mut self, until: Time) -> Checked {
        while self.queue.next_time().is_some_and(|at| at <= until) {
            self.step()?;
        }
        self.now = self.now.max(until);
        Ok(())
    }

    /// True time.
    pub fn now(&self) -> Time {
        self.now
    }

    fn schedule(&mut self, class: Class) {
        if let Some(at) = self.storm.next(self.now, class) {
            self.queue.push(at, Event::Strike(class));
        }
    }

    fn on_event(&mut self, event: Event) -> Checked {
        match event {
            Event::Start { node } => self.start_node(node),
            Event::Node { node, life, input } => self.arrive(node, life, input),
            Event::Turn { node, life } => self.turn(node, life),
            Event::Disk { node, life, op } => self.disk_done(node, life, op),
            Event::Client { ref input, .. } if !self.shake_hands(input) => Ok(()),
            Event::Client { client, input, .. } if self.is_proxy(client) => self.proxy_input(client, input),
            Event::Wake { client, life } if self.is_proxy(client) => self.proxy_wake(client, life),
            Event::Repeat { lost, dial } => self.repeat(lost, *dial),
            Event::Http(event) => self.on_http(*event),
            Event::Client { client, life, input } => match (self.as_rough(client), self.as_watcher(client)) {
                (Some(rough), _) => self.rough_input(rough, input),
                (_, Some(watcher)) => self.watcher_input(watcher, input),
                _ => self.client_input(client, life, input),
            },
            Event::Wake { client, life } => match (self.as_rough(client), self.as_watcher(client)) {
                (Some(rough), _) => self.rough_wake(rough, life),
                (_, Some(watcher)) => self.watcher_wake(watcher, life),
                _ => self.client_wake(client, life),
            },
            Event::Step { client, life } => match (self.as_rough(client), self.as_watcher(client)) {
                (Some(rough), _) => self.rough_step(rough, life),
                (_, Some(watcher)) => self.watcher_step(watcher, life),
                _ => self.client_step(client, life),
            },
            Event::StartClient { client } => match (self.as_rough(client), self.as_watcher(client)) {
                (Some(rough), _) => self.start_rough(rough),
                (_, Some(watcher)) => self.start_watcher(watcher),
                _ => self.start_client(client),
            },
            Event::Write(write) => self.write_arrives(&write),
            Event::Operators(event) => self.on_operators(event),
            Event::Strike(class) => self.strike(class),
            Event::Aimed(fault) => self.on_aimed(fault),
            Event::Heal(cut) => {
                self.heal(cut);
                Ok(())
            }
            // The nodes outside the healed quorum keep their faults.
            Event::Resume { node, .. } | Event::Hear { node, .. } | Event::FastDisk { node }
                if self.outside[node] =>
            {
                Ok(())
            }
            Event::FastLink { from, to } if self.outside[from] || self.outside[to] => Ok(()),
            Event::Resume { node, life } => self.resume_node(node, life),
            Event::Hear { node, life } => self.hear_node(node, life),
            Event::ResumeClient { client, life } => self.resume_client(client, life),
            Event::FastDisk { node } => {
                self.end_disk_fault(node);
                Ok(())
            }
            Event::FastLink { from, to } => {
                self.network.set_slow(from, to, Duration::ZERO);
                Ok(())
            }
            Event::Upgrade { node } => self.upgrade(node),
            Event::Calm => self.become_calm(),
            Event::Quiet => self.become_quiet(),
            Event::Rest => {
                self.liveness.on_rest(self.network.counts.carried);
                Ok(())
            }
            Event::End { is_final: false } if self.writes_at_rest() && self.raft.converged().is_err() => {
                self.queue.push(self.now + LAST_BLOCK, Event::Rest);
                self.queue.push(self.now + LAST_BLOCK + REST, Event::End { is_final: true });
                Ok(())
            }
            Event::End { .. } => {
                self.ended = true;
                Ok(())
            }
        }
    }

    /// Whether a block may be under way although all is at rest. A leader whose log stays near its limit proposes one
    /// every 5 s, and a leader whose clocks drift apart writes the date every few minutes.
    fn writes_at_rest(&self) -> bool {
        let Some(shard) = self.leader().and_then(|leader| self.shard_at(leader)) else { return false };
        let last = shard.raft().blocks_after(shard.raft().status().last.prev()).next();
        let is_date = |command| matches!(unwrapped(command), Some(Command::Date { .. }));
        last.is_some_and(|block| block.commands().all(is_date))
            || shard.status().log_bytes >= self.options.shard.log_bytes_max / 4 * 3
    }

    /// Where a fault that looks for the leader finds it.
    pub fn leader(&self) -> Option<usize> {
        self.raft.leader()
    }

    fn strike(&mut self, class: Class) -> Checked {
        self.schedule(class);
        if self.phase != Phase::Storm {
            return Ok(());
        }
        let length = self.storm.strike(class);
        let leader = self.leader();
        let node = self.storm.victim(self.nodes.len(), leader);
        let node = self.host_in_use(node);
        let client = self.storm.rng().below(self.clients.len() as u64) as usize;
        let end = self.now + length;
        self.trace.event(self.now, 7, &[class as u64, node as u64, length.as_nanos() as u64]);
        self.trace.line(|| format!("strike {class:?}, n{} or c{client}, {length:?}", node + 1));
        match class {
            Class::Cut => {
                self.reset_links(node);
                let shape = self.storm.shape();
                let cut = self.network.draw_cut(shape, Some(node));
                self.make_cut(cut, Some(end));
            }
            Class::Crash if self.storm.rng().per_mille(500) => self.nodes[node].die_in_turn = Some(length),
            Class::Crash => self.crash_node(node, Some(length))?,
            Class::KillAll => {
                for node in 0..self.nodes.len() {
                    let more = Duration::from_millis(self.storm.rng().below(500));
                    self.crash_node(node, Some(length + more))?;
                }
            }
            Class::Pause => self.pause_node(node, Some(length)),
            Class::Deaf => self.deafen_node(node, Some(length)),
            Class::HandOver => self.arrive(node, 0, NodeInput::HandOver)?,
            Class::Rot => self.rot_node(node, length)?,
            Class::SlowDisk => self.strike_disks(node, length)?,
            Class::DiskError => self.nodes[node].fail_next = true,
            Class::SlowLink if self.options.faults.slow_answers => {
                let slow = Duration::from_millis(self.storm.rng().between(20, 200));
                for from in (0..self.nodes.len()).filter(|from| *from != node) {
                    self.network.set_slow(from, node, slow);
                    self.queue.push(end, Event::FastLink { from, to: node });
                }
            }
            Class::SlowLink => {
                let to = (node + 1 + self.storm.rng().below(2) as usize) % self.nodes.len();
                let slow = Duration::from_millis(self.storm.rng().between(10, 1_500));
                self.network.set_slow(node, to, slow);
                self.queue.push(end, Event::FastLink { from: node, to });
            }
            Class::ClientCrash => self.crash_client(client, Some(length)),
            Class::ClientPause => self.pause_client(client, Some(length)),
        }
        Ok(())
    }

    /// Makes a cut known, and heals it at a time if one is given.
    pub fn make_cut(&mut self, cut: Cut, end: Option<Time>) -> usize {
        self.trace.line(|| format!("cut {}", cut.name));
        self.cuts.push(Some(cut));
        let at = self.cuts.len() - 1;
        if let Some(end) = end {
            self.queue.push(end, Event::Heal(at));
        }
        at
    }

    /// The network, to cut it by hand.
    pub fn network_mut(&mut self) -> &mut Network {
        &mut self.network
    }

    /// Undoes a cut, if it still stands.
    pub fn heal(&mut self, cut: usize) {
        if let Some(cut) = self.cuts[cut].take() {
            self.network.heal(&cut);
            self.trace.line(|| format!("heal {}", cut.name));
        }
    }

    pub(crate) fn heal_cuts(&mut self) {
        (0..self.cuts.len()).for_each(|cut| self.heal(cut));
    }

    fn become_quiet(&mut self) -> Checked {
        self.phase = Phase::Quiet;
        let end = self.now + QUIET + self.transfer_time();
        self.queue.push(end - REST, Event::Rest);
        self.queue.push(end, Event::End { is_final: false });
        self.trace.line(|| "the clients stop".into());
        (0..self.clients.len()).try_for_each(|client| self.wind_down(client))
    }

    /// Everything is at rest: all nodes have the same log and the same state, no session lives, no
    /// request is unanswered, and all reads were right.
    fn finish(&mut self) -> Checked {
        self.raft.converged()?;
        let leader = self.leader().is_some();
        demand(leader, "L1", || "nobody leads although everything is healed".into())?;
        let mut digest = None;
        for node in &self.nodes {
            let Some(shard) = &node.shard else { continue };
            demand(shard.repair().is_none(), "L7", || format!("node {} is not made whole", node.id))?;
            shard.check();
            let own = (shard.applied(), shard.machine().digest());
            let first = *digest.get_or_insert(own);
            demand(first == own, "R5", || {
                format!("node {} has the state {own:x?}, node 1 {first:x?}", node.id)
            })?;
            let counts = shard.machine().counts();
            let live = counts.sessions;
            demand(live == 0, "L5", || {
                format!("{live} sessions live on node {} although all clients stopped", node.id)
            })?;
            demand(counts.values == 0 && counts.backlog == 0, "L5", || {
                format!("{counts:?} on node {}: keys of dead sessions stay", node.id)
            })?;
        }
        for node in self.members() {
            self.compare_with_platter(node)?;
        }
        if let Some((_, digest)) = digest {
            replay::equals(self.raft.committed_blocks(), self.options.limits, self.options.mutants, digest)?;
        }
        self.finish_writers()?;
        self.all_risen()?;
        self.links.all_answered()?;
        self.finish_proxies()?;
        self.finish_watchers()?;
        let beats = REST.as_millis().div_ceil(self.options.raft.heartbeat.as_millis()) as u64;
        self.liveness.on_end(self.network.counts.carried, beats * 2 * self.members().len() as u64)?;
        self.witness.notes.finish(self.raft.committed_blocks(), self.options.limits, self.options.mutants)?;
        self.witness.finish(self.raft.committed_blocks())
    }
}
