//! A connection to a leader, or to any node. It belongs to a channel, and stays in one shard.
//!
//! Its owner's requests travel on one [`Link`], the *main link*. `search` finds the next when that ends. `sides` keeps
//! links to other nodes, which only hear who leads until one of them becomes the main link. `relay` takes the main link
//! through a follower to a leader that is not reached.

mod relay;
mod search;
mod sides;

use ::core::time::Duration;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{Mutant, Mutants, NodeId, RequestId, Rng, Term, Time};
use palisade_wire::{Errand, LogPosition, Member, Request, ServerHello};

use crate::channel::endpoints::Endpoints;
use crate::channel::link::{Arrival, Link, Peer, Stage};
use crate::config::{CoreConfig, SideLinks};
use crate::io::{LinkError, LinkId, LinkRole};
use crate::members::{MemberList, Sender};
use crate::timeouts::{Wait, timeout};
use search::{Reason, Search};
use sides::Sides;

/// What the owner of a connection needs at present. It is asked in every turn, so it must be quick to tell.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Need {
    /// It has work for a node.
    pub(crate) link: bool,
    /// Some of that needs the leader.
    pub(crate) leader: bool,
    /// The follower connected is to answer something first.
    pub(crate) is_pinned: bool,
    /// The most standbys that it has a use for.
    pub(crate) standbys: usize,
    /// It cannot wait for the silence timeout, and takes a relay as soon as the leader misses a ping.
    pub(crate) is_hurried: bool,
}

impl Need {
    fn leaves_follower(self) -> bool {
        self.leader && !self.is_pinned
    }
}

/// How pressing a [`Need`] is. It is asked only when the main link changes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    /// What is left of its shortest lease.
    pub(crate) left: Duration,
    /// Some of its work needs the leader.
    pub(crate) leader: bool,
    /// Some of its work any node can do.
    pub(crate) any_node: bool,
    /// Somebody waits for an answer.
    pub(crate) is_awaited: bool,
    /// It stays with a node that has queued its handshake. Otherwise it also tries others.
    pub(crate) waits_in_line: bool,
    /// What a node is told that the owner comes for.
    pub(crate) errand: Errand,
}

impl Demand {
    /// The demand of an owner that has no lease to lose, and that any node can serve.
    pub(crate) const ANY_NODE: Demand = Demand {
        left: Duration::MAX,
        leader: false,
        any_node: true,
        is_awaited: true,
        waits_in_line: false,
        errand: Errand::Visit,
    };
}

/// What the I/O driver is to do with a link.
#[derive(Debug)]
pub(crate) enum Command {
    Dial(LinkId, String),
    Hangup(LinkId),
}

/// A link is no longer the main link.
pub(crate) struct Left<T> {
    pub(crate) endpoint: String,
    pub(crate) error: LinkError,
    /// The oldest first.
    pub(crate) unanswered: Vec<T>,
}

/// What a step has done to the main link.
pub(crate) enum Change<T> {
    Left(Left<T>),
    /// A side link has taken its place, whose node has greeted before.
    Promoted(Peer),
}

/// `T` is the subject of a request: what it is about, in the owner's terms.
#[derive(Debug)]
pub(crate) struct Connection<T> {
    config: CoreConfig,
    rng: Rng,
    pub(super) mutants: Mutants,
    link: Option<Link<T>>,
    /// Where the main link leads, or else the next one will.
    address: String,
    search: Search,
    sides: Sides<T>,
    /// The newest term whose leader a node has named.
    term: Term,
    requests: u64,
    commands: VecDeque<Command>,
}

impl<T> Connection<T> {
    /// It begins at a random one of the configured addresses, of which there must be one.
    pub(super) fn new(
        config: CoreConfig,
        allowed: Option<SideLinks>,
        mut rng: Rng,
        now: Time,
    ) -> Connection<T> {
        let address = config.endpoints[rng.below(config.endpoints.len() as u64) as usize].clone();
        Connection {
            config,
            rng,
            mutants: Mutants::NONE,
            link: None,
            address,
            search: Search::new(now),
            sides: Sides::new(allowed),
            term: Term(0),
            requests: 0,
            commands: VecDeque::new(),
        }
    }

    pub(super) fn allow_side_links(&mut self, allowed: SideLinks) {
        self.sides.allowed = Some(allowed);
    }

