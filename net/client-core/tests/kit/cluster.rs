//! Nodes that answer by themselves and at once, around a client with any number of links. The test says who leads, and
//! what is broken.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_client_core::{CoreConfig, Driven, Input, LinkId, Output, SideLinks};
use palisade_types::{ClusterIdentity, NodeId, Refusal, Reply, RequestId, Revision, ShardId, Term, Time};
use palisade_wire::{
    ClientHello, Errand, Frames, HelloRefused, Kind, LogPosition, Member, Push, RefusedReason, Request,
    ServerHello, encode_reply,
};

use super::server::Server;
use super::{World, endpoint};

pub(crate) const START: Time = Time::from_millis(1_000_000);
pub(crate) const ALLOWED: SideLinks = SideLinks { standbys: true, client: 42 };

/// The time for which a node without room for standbys sends them away.
pub(crate) const STAY_AWAY_MS: u32 = 30_000;

/// With a silence timeout that explains nothing.
pub(crate) fn config(endpoints: impl IntoIterator<Item = u32>) -> CoreConfig {
    let endpoints = endpoints.into_iter().map(endpoint).collect();
    CoreConfig { silence_timeout: Duration::from_secs(3_600), ..CoreConfig::new(endpoints) }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum State {
    Up,
    /// It refuses connections.
    Dead,
    /// It accepts them, and says nothing.
    Stopped,
    /// It accepts them, and closes them: the handshake fails.
    Distrusted,
    /// It answers only what needs no disk.
    Syncing,
    /// It refuses watches.
    Behind,
    /// It has no room for standbys.
    Crowded,
}

pub(crate) struct Node {
    pub(crate) state: State,
    pub(crate) term: u64,
    pub(crate) leader: Option<u32>,
}

#[derive(Clone, Default)]
pub(crate) struct List {
    pub(crate) members: Vec<Member>,
    pub(crate) at: Option<LogPosition>,
    pub(crate) identity: Option<ClusterIdentity>,
}

pub(crate) struct Conn {
    pub(crate) node: u32,
    pub(crate) is_standby: bool,
    /// Nothing passes any more, and neither end knows.
    pub(crate) is_cut: bool,
    is_greeted: bool,
}

pub(crate) struct Cluster<C: Driven> {
    pub(crate) client: C,
    pub(crate) now: Time,
    pub(crate) nodes: BTreeMap<u32, Node>,
    /// What these nodes announce, in place of all nodes.
    pub(crate) lists: BTreeMap<u32, List>,
    pub(crate) conns: BTreeMap<LinkId, Conn>,
    pub(crate) server: Server,
    pub(crate) told: Vec<C::Event>,
    pub(crate) dials: Vec<(Time, u32)>,
    /// What running nodes were asked.
    pub(crate) asked: Vec<(Time, u32, Request)>,
    pub(crate) ticks: usize,
}

impl<C: Driven> Cluster<C> {
    /// Three nodes, of which the first leads.
    pub(crate) fn new(client: C) -> Cluster<C> {
        let node = || Node { state: State::Up, term: 1, leader: Some(1) };
        Cluster {
            client,
            now: START,
            nodes: (1..=3).map(|id| (id, node())).collect(),
            lists: BTreeMap::new(),
            conns: BTreeMap::new(),
            server: Server::default(),
            told: Vec::new(),
            dials: Vec::new(),
            asked: Vec::new(),
            ticks: 0,
        }
    }

    pub(crate) fn node(&mut self, id: u32) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(crate) fn run(&mut self) {
        while let Some(output) = self.client.poll(self.now) {
            match output {
                Output::Dial { link, endpoint } => self.accept(link, endpoint[4..5].parse().unwrap()),
                Output::Hangup { link } => drop(self.conns.remove(&link)),
                Output::Send { link, bytes } => self.serve(link, &bytes),
                Output::Up { .. } | Output::Down { .. } => {}
                Output::Event(event) => self.told.push(event),
            }
        }
    }

    pub(crate) fn advance(&mut self, ms: u64) {
        let until = self.now + Duration::from_millis(ms);
        self.run();
        while self.client.next_deadline() <= until {
            self.now = self.now.max(self.client.next_deadline());
            self.client.handle(self.now, Input::Tick);
            self.run();
            self.ticks += 1;
            assert!(self.ticks < 10_000, "the client asks for ticks without end");
        }
        self.now = until;
    }

    fn accept(&mut self, link: LinkId, node: u32) {
        self.dials.push((self.now, node));
        if self.nodes.get(&node).is_none_or(|node| node.state == State::Dead) {
            return self.client.handle(self.now, Input::Disconnected { link });
        }
        self.conns.insert(link, Conn { node, is_standby: false, is_cut: false, is_greeted: false });
        self.client.handle(self.now, Input::Connected { link });
    }

    fn serve(&mut self, link: LinkId, bytes: &[u8]) {
        let mut frames = Frames::new(bytes);
        while let Some(frame) = frames.next_frame().unwrap()
            && let Some(conn) = self.conns.get_mut(&link).filter(|conn| !conn.is_cut)
            && self.nodes[&conn.node].state != State::Stopped
        {
            if frame.kind == Kind::ClientHello {
                conn.is_standby = ClientHello::decode_with_errand(&frame).unwrap().1 == Some(Errand::StandBy);
                self.greet(link);
            } else {
                self.answer(link, frame.id, Request::decode(&frame).unwrap());
            }
        }
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        self.nodes.keys().map(|id| Member { node: NodeId(*id), address: endpoint(*id) }).collect()
    }

    fn greet(&mut self, link: LinkId) {
        let (members, conn) = (self.members(), self.conns.get_mut(&link).unwrap());
        let Node { state, term, leader } = self.nodes[&conn.node];
        conn.is_greeted = true;
        let List { members, at: members_at, identity } =
            self.lists.get(&conn.node).cloned().unwrap_or(List { members, ..List::default() });
        let hello = ServerHello {
            term: Term(term),
            members,
            members_at,
            identity,
            ..World::hello(conn.node, leader)
        };
        match state {
            State::Distrusted => self.close(link),
            State::Crowded if conn.is_standby => {
                let full = HelloRefused { reason: RefusedReason::Full, text: "".into() };
                self.write(link, |out| full.encode_until(Some(STAY_AWAY_MS), out));
            }
            _ => self.write(link, |out| hello.encode(out)),
        }
    }

    fn answer(&mut self, link: LinkId, id: RequestId, request: Request) {
        let conn = self.conns.get_mut(&link).unwrap();
        let Node { state, term, leader, .. } = self.nodes[&conn.node];
        conn.is_standby = request == Request::StandBy || conn.is_standby && !request.uses_node();
        self.asked.push((self.now, conn.node, request.clone()));
        let not_leader = Reply::Refused(Refusal::NotLeader { leader: leader.map(NodeId) });
        let reply = match request {
            Request::StandBy | Request::Unreached { .. } => {
                Reply::Leader { term: Term(term), leader: leader.map(NodeId) }
            }
            Request::Status => Reply::Refused(Refusal::Busy { retry_after_ms: 1 }),
            Request::Watch { .. } if state == State::Behind => not_leader,
            Request::Watch { watch, .. } => Reply::Watching {
                watch,
                cluster: ClusterIdentity(1),
                shard: ShardId(0),
                revision: Revision(1),
            },
            _ if leader != Some(conn.node) => not_leader,
            _ if state == State::Syncing => return,
            request => self.server.apply(self.now, request.inner()),
        };
        self.write(link, |out| encode_reply(&reply, id, out));
    }

    fn write(&mut self, link: LinkId, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = Vec::new();
        encode(&mut bytes);
        self.client.handle(self.now, Input::Received { link, bytes: &bytes });
    }

    fn close(&mut self, link: LinkId) {
        if self.conns.remove(&link).is_some_and(|conn| !conn.is_cut) {
            self.client.handle(self.now, Input::Disconnected { link });
        }
    }

    pub(crate) fn links_at(&self, node: u32) -> Vec<LinkId> {
        self.conns.iter().filter(|(_, conn)| conn.node == node).map(|(link, _)| *link).collect()
    }

    pub(crate) fn push(&mut self, node: u32, push: &Push) {
        for link in self.links_at(node) {
            if self.conns[&link].is_greeted && !self.conns[&link].is_cut {
                self.write(link, |out| push.encode(out));
            }
        }
        self.run();
    }

    /// A node closes its connections.
    pub(crate) fn reset(&mut self, node: u32) {
        self.links_at(node).into_iter().for_each(|link| self.close(link));
        self.run();
    }

    pub(crate) fn kill(&mut self, node: u32) {
        self.node(node).state = State::Dead;
        self.reset(node);
    }

    pub(crate) fn cut(&mut self, node: u32) {
        self.conns.values_mut().filter(|conn| conn.node == node).for_each(|conn| conn.is_cut = true);
    }

    /// These nodes have a leader in the next term, and say so in this order.
    pub(crate) fn elect(&mut self, leader: u32, nodes: [u32; 2]) {
        let term = self.nodes.values().map(|node| node.term).max().unwrap() + 1;
        for id in nodes {
            (self.node(id).term, self.node(id).leader) = (term, Some(leader));
        }
        for id in nodes {
            self.push(id, &Push::LeaderChanged { leader: Some(NodeId(leader)), term: Term(term) });
        }
    }

    /// The nodes that have a standby, in order.
    pub(crate) fn standbys(&self) -> Vec<u32> {
        let mut nodes: Vec<u32> =
            self.conns.values().filter(|conn| conn.is_standby).map(|c| c.node).collect();
        nodes.sort_unstable();
        nodes
    }

    /// Begins the records anew.
    pub(crate) fn forget(&mut self) {
        self.run();
        self.told.clear();
        self.dials.clear();
        self.asked.clear();
        self.ticks = 0;
    }

    pub(crate) fn dialed(&self) -> Vec<u32> {
        self.dials.iter().map(|(_, node)| *node).collect()
    }

    /// When a node was asked something of a kind.
    pub(crate) fn times(&self, node: u32, kind: Kind) -> Vec<Time> {
        let fits = |(_, at, request): &&(Time, u32, Request)| *at == node && request.inner().kind() == kind;
        self.asked.iter().filter(fits).map(|(time, ..)| *time).collect()
    }
}
