//! The profile `operators`: the members change while the storm goes on, and so do the builds.
//!
//! Other profiles give each node a shard and a link to every other node. Here a node is a [`Process`] that must first be
//! admitted by its peers, as a server must, and most hosts are empty until an operator adds them.

mod changes;
mod clients;
mod faults;
mod peers;
mod process;
mod restores;

use core::time::Duration;
use std::collections::BTreeMap;

use palisade_types::{NodeId, Reply, Rng, Time};
use palisade_wal::{BOOT_FILE, boot_file};
use palisade_wire::Member;

use self::changes::Operator;
use self::clients::Knowledge;
use self::peers::Packet;
pub(crate) use self::peers::RECONNECTION;
pub(crate) use self::process::{BOOT_WRITE, Process};
use self::restores::Restores;
use crate::check::Checked;
use crate::check::outcomes::Counts;
use crate::environment::links::address;
use crate::runs::options::{FaultOptions, Options, Profile, Rate};
use crate::world::{Event, Phase, World};

/// How often the timers of the peer links, and the hosts, are looked at.
const TICK: Duration = Duration::from_millis(20);

/// What operators do in a run, and which faults of their own they meet.
#[derive(Clone, Copy, Debug)]
pub struct OperatorOptions {
    /// The nodes that form the cluster. The other hosts are added later.
    pub initial_members: usize,
    /// The time between two orders.
    pub orders: Option<Rate>,
    /// Some nodes fail to start again and again.
    pub crash_loops: Option<Rate>,
    /// Another program fills the disks of some nodes.
    pub full_disks: Option<Rate>,
    /// The disk of a new node is damaged while the node catches up.
    pub damages_learners: bool,
    /// A node is started from an old copy of its directory.
    pub restores: Option<Rate>,
}

/// How often the cases occurred that this profile is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OperatorCounts {
    /// Acknowledged orders of each kind.
    pub added: u64,
    pub promoted: u64,
    pub replaced: u64,
    pub removed: u64,
    /// Orders that were refused because a node was not able to vote.
    pub refused: u64,
    /// Nodes that exited because a peer told them of their removal.
    pub dismissed: u64,
    /// Clients that were greeted by a node whose shard had not started.
    pub early_hellos: u64,
    pub failed_starts: u64,
    /// Hellos that were answered with a question about an old start.
    pub questions: u64,
    /// How often a node noticed that its disk was full.
    pub full_disks: u64,
    /// Starts that ended because the directory had been refused before.
    pub refused_copies: u64,
    /// Starts before which an operator vouched for forgotten starts.
    pub vouched: u64,
}

#[derive(Debug)]
pub(crate) enum OperatorEvent {
    Tick,
    Order,
    CrashLoop,
    FullDisks,
    Restore,
    Packet { to: usize, packet: Box<Packet> },
}

/// What outlives the processes of a node, apart from its disk.
#[derive(Default)]
struct Host {
    /// The `peers` of its configuration file, which nobody updates. Empty until the host is formatted.
    peers: Vec<Member>,
    /// A supervisor starts the node.
    is_enabled: bool,
    /// When the operator gets round to switching off the host of a removed node.
    retires_at: Option<Time>,
    /// So many more starts fail.
    failing_starts: u64,
    /// Failing starts forget old nonces, as in 0.1.2. The operator vouches for the directory before each other start.
    forgets_starts: bool,
    /// Until then another program takes all free space.
    full_until: Option<Time>,
}

pub(crate) struct Operators {
    rng: Rng,
    hosts: Vec<Host>,
    operator: Operator,
    restores: Restores,
    /// By the number of the client.
    knowledge: BTreeMap<usize, Knowledge>,
    /// How many connections nodes have dialed.
    connections: u64,
    pub(crate) counts: OperatorCounts,
    /// The latest reply of any node to an order.
    pub(crate) last_reply: Option<Reply>,
    /// In the profile `maintenance`: how often each kind of step had each outcome.
    pub(crate) maintenance: Counts,
}

impl Operators {
    pub(crate) fn new(options: &Options) -> Operators {
        Operators {
            rng: Rng::new(options.seed ^ 0x6f70_6572_6174_6573),
            hosts: (0..options.nodes).map(|_| Host::default()).collect(),
            operator: Operator::default(),
            restores: Restores::default(),
            knowledge: BTreeMap::new(),
            connections: 0,
            counts: OperatorCounts::default(),
            last_reply: None,
            maintenance: Counts::new(),
        }
    }
}

