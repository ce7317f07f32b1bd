//! The one loop that connects, receives and closes. It always goes in this order:
//!
//! 1. [`handle`] lets the owner's leases expire, and then takes an input. Whole frames reach the owner as events.
//! 2. [`poll`] advances each connection that an input or a call has touched: it moves the connection to a node that can
//!    serve, lets the owner send, and tends the side links.
//! 3. [`poll`] then returns dials and hangups, then events, then bytes. So all requests of a turn leave in one write.

use alloc::vec;
use alloc::vec::Vec;
use palisade_types::{NodeId, Refusal, Reply, Signature, Time};
use palisade_wire::{Errand, Push};

use super::connection::{Change, Connection, Left};
use super::link::Arrival;
use super::{Channel, ConnectionId, Demand, Need, Peer, Pending};
use crate::config::Layout;
use crate::io::{ExceededRate, Input, LinkError, LinkId, Output};

/// What a channel tells its owner about one connection.
pub(crate) enum ConnectionEvent<S> {
    /// The node can be asked now.
    Ready(Readiness),
    /// An answer, other than "ask the leader". A grant may come with a signature.
    Reply(Pending<S>, Reply, Option<Signature>),
    Push(Push, Option<Signature>),
    /// These requests will get no answer, and may or may not have taken effect. The oldest is first.
    Unanswered(Vec<S>),
    /// The node has stopped leading, if only to lead again. No session is attached there, and no grant will be pushed.
    Deposed,
    /// The link is gone, and the next node knows nothing of this client.
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    /// This client has just connected, or found the leader by itself.
    Connected,
    /// All clients learn of the new leader at this moment.
    Failover,
}

/// What a channel tells its owner about the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterEvent {
    /// The layout has become known. Nothing has been sent to this cluster yet.
    Known,
    /// A hello has shown that the cluster is still there.
    Confirmed,
    /// The cluster is gone: it was restored from a backup, or another one has taken its addresses. No link is left.
    Replaced,
}

/// The user of a channel: sessions, a proxy's calls, or watches.
pub(crate) trait Owner {
    /// What a request is about.
    type Subject;
    /// What the application is told.
    type Event;

    fn channel(&self) -> &Channel<Self::Subject, Self::Event>;
    fn channel_mut(&mut self) -> &mut Channel<Self::Subject, Self::Event>;
    fn need(&self, id: ConnectionId) -> Need;
    fn demand(&self, id: ConnectionId) -> Demand;
    fn needs_leader(subject: &Self::Subject) -> bool;
    /// Whether the work on this connection would suffer if its link were replaced now.
    fn keeps_link(&self, _id: ConnectionId) -> bool {
        false
    }
    /// The earliest of the owner's timers.
    fn next_timer(&self) -> Time;
    /// Runs the timers that are due. It is called before every [`Input`] and before anything is sent, and must end the leases that have run out. Other
    /// timers may wait for a tick.
    fn run_timers(&mut self, is_tick: bool);
    fn cluster_event(&mut self, event: ClusterEvent);
    /// An error makes the connection leave its node.
    fn event(&mut self, id: ConnectionId, event: ConnectionEvent<Self::Subject>) -> Result<(), LinkError>;
    /// Sends what the connection has room for.
    fn send(&mut self, id: ConnectionId);
}

pub(crate) fn handle(owner: &mut impl Owner, now: Time, input: Input<'_>) {
    owner.channel_mut().now = now;
    owner.run_timers(matches!(input, Input::Tick));
    let link = match input {
        Input::Connected { link } | Input::Disconnected { link } | Input::Received { link, .. } => link,
        Input::Tick => return tick(owner),
    };
    let Some(id) = touch(owner, now, link) else { return };
    let result = match input {
        Input::Received { bytes, .. } => receive(owner, id, link, bytes),
        Input::Connected { .. } => {
            let (demand, channel) = (demand(owner, id), owner.channel_mut());
            let mut token = ::core::mem::take(&mut channel.token);
            let main = channel.get(id).filter(|connection| connection.main_link() == Some(link));
            if id.is_probe() && !channel.probe.may_send_token(main.map(Connection::address)) {
                token.clear();
            }
            if let Some((connection, endpoints)) = channel.with_endpoints(id) {
                connection.connected(now, link, token, demand, endpoints);
            }
            Ok(())
        }
        _ => {
            owner.channel_mut().links.remove(&link);
            if owner.channel_mut().touch(id).disconnected(now, link) {
                Err(LinkError::Closed)
            } else {
                Ok(())
            }
        }
    };
    if let Err(error) = result {
        // A list of members may have come before the error.
        learn(owner, id);
        leave(owner, id, error);
    }
}

