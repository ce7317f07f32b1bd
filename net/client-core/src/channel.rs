//! The connection layer: all that lies between a request and its socket.
//!
//! A [`Channel`] has the addresses and the layout of one cluster (`cluster`), and any number of connections to its shards
//! (`connection`). Its [`Owner`] names a connection, says what it needs of it, sends requests, and is told the answers. The
//! owner never sees a link. `drive` has the one loop that connects, receives and closes. `probe` looks for another shard when
//! those in use do not answer.

mod cluster;
mod connection;
pub(crate) mod drive;
mod driven;
mod endpoints;
mod link;
mod probe;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use palisade_types::{Mutants, NodeId, RequestId, Rng, ShardId, Time};
use palisade_wire::Request;

use crate::config::{CoreConfig, NoEndpoints, SideLinks};
use crate::io::{ExceededRate, LinkId, LinkRole, Output, Relay};
pub(crate) use cluster::{Cluster, Scope};
use connection::{Command, Connection};
pub(crate) use connection::{Demand, Need};
pub(crate) use drive::{ClusterEvent, ConnectionEvent, Owner, Readiness};
pub(crate) use driven::driven;
use endpoints::Endpoints;
pub(crate) use link::{Peer, Pending};
use probe::Probe;

/// The owner's name for a connection. The connection is made when the name is first used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnectionId {
    pub(crate) shard: ShardId,
    pub(crate) number: u64,
}

impl ConnectionId {
    pub(crate) fn first(shard: ShardId) -> ConnectionId {
        ConnectionId { shard, number: 0 }
    }

    /// The channel's own connection, of which the owner knows nothing.
    fn probe(shard: ShardId) -> ConnectionId {
        ConnectionId { shard, number: u64::MAX }
    }

    fn is_probe(self) -> bool {
        self == ConnectionId::probe(self.shard)
    }
}

/// A connection, and how it stood when it was last advanced.
#[derive(Debug)]
struct Slot<S> {
    connection: Connection<S>,
    deadline: Time,
    has_work: bool,
}

/// `S` is the subject of a request, and `E` an event for the application.
#[derive(Debug)]
pub(crate) struct Channel<S, E> {
    pub(crate) cluster: Cluster,
    /// The time of the last input or call.
    pub(crate) now: Time,
    pub(crate) rng: Rng,
    pub(crate) mutants: Mutants,
    side_links: Option<SideLinks>,
    /// The token for the next hello.
    pub(crate) token: Vec<u8>,
    /// See [`crate::Driven::take_exceeded_rate`].
    pub(crate) exceeded_rate: Option<ExceededRate>,
    slots: BTreeMap<ConnectionId, Box<Slot<S>>>,
    links: BTreeMap<LinkId, ConnectionId>,
    probe: Probe,
    /// The connections that the next poll advances.
    touched: BTreeSet<ConnectionId>,
    /// The connections that may have bytes to send.
    sending: BTreeSet<ConnectionId>,
    commands: VecDeque<Command>,
    events: VecDeque<Output<E>>,
}

impl<S, E> Channel<S, E> {
    /// The seed is for jitter, and for which node is asked first.
    pub(crate) fn new(config: CoreConfig, scope: Scope, seed: u64, now: Time) -> Result<Self, NoEndpoints> {
        Ok(Channel {
            cluster: Cluster::new(config, scope)?,
            now,
            rng: Rng::new(seed),
            mutants: Mutants::NONE,
            side_links: None,
            token: Vec::new(),
            exceeded_rate: None,
            slots: BTreeMap::new(),
            links: BTreeMap::new(),
            probe: Probe::default(),
            touched: BTreeSet::new(),
            sending: BTreeSet::new(),
            commands: VecDeque::new(),
            events: VecDeque::new(),
        })
    }

    pub(crate) fn allow_side_links(&mut self, allowed: SideLinks) {
        self.side_links = Some(allowed);
        self.slots.values_mut().for_each(|slot| slot.connection.allow_side_links(allowed));
    }