    /// The first link goes to this address.
    pub(super) fn begin_at(&mut self, address: String) {
        self.address = address;
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The node of the main link, once it has greeted.
    pub(crate) fn peer(&self) -> Option<Peer> {
        self.link.as_ref()?.peer()
    }

    pub(super) fn main_link(&self) -> Option<LinkId> {
        self.link.as_ref().map(|link| link.id)
    }

    pub(super) fn role(&self, id: LinkId) -> Option<LinkRole> {
        if self.main_link() == Some(id) { Some(LinkRole::Main) } else { self.sides.role(id) }
    }

    fn main(&mut self, id: LinkId) -> Option<&mut Link<T>> {
        self.link.as_mut().filter(|link| link.id == id)
    }

    /// When something is due. Without a main link that depends on whether the owner needs one.
    pub(super) fn deadline(&self, need: Need) -> Time {
        let dial_at = if need.link { self.search.dial_at } else { Time::FAR };
        let leave_at = if need.leaves_follower() { self.search.leave_at } else { Time::FAR };
        let main = |link: &Link<T>| link.deadline(&self.config).min(leave_at);
        self.link.as_ref().map_or(dial_at, main).min(self.sides.due).min(self.relay_due(need))
    }

    /// Whether a node has answered, or shows that it is at work on the handshake.
    pub(super) fn has_contact(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.peer().is_some() || link.is_in_line)
    }

    /// Whether the main link's time is up. Then ask [`Connection::overdue`].
    pub(super) fn is_late(&self, now: Time) -> bool {
        self.link.as_ref().is_some_and(|link| now >= link.deadline(&self.config))
    }

    pub(super) fn overdue(&mut self, now: Time, left: Duration) -> Option<LinkError> {
        self.link.as_mut()?.overdue(now, &self.config, left)
    }

    fn wait_for_answer(&self, endpoints: &Endpoints) -> Wait {
        let failures = endpoints.get(&self.address).map_or(0, |endpoint| endpoint.failures);
        Wait::Answer { failures, is_named: self.search.reason == Reason::Named }
    }

    /// A socket is connected: says hello, and on the main link what for.
    pub(super) fn connected(
        &mut self,
        now: Time,
        id: LinkId,
        token: Vec<u8>,
        Demand { left, errand, .. }: Demand,
        endpoints: &Endpoints,
    ) {
        let due = now + timeout(self.wait_for_answer(endpoints), &self.config, left);
        if let Some(link) = self.main(id).filter(|link| matches!(link.stage, Stage::Dialing)) {
            link.due = due;
            link.say_hello(now, endpoints.cluster, token, errand);
        } else if let Some(link) = self.sides.link(id).filter(|link| matches!(link.stage, Stage::Dialing)) {
            let errand = if link.stands_by { Errand::StandBy } else { Errand::Visit };
            link.say_hello(now, endpoints.cluster, token, errand);
        }
    }

    /// A link has broken. Returns whether it is the main link, which the owner then closes.
    pub(super) fn disconnected(&mut self, now: Time, id: LinkId) -> bool {
        self.close_side(now, id, &LinkError::Closed);
        self.main_link() == Some(id)
    }

    /// The node has done its part of a TLS handshake.
    pub(super) fn secured(&mut self, now: Time, id: LinkId, left: Duration) {
        self.prolong(now, id, timeout(Wait::Secured, &self.config, left), left);
    }

    /// The node has given a sign of life from its queue of handshakes. A lease needs the leader, and when all clients have
    /// lost it at once, to leave only lengthens the queue. An owner without a lease may be served elsewhere.
    pub(super) fn queued(&mut self, now: Time, id: LinkId, left: Duration) {
        if left == Duration::MAX {
            self.prolong(now, id, Duration::ZERO, left);
        } else if let Some(waited) = self.main(id).map(|link| now.since(link.heard)) {
            self.prolong(now, id, timeout(Wait::Queued { waited }, &self.config, left), left);
        }
    }

    /// The node lives and is at work on this link, so that no scout is needed until a third of what is left of the
    /// lease has gone. Earlier scouts would multiply the handshakes of a crowd.
    fn prolong(&mut self, now: Time, id: LinkId, time: Duration, left: Duration) {
        let link = self.link.as_mut().filter(|link| link.id == id).or_else(|| self.sides.link(id));
        if let Some(link) = link.filter(|link| link.peer().is_none()) {
            (link.due, link.is_in_line) = (link.due.max(now + time), true);
            if left < Duration::MAX {
                link.costly_at = link.costly_at.min(now + left / 3);
            }
        }
    }

    /// Takes bytes. Those of the main link come out of [`Connection::next_arrival`].
    pub(super) fn receive(&mut self, now: Time, id: LinkId, bytes: &[u8], endpoints: &mut Endpoints) {
        match self.main(id) {
            Some(link) => link.receive(now, bytes),
            None => self.receive_aside(now, id, bytes, endpoints),
        }
    }

