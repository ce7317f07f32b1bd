//! Admission at a node: the real [`AdmissionQueue`], which lets a few clients in at a time, and who of them keeps a
//! session there. Crowds are a profile of their own.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use palisade_shard::admission_queue::{Admission, AdmissionQueue};
use palisade_shard::{Actions, Input, Shard};
use palisade_types::{ConnId, NodeId, Rng, Time};
use palisade_wire::{Push, Request};

use crate::check::{Checked, demand};
use crate::environment::network::Shape;
use crate::nodes::node::TURN_MIN;
use crate::runs::options::{Options, Rate};
use crate::world::{ClientInput, World};

/// Clients are told of a new leader within this.
const NEWS: Duration = Duration::from_millis(500);

/// How many clients a node takes, and how fast.
#[derive(Clone, Copy, Debug)]
pub struct AdmissionOptions {
    /// Places for clients.
    pub clients_max: usize,
    /// Clients that are let in or turned away in a turn.
    pub per_turn: usize,
    /// The time from one such turn to the next.
    pub gap: Duration,
}

impl AdmissionOptions {
    /// Room for everybody at once.
    pub(crate) const WIDE: AdmissionOptions =
        AdmissionOptions { clients_max: 1_000, per_turn: 64, gap: TURN_MIN };

    /// How long it takes to go through a line of so many.
    pub(crate) fn takes(&self, clients: usize) -> Duration {
        self.gap * clients.div_ceil(self.per_turn) as u32
    }
}

/// What came of those who wanted to be let in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AdmissionCounts {
    /// Turns of nodes that left somebody waiting.
    pub waited: u64,
    /// They were told to come again.
    pub turned_away: u64,
    /// They took the place of a visitor.
    pub replaced: u64,
    /// Connections that were told of a change of leader.
    pub told: u64,
}

/// What one process knows of the clients that come to it.
pub(crate) struct Listener {
    pub(crate) queue: AdmissionQueue,
    /// Nobody else is let in before, in true time.
    next: Time,
    /// Connections that have had a session, as seen from outside.
    kept: BTreeSet<ConnId>,
    /// Whom those who are to be told of leaders know as the leader.
    known: BTreeMap<ConnId, Option<NodeId>>,
    /// Whom this node follows, and since when.
    follows: (Option<NodeId>, Time),
}

impl Listener {
    pub(crate) fn new(node: NodeId, options: &Options) -> Listener {
        let queue = AdmissionQueue::new(node, options.admission.clients_max).with_mutants(options.mutants);
        Listener {
            queue,
            next: Time::ZERO,
            kept: BTreeSet::new(),
            known: BTreeMap::new(),
            follows: (None, Time::ZERO),
        }
    }

    /// The connection has a session.
    pub(crate) fn keeps(&mut self, conn: ConnId) {
        self.queue.keeps(conn);
        self.kept.insert(conn);
    }

    /// How many connections have one.
    pub(crate) fn keepers(&self) -> usize {
        self.kept.len()
    }

    /// Its last session is over.
    pub(crate) fn keeps_nothing(&mut self, conn: ConnId) {
        self.queue.keeps_nothing(conn);
        self.kept.remove(&conn);
    }

    /// A request has come, which may make a standby of its connection, or an ordinary one.
    pub(crate) fn asked(&mut self, now: Time, conn: ConnId, request: &Request) {
        if matches!(request, Request::StandBy) {
            self.queue.stands_by(conn);
            self.kept.remove(&conn);
        } else if request.uses_node() {
            self.queue.uses(now, conn);
        }
    }

    pub(crate) fn closed(&mut self, conn: ConnId) {
        self.queue.closed(conn);
        self.kept.remove(&conn);
        self.known.remove(&conn);
    }

    /// The clients that are told of changes.
    pub(crate) fn clients(&self) -> impl Iterator<Item = ConnId> {
        self.known.keys().copied()
    }

    /// The client has been told who leads.
    pub(crate) fn told(&mut self, conn: ConnId, leader: Option<NodeId>) {
        self.known.insert(conn, leader);
    }

    /// A client that still takes another for the leader than this node has followed for long enough.
    fn misled(&mut self, now: Time, leader: Option<NodeId>) -> Option<ConnId> {
        if self.follows.0 != leader {
            self.follows = (leader, now);
        }
        let is_old = leader.is_some() && now.since(self.follows.1) > NEWS;
        self.known.iter().find(|(_, known)| is_old && **known != leader).map(|(conn, _)| *conn)
    }
}