    /// Queues an event for the application.
    pub(crate) fn emit(&mut self, event: E) {
        self.events.push_back(Output::Event(event));
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection<S>> {
        self.slots.get(&id).map(|slot| &slot.connection)
    }

    /// The node of a connection, once it has answered the hello.
    pub(crate) fn peer(&self, id: ConnectionId) -> Option<Peer> {
        self.get(id)?.peer()
    }

    /// The owner's connections that have a node, each with its address.
    pub(crate) fn peers(&self) -> impl Iterator<Item = (ShardId, &str, Peer)> {
        let own = self.slots.iter().filter(|(id, _)| !id.is_probe());
        own.filter_map(|(id, slot)| Some((id.shard, slot.connection.address(), slot.connection.peer()?)))
    }

    /// The node of a connection, if it takes another request.
    pub(crate) fn peer_with_room(&self, id: ConnectionId) -> Option<Peer> {
        self.get(id).filter(|connection| connection.has_room())?.peer()
    }

    /// Whether a connection is at a leader that answers, however slowly.
    pub(crate) fn has_live_leader(&self, id: ConnectionId) -> bool {
        self.get(id).is_some_and(Connection::has_live_leader)
    }

    /// A connection whose work is changing. The next poll asks the owner what it needs, and lets it send.
    pub(crate) fn touch(&mut self, id: ConnectionId) -> &mut Connection<S> {
        self.touched.insert(id);
        let Channel { slots, cluster, side_links, rng, now, .. } = self;
        let new = || {
            let connection = Connection::new(cluster.config_of(id.shard), *side_links, rng.fork(), *now);
            Box::new(Slot { connection, deadline: Time::FAR, has_work: false })
        };
        &mut slots.entry(id).or_insert_with(new).connection
    }

    /// Makes a connection that tries this node first.
    pub(crate) fn open_at(&mut self, id: ConnectionId, node: NodeId) {
        let endpoints = self.cluster.endpoints(id.shard);
        let route = endpoints.route(node).filter(|route| !endpoints.is_unproven(route));
        if let Some(address) = route.map(|route| route.address.clone()) {
            self.touch(id).begin_at(address);
        }
    }

    /// Sends a request on a connection that has a node.
    pub(crate) fn send(&mut self, id: ConnectionId, subject: S, request: &Request) -> RequestId {
        let now = self.now;
        self.touch(id).send(now, subject, request)
    }

    /// Closes a connection and forgets it. No event follows.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        if let Some(slot) = self.slots.get_mut(&id) {
            slot.connection.hang_up();
        }
        self.collect(id);
        self.slots.remove(&id);
        self.touched.remove(&id);
    }

    pub(crate) fn role(&self, link: LinkId) -> Option<LinkRole> {
        let id = *self.links.get(&link)?;
        self.get(id)?.role(link).map(|role| if id.is_probe() { LinkRole::Scout } else { role })
    }

    pub(crate) fn relay(&self, link: LinkId) -> Option<&Relay> {
        self.get(*self.links.get(&link)?)?.relay(link)
    }

    pub(crate) fn deadline(&self) -> Time {
        let first = if self.touched.is_empty() { self.probe.deadline.unwrap_or(Time::FAR) } else { self.now };
        self.slots.values().map(|slot| slot.deadline).fold(first, Time::min)
    }

    fn with_endpoints(&mut self, id: ConnectionId) -> Option<(&mut Connection<S>, &mut Endpoints)> {
        let connection = &mut self.slots.get_mut(&id)?.connection;
        connection.mutants = self.mutants;
        Some((connection, self.cluster.endpoints(id.shard)))
    }

    /// Takes the dials and hangups of a connection.
    fn collect(&mut self, id: ConnectionId) {
        while let Some(command) = self.slots.get_mut(&id).and_then(|slot| slot.connection.take_command()) {
            match command {
                Command::Dial(link, _) => self.links.insert(link, id),
                Command::Hangup(link) => self.links.remove(&link),
            };
            self.commands.push_back(command);
        }
    }

    fn next_output(&mut self) -> Option<Output<E>> {
        let command = self.commands.pop_front().map(|command| match command {
            Command::Dial(link, endpoint) => Output::Dial { link, endpoint },
            Command::Hangup(link) => Output::Hangup { link },
        });
        command.or_else(|| self.events.pop_front()).or_else(|| self.next_bytes())
    }

    fn next_bytes(&mut self) -> Option<Output<E>> {
        loop {
            let slot = self.slots.get_mut(self.sending.first()?);
            if let Some((link, bytes)) = slot.and_then(|slot| slot.connection.take_output()) {
                return Some(Output::Send { link, bytes });
            }
            self.sending.pop_first();
        }
    }

    /// Opens or closes the probe, after the owner's connections have been advanced.
    fn tend_probe(&mut self) {
        let at_work = || self.slots.iter().filter(|(id, slot)| slot.has_work && !id.is_probe());
        let has_contact =
            at_work().any(|(id, slot)| slot.connection.has_contact() || self.cluster.is_refusing(id.shard));
        if has_contact {
            return self
                .probe
                .stand_down()
                .into_iter()
                .for_each(|shard| self.close(ConnectionId::probe(shard)));
        }
        let in_use: BTreeSet<ShardId> = at_work().map(|(id, _)| id.shard).collect();
        // A probe that is open finishes its turn even without work, because that can take longer than a proxy's call.
        if in_use.is_empty() {
            self.probe.deadline = None;
        } else if let Some(shard) =
            self.probe.begin(self.now, &self.cluster, &in_use, self.side_links.is_some())
        {
            self.touch(ConnectionId::probe(shard));
        }
    }
}