pub(crate) fn queued(owner: &mut impl Owner, now: Time, link: LinkId) {
    let Some(id) = touch(owner, now, link) else { return };
    if let Demand { left, waits_in_line: true, .. } = demand(owner, id) {
        owner.channel_mut().touch(id).queued(now, link, left);
    }
}

pub(crate) fn secured(owner: &mut impl Owner, now: Time, link: LinkId) {
    let Some(id) = touch(owner, now, link) else { return };
    let left = demand(owner, id).left;
    owner.channel_mut().touch(id).secured(now, link, left);
}

pub(crate) fn reconnect(owner: &mut impl Owner, now: Time, link: LinkId) {
    let Some(id) = touch(owner, now, link).filter(|id| !id.is_probe()) else { return };
    owner.run_timers(false);
    let is_main = owner.channel_mut().touch(id).main_link() == Some(link);
    if !(is_main && owner.keeps_link(id))
        && let Some(left) = owner.channel_mut().touch(id).redial(now, link)
    {
        link_down(owner, id, left);
    }
}

/// Takes the layout that another channel has learnt, unless that is the cluster in use already.
pub(crate) fn adopt(owner: &mut impl Owner, now: Time, layout: &Layout) {
    let channel = owner.channel_mut();
    channel.now = now;
    if channel.cluster.id().is_some_and(|own| own != layout.cluster) {
        if channel.cluster.config.names_cluster() {
            return;
        }
        reset(owner, None);
    }
    let cluster = &mut owner.channel_mut().cluster;
    if !cluster.is_known() {
        cluster.adopt(layout);
        let home = ConnectionId::first(cluster.home());
        learn(owner, home);
    }
}

pub(crate) fn poll<O: Owner>(owner: &mut O, now: Time) -> Option<Output<O::Event>> {
    owner.channel_mut().now = now;
    advance_all(owner);
    owner.channel_mut().next_output()
}

/// The second step of the loop. An owner may take it early, so that what was asked so far goes first.
pub(crate) fn advance_all(owner: &mut impl Owner) {
    if !owner.channel().touched.is_empty() {
        owner.run_timers(false);
    }
    while let Some(&id) = owner.channel().touched.first() {
        advance(owner, id);
        let channel = owner.channel_mut();
        channel.touched.remove(&id);
        if channel.touched.is_empty() {
            channel.tend_probe();
        }
    }
}

fn advance(owner: &mut impl Owner, id: ConnectionId) -> Option<()> {
    let (now, mut has_sent) = (owner.channel().now, false);
    let need = loop {
        let need = if id.is_probe() { Need { link: true, ..Need::default() } } else { owner.need(id) };
        let Some(step) = owner.channel_mut().slots.get_mut(&id)?.connection.due_step(now, need) else {
            // To send can change what the owner needs.
            if id.is_probe() || ::core::mem::replace(&mut has_sent, true) {
                break need;
            }
            owner.send(id);
            continue;
        };
        let demand = demand(owner, id);
        let (connection, endpoints) = owner.channel_mut().with_endpoints(id)?;
        match connection.step(now, step, (need, demand), endpoints) {
            Some(Change::Left(left)) => link_down(owner, id, left),
            Some(Change::Promoted(peer)) => link_up(owner, id, peer, Readiness::Failover),
            None => continue,
        }
        has_sent = false;
    };
    let channel = owner.channel_mut();
    let slot = channel.slots.get_mut(&id)?;
    slot.connection.tend(now, need, channel.cluster.endpoints(id.shard));
    (slot.deadline, slot.has_work) = (slot.connection.deadline(need), need.link);
    channel.collect(id);
    channel.sending.insert(id);
    Some(())
}

/// The connection of a link that is still in use.
fn touch(owner: &mut impl Owner, now: Time, link: LinkId) -> Option<ConnectionId> {
    let channel = owner.channel_mut();
    let id = *channel.links.get(&link).filter(|id| channel.slots.contains_key(id))?;
    channel.now = now;
    channel.touched.insert(id);
    Some(id)
}