/// Bends a draw towards crowds: many clients and visitors, few places, slow admission, and leaders that go.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    options.nodes = if rng.per_mille(200) { 5 } else { 3 };
    let w = &mut options.workload;
    w.clients = rng.between(6, 12) as usize;
    w.sessions = 1;
    w.lease_readers = rng.between(6, 14) as usize;
    w.readers = w.lease_readers + rng.between(0, 2) as usize;
    w.watchers = rng.between(0, 2) as usize;
    w.gap = Duration::from_millis(w.clients as u64 * 100);
    w.ttl_min = Duration::from_secs(8);
    w.ttl_max = Duration::from_secs(12);
    let per_turn = rng.between(1, 3);
    let each = if rng.per_mille(500) { rng.between(10, 60) } else { rng.between(60, 120) };
    options.admission = AdmissionOptions {
        clients_max: w.clients + rng.between(1, 5) as usize,
        per_turn: per_turn as usize,
        gap: Duration::from_millis(per_turn * each),
    };
    let faults = &mut options.faults;
    faults.crashes = Some(Rate::draw(rng, (5_000, 12_000), 50, 5_000));
    faults.pauses = Some(Rate::draw(rng, (8_000, 20_000), 500, 8_000));
    faults.cuts = Some(Rate::draw(rng, (8_000, 20_000), 500, 8_000));
    faults.shapes = vec![Shape::Isolate, Shape::Split, Shape::Mute, Shape::Deaf, Shape::Clients];
    faults.leader_per_mille = 850;
    options.raft.heartbeat = Duration::from_millis(50);
    options.raft.election_min = Duration::from_millis(300);
    options.raft.election_max = Duration::from_millis(600);
}

impl World {
    /// Lets in who waits, as many as a turn may.
    pub(crate) fn welcome(&mut self, node: usize, local: Time, shard: &mut Shard, out: &mut Actions) {
        let o = self.options.admission;
        let n = &mut self.nodes[node];
        if n.sockets.is_deaf() || !n.listener.queue.has_line() {
            return;
        }
        if self.now >= n.listener.next {
            n.listener.next = self.now + o.gap;
            let mut left = o.per_turn;
            while left > 0 {
                let Some(admission) = self.nodes[node].listener.queue.admit(local) else { break };
                left -= usize::from(!matches!(admission, Admission::Dismiss { .. }));
                self.admitted(node, admission, local, shard, out);
            }
        }
        let listener = &self.nodes[node].listener;
        if listener.queue.has_line() {
            self.admission_counts.waited += 1;
            self.schedule_turn(node, listener.next);
        }
    }

    fn admitted(
        &mut self,
        node: usize,
        admission: Admission,
        local: Time,
        shard: &mut Shard,
        out: &mut Actions,
    ) {
        self.trace.line(|| format!("n{} {admission:?}", node + 1));
        match admission {
            Admission::Enter { conn, instead_of } => {
                if let Some(visitor) = instead_of {
                    self.admission_counts.replaced += 1;
                    if self.close_from_server(visitor) {
                        shard.handle(local, Input::ConnClosed { conn: visitor }, out);
                    }
                }
                self.identify(conn, local, shard, out);
                self.greet(conn, node, shard.raft().term(), shard.leader());
            }
            Admission::TurnAway { conn, retry_after_ms } => {
                self.admission_counts.turned_away += 1;
                self.examine_rejection(node, shard, conn);
                self.turn_away(conn, retry_after_ms);
            }
            Admission::Dismiss { conn, retry_after_ms } => {
                let mut bytes = Vec::new();
                Push::Dismissed { retry_after_ms }.encode(&mut bytes);
                self.send_to_client(conn, |conn| ClientInput::Bytes { conn, bytes });
                if self.close_from_server(conn) {
                    shard.handle(local, Input::ConnClosed { conn }, out);
                }
            }
        }
    }

    /// Tells some of those who are in who leads, if that has changed.
    pub(crate) fn tell_leader(&mut self, node: usize, shard: &Shard, out: &mut Actions) {
        let queue = &mut self.nodes[node].listener.queue;
        queue.note_leader(shard.raft().status().term, shard.leader());
        if !queue.is_telling() {
            return;
        }
        let (news, to) = queue.tell();
        let is_telling = queue.is_telling();
        self.admission_counts.told += to.len() as u64;
        out.pushes.extend(to.into_iter().map(|conn| (conn, news.clone())));
        if is_telling {
            self.schedule_turn(node, self.now + TURN_MIN);
        }
    }

    /// Looks at what clients know of the leader.
    pub(crate) fn look_at_news(&mut self) -> Checked {
        for node in self.nodes.iter_mut().filter(|node| !node.paused) {
            let Some(leader) = node.shard.as_deref().map(Shard::leader) else { continue };
            let misled = node.listener.misled(self.now, leader);
            demand(misled.is_none(), "L8", || {
                format!("node {} has told {misled:?} nothing of its leader {leader:?}", node.id)
            })?;
        }
        Ok(())
    }
}