    /// What has arrived on this link next, while it is the main link.
    pub(super) fn next_arrival(&mut self, id: LinkId) -> Result<Option<Arrival<T>>, LinkError> {
        self.main(id).map_or(Ok(None), Link::next_arrival)
    }

    /// Takes the hello of the main link's node, if that is of this cluster.
    pub(super) fn greeted(
        &mut self,
        hello: ServerHello,
        endpoints: &mut Endpoints,
    ) -> Result<Peer, LinkError> {
        let link = self.link.as_mut().ok_or(LinkError::Closed)?;
        let peer = link.greeted(&hello, (endpoints.cluster, &self.config))?;
        endpoints.record_hello(&self.address, &hello);
        let id = link.id;
        self.hear_members(id, hello.members, hello.members_at, endpoints);
        self.note_leader(peer.leader, false, endpoints);
        self.joined(peer);
        self.say_if_relayed();
        Ok(peer)
    }

    /// The node of a link has listed the members, in its hello or in a push.
    pub(super) fn hear_members(
        &mut self,
        id: LinkId,
        members: Vec<Member>,
        at: Option<LogPosition>,
        endpoints: &mut Endpoints,
    ) {
        let Some(link) = self.link.iter_mut().chain(self.sides.links()).find(|link| link.id == id) else {
            return;
        };
        let sender = match link.peer() {
            Some(peer) if peer.leads() => Sender::Leader(peer.term),
            Some(Peer { leader: Some(_), .. }) => Sender::Informed,
            _ => Sender::Leaderless,
        };
        if self.mutants.has(Mutant::OlderMembersTaken) {
            endpoints.list = MemberList::default();
        }
        let list = MemberList::new(endpoints.cluster, link.identity, members, at);
        endpoints.has_news |= endpoints.merge(list, sender);
        self.sides.look_again();
    }

    /// Whether the node has greeted, and takes another request.
    pub(crate) fn has_room(&self) -> bool {
        self.link.as_ref().is_some_and(Link::has_room)
    }

    pub(crate) fn send(&mut self, now: Time, what: T, request: &Request) -> RequestId {
        let id = next_request(&mut self.requests);
        let link = self.link.as_mut().expect("requests are sent only after a hello");
        link.send(now, id, Some(what), request);
        id
    }

    /// The answer to a request on its way gets another subject.
    pub(crate) fn reassign(&mut self, id: RequestId, what: T) {
        if let Some(link) = &mut self.link {
            link.reassign(id, what);
        }
    }

    /// Whether the main link is at a leader that has answered on it. A leader that falls silent loses the link.
    pub(crate) fn has_live_leader(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.has_answered && link.peer().is_some_and(Peer::leads))
    }

    /// The requests whose answers the owner no longer wants are taken from the main link, the oldest first.
    pub(crate) fn disown(&mut self, is_unwanted: impl Fn(&T) -> bool) -> Vec<T> {
        self.link.as_mut().map_or_else(Vec::new, |link| link.disown(is_unwanted))
    }

    /// The main link is given up at this time, unless another is set before.
    pub(crate) fn set_due(&mut self, due: Time) {
        if let Some(link) = &mut self.link {
            link.due = due;
        }
    }

    /// Closes all links.
    pub(super) fn hang_up(&mut self) {
        self.commands.extend(self.link.take().map(|link| Command::Hangup(link.id)));
        self.keep_sides(0);
    }

    /// The next link to be dialed or closed.
    pub(super) fn take_command(&mut self) -> Option<Command> {
        self.commands.pop_front()
    }

    /// The frames that are to be sent on a link.
    pub(super) fn take_output(&mut self) -> Option<(LinkId, Vec<u8>)> {
        let link = self.link.iter_mut().chain(self.sides.links()).find(|link| !link.output.is_empty())?;
        Some((link.id, link.take_output()))
    }

    /// The node of the main link says who leads, in a term or without one. Returns how it stood before, unless this is
    /// no news.
    pub(super) fn leader_changed(
        &mut self,
        leader: Option<NodeId>,
        term: Option<Term>,
        endpoints: &mut Endpoints,
    ) -> Option<Peer> {
        let link = self.link.as_mut()?;
        let before = link.peer()?;
        let peer = link.hear(leader, term)?;
        self.search.leader_changed(before);
        self.note_leader(leader, true, endpoints);
        if term.is_some() && self.sides.is_any_up() {
            self.note_news(peer, endpoints);
        }
        self.note_term(peer);
        Some(before)
    }

    fn note_term(&mut self, peer: Peer) {
        if peer.leader.is_some() {
            self.term = self.term.max(peer.term);
        }
    }
}

fn next_request(requests: &mut u64) -> RequestId {
    *requests += 1;
    RequestId(*requests)
}