fn demand(owner: &impl Owner, id: ConnectionId) -> Demand {
    if !id.is_probe() {
        return owner.demand(id);
    }
    // Before the first hello, a session in another shard waits for the layout that the probe finds.
    let Channel { cluster, slots, .. } = owner.channel();
    let waiting = slots.iter().filter(|(id, slot)| !cluster.is_known() && slot.has_work && !id.is_probe());
    let keep = waiting.map(|(id, _)| owner.demand(*id).errand).find(|it| matches!(it, Errand::Keep { .. }));
    Demand { errand: keep.unwrap_or(Errand::Visit), ..Demand::ANY_NODE }
}

/// Only a tick finds a node silent, because the I/O driver reads from every socket before it looks at the time.
fn tick(owner: &mut impl Owner) {
    let channel = owner.channel_mut();
    let now = channel.now;
    let due = channel.slots.iter().filter(|(_, slot)| slot.deadline <= now);
    let due: Vec<ConnectionId> = due.map(|(id, _)| *id).collect();
    if channel.probe.deadline.is_some_and(|at| at <= now) {
        channel.tend_probe();
    }
    for id in due {
        let Some(connection) = owner.channel().get(id) else { continue };
        let left = connection.is_late(now).then(|| demand(owner, id).left);
        let is_hurried = !id.is_probe() && now >= connection.relay_due(owner.need(id));
        let channel = owner.channel_mut();
        channel.touched.insert(id);
        let Some((connection, endpoints)) = channel.with_endpoints(id) else { continue };
        if let Some(error) = left.and_then(|left| connection.overdue(now, left)) {
            leave(owner, id, error);
        } else if is_hurried && let Some(left) = connection.take_relay(now, endpoints) {
            link_down(owner, id, left);
        }
    }
}

fn receive<O: Owner>(owner: &mut O, id: ConnectionId, link: LinkId, bytes: &[u8]) -> Result<(), LinkError> {
    let now = owner.channel().now;
    if let Some((connection, endpoints)) = owner.channel_mut().with_endpoints(id) {
        connection.receive(now, link, bytes, endpoints);
    }
    while let Some((connection, endpoints)) = owner.channel_mut().with_endpoints(id)
        && let Some(arrival) = connection.next_arrival(link)?
    {
        match arrival {
            Arrival::Hello(hello) => {
                let peer = connection.greeted(hello, endpoints)?;
                link_up(owner, id, peer, Readiness::Connected);
            }
            Arrival::Leader { term, leader } => {
                if let Some(before) = connection.leader_changed(leader, Some(term), endpoints) {
                    leader_changed(owner, id, before)?;
                }
            }
            Arrival::Push(Push::MembersChanged { members, at }, _) => {
                connection.hear_members(link, members, at, endpoints)
            }
            Arrival::Push(Push::OverRate { what, limit }, _) => {
                owner.channel_mut().exceeded_rate = Some(ExceededRate { what, limit });
            }
            Arrival::Unwanted => {}
            Arrival::Reply(
                request,
                Reply::Refused(Refusal::NotLeader { leader } | Refusal::Interrupted { leader }),
                _,
            ) => redirected(owner, id, request.what, leader)?,
            Arrival::Reply(request, reply, signature) => {
                if !matches!(reply, Reply::Refused(_)) {
                    connection.served(endpoints);
                }
                owner.event(id, ConnectionEvent::Reply(request, reply, signature))?;
            }
            Arrival::Push(push, signature) => owner.event(id, ConnectionEvent::Push(push, signature))?,
        }
    }
    // The first hello may have come on a side link.
    learn(owner, id);
    Ok(())
}

/// The node has refused a request because it does not lead. A leader that was deposed will name the next, so the connection
/// stays. Any other node that refuses is of no use at present.
fn redirected<O: Owner>(
    owner: &mut O,
    id: ConnectionId,
    subject: O::Subject,
    leader: Option<NodeId>,
) -> Result<(), LinkError> {
    let has_led = |peer: Peer| peer.leads() && leader != Some(peer.node);
    let was_deposed = O::needs_leader(&subject) && owner.channel().peer(id).is_some_and(has_led);
    owner.event(id, ConnectionEvent::Unanswered(vec![subject]))?;
    let deposed = owner.channel_mut().with_endpoints(id).filter(|_| was_deposed);
    match deposed.and_then(|(connection, endpoints)| connection.leader_changed(leader, None, endpoints)) {
        Some(before) => leader_changed(owner, id, before),
        None => Err(LinkError::NotLeader { leader }),
    }
}