/// Adds operators to a run of another profile.
pub(crate) fn draw(seed: u64) -> Options {
    let mut rng = Rng::new(seed ^ 0x6f70_6572_6174_6f72);
    let mut options = Options::draw(seed, if rng.per_mille(400) { Profile::Watches } else { Profile::Swarm });
    let initial_members = options.nodes;
    options.profile = Profile::Operators;
    options.nodes += rng.between(1, 6) as usize;
    // Hellos and Raft's messages share a TCP connection.
    options.network.ordered = true;
    // Restarts and elections cure much, so a node that is stuck shows best without them.
    if rng.per_mille(300) {
        options.faults = FaultOptions { leader_per_mille: 300, ..FaultOptions::default() };
    }
    // Without a snapshot, a new node reads the whole log piece by piece, with all old records of members.
    if rng.per_mille(400) {
        options.snapshots.every_bytes = 0;
        options.raft.append_bytes_max = rng.between(200, 2_000) as usize;
        options.raft.inflight_messages_max = rng.between(1, 8) as usize;
        options.snapshots.compare_every = rng.between(4, 20);
    }
    // A roster admits no older build.
    options.upgrades.clear();
    options.operators = Some(OperatorOptions {
        initial_members,
        orders: Some(Rate::draw(&mut rng, (300, 3_000), 1, 1)),
        crash_loops: rng.per_mille(400).then(|| Rate::draw(&mut rng, (8_000, 25_000), 10, 100)),
        full_disks: rng.per_mille(400).then(|| Rate::draw(&mut rng, (5_000, 15_000), 6_000, 30_000)),
        damages_learners: rng.per_mille(500),
        restores: rng.per_mille(300).then(|| Rate::draw(&mut rng, (2_000, 6_000), 2_000, 6_000)),
    });
    options
}

pub(crate) fn id_of(node: usize) -> NodeId {
    NodeId(node as u32 + 1)
}

pub(crate) fn index_of(node: NodeId) -> usize {
    node.0 as usize - 1
}

fn member(node: usize) -> Member {
    Member { node: id_of(node), address: address(node) }
}

impl World {
    /// Formats the initial members, which then form the cluster by their hellos.
    pub(crate) fn begin_operators(&mut self) {
        let Some(o) = self.options.operators else { return };
        for (n, host) in self.nodes.iter_mut().zip(&mut self.operators.hosts).take(o.initial_members) {
            n.disk.put(BOOT_FILE, &boot_file(&n.identity, &[]));
            (host.peers, host.is_enabled) = ((0..o.initial_members).map(member).collect(), true);
        }
        self.queue.push(self.now, Event::Operators(OperatorEvent::Tick));
        self.plan(o.orders, OperatorEvent::Order);
        self.plan(o.crash_loops, OperatorEvent::CrashLoop);
        self.plan(o.full_disks, OperatorEvent::FullDisks);
        self.plan(o.restores, OperatorEvent::Restore);
    }

    /// Schedules the next event of a kind, and draws how long the present one lasts.
    fn plan(&mut self, rate: Option<Rate>, event: OperatorEvent) -> Duration {
        let Some(rate) = rate else { return Duration::ZERO };
        self.queue.push(self.now + rate.next_gap(&mut self.operators.rng), Event::Operators(event));
        rate.next_length(&mut self.operators.rng)
    }

    pub(crate) fn on_operators(&mut self, event: OperatorEvent) -> Checked {
        let o = self.options.operators.expect("only this profile has these events");
        match event {
            OperatorEvent::Packet { to, packet } => self.packet_arrives(to, *packet),
            OperatorEvent::Tick => {
                self.queue.push(self.now + TICK, Event::Operators(event));
                (0..self.nodes.len()).try_for_each(|node| {
                    self.tend_host(node)?;
                    self.keep_disk_full(node);
                    self.tick_process(node)
                })?;
                self.end_restore_if_due()?;
                self.look_at_voters();
                self.restart_stranded_clients()
            }
            _ if self.phase != Phase::Storm => Ok(()),
            OperatorEvent::Order => {
                self.plan(o.orders, event);
                self.give_order()
            }
            OperatorEvent::CrashLoop => {
                let down = self.plan(o.crash_loops, event);
                self.begin_crash_loops(down)
            }
            OperatorEvent::Restore => {
                let length = self.plan(o.restores, event);
                self.copy_or_restore(length)
            }
            OperatorEvent::FullDisks => {
                let length = self.plan(o.full_disks, event);
                self.fill_disks(length);
                Ok(())
            }
        }
    }
}