/// The node has said who leads. Whether to stay with a follower is decided when the connection is advanced.
fn leader_changed<O: Owner>(owner: &mut O, id: ConnectionId, before: Peer) -> Result<(), LinkError> {
    if before.leads() {
        // The answers that are under way no longer count.
        let unanswered = owner.channel_mut().touch(id).disown(O::needs_leader);
        owner.event(id, ConnectionEvent::Unanswered(unanswered))?;
        owner.event(id, ConnectionEvent::Deposed)?;
    }
    match owner.channel().peer(id) {
        Some(peer) if peer.leads() => owner.event(id, ConnectionEvent::Ready(Readiness::Failover)),
        _ => Ok(()),
    }
}

fn learn(owner: &mut impl Owner, id: ConnectionId) {
    if owner.channel_mut().cluster.learn(id.shard) {
        owner.cluster_event(ClusterEvent::Known);
    }
}

fn link_up(owner: &mut impl Owner, id: ConnectionId, Peer { node, leader, .. }: Peer, readiness: Readiness) {
    let channel = owner.channel_mut();
    let Some((connection, endpoints)) = channel.with_endpoints(id) else { return };
    let up = Output::Up { shard: id.shard, endpoint: connection.address().into(), node, leader };
    channel.cluster.identity = endpoints.identity;
    channel.events.push_back(up);
    if id.is_probe() {
        channel.probe.succeeded(channel.now);
        channel.close(id);
        channel.tend_probe();
    }
    learn(owner, id);
    owner.cluster_event(ClusterEvent::Confirmed);
    if owner.channel().get(id).is_some() {
        // Only a reply or a push can be an error.
        let _ = owner.event(id, ConnectionEvent::Ready(readiness));
    }
}

/// Gives the link of a connection up. The connection plans the next.
fn leave(owner: &mut impl Owner, id: ConnectionId, error: LinkError) {
    let (now, demand) = (owner.channel().now, demand(owner, id));
    let Some((connection, endpoints)) = owner.channel_mut().with_endpoints(id) else { return };
    if let Some(left) = connection.close(now, error, demand, endpoints) {
        link_down(owner, id, left);
    }
}

fn link_down<O: Owner>(owner: &mut O, id: ConnectionId, left: Left<O::Subject>) {
    let (Left { endpoint, error, unanswered }, channel) = (left, owner.channel_mut());
    let endpoints = channel.cluster.endpoints(id.shard);
    let (is_replaced, addresses) = (error.is_other_cluster() && endpoints.is_replaced(), endpoints.count());
    if matches!(error, LinkError::Refused { .. } | LinkError::OtherShard { .. }) && !error.is_other_cluster()
    {
        endpoints.refusing.insert(endpoint.clone());
    } else {
        endpoints.refusing.remove(&endpoint);
    }
    if !id.is_probe() {
        channel.events.push_back(Output::Down { shard: id.shard, endpoint, error });
        forget_link(owner, id, unanswered);
    } else if channel.probe.failed(channel.now, endpoint, &error, addresses) && !is_replaced {
        channel.close(id);
        channel.tend_probe();
    }
    if is_replaced {
        reset(owner, Some(id).filter(|id| !id.is_probe()));
    }
}

fn forget_link<O: Owner>(owner: &mut O, id: ConnectionId, unanswered: Vec<O::Subject>) {
    let _ = owner.event(id, ConnectionEvent::Unanswered(unanswered));
    let _ = owner.event(id, ConnectionEvent::Down);
}

/// The cluster is gone. One node of another cluster proves nothing, but no quorum is left where most members' addresses
/// answer for another. The connection that has found this keeps its pause, in case no other cluster may be used.
fn reset(owner: &mut impl Owner, finder: Option<ConnectionId>) {
    let all: Vec<ConnectionId> = owner.channel().slots.keys().copied().collect();
    owner.channel_mut().probe = Default::default();
    for id in all.into_iter().filter(|id| Some(*id) != finder) {
        let channel = owner.channel_mut();
        let unanswered = channel.touch(id).disown(|_| true);
        channel.close(id);
        if !id.is_probe() {
            channel.touch(id);
            forget_link(owner, id, unanswered);
        }
    }
    if let Some(id) = finder {
        owner.channel_mut().touch(id).hang_up();
    }
    owner.channel_mut().cluster.forget();
    owner.cluster_event(ClusterEvent::Replaced);
}
