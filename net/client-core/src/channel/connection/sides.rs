//! Links beside the main link, one to a node at most. They carry no work, and hear who leads.
//!
//! A *standby* is dialed in a quiet time, so that a failover needs no handshake. A *scout* is dialed in need, when the
//! main link owes an answer and there is no standby, or when a lease runs down in a queue of handshakes. It becomes a
//! standby when its node has greeted. So does a main link that is left for the leader.

use ::core::time::Duration;
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{NodeId, Time};
use palisade_wire::{Push, RefusedReason, Request};

use super::{Command, Connection, Need, Reason, next_request};
use crate::channel::endpoints::{Endpoints, Health};
use crate::channel::link::{Arrival, Link, Peer};
use crate::config::SideLinks;
use crate::io::{LinkError, LinkId, LinkRole};
use crate::timeouts::{doubled, jittered};

/// A node that owes a hello or an answer for so long may have stopped. A client that is queued for so long will stay.
const SLOW: Duration = Duration::from_millis(200);
/// The same for a leader that owes only the upkeep of sessions, to a client with a standby. A crowd makes a leader slow,
/// and questions from each of them would make it slower.
const SLOW_UPKEEP: Duration = Duration::from_secs(1);
/// This and the next three are the least times; jitter makes them up to twice as long. From a leader's first service to
/// the first standbys.
const RIPE: Duration = Duration::from_secs(1);
/// The same for who has a standby left: the rush of the failover is over by then.
const RIPE_AGAIN: Duration = Duration::from_secs(4);
/// Before an address is dialed again whose side link has ended. It doubles three times.
const REST: Duration = Duration::from_secs(3);
/// Between two questions on an idle standby. They find a dead link, and keep a NAT or a balancer from forgetting a live one.
const PING: Duration = Duration::from_secs(25);
/// Nodes let standbys in last, and nobody waits for one: it has so long to be greeted.
const GREETING: Duration = Duration::from_secs(20);
/// For how long side links are kept that are no longer needed.
const LINGER: Duration = Duration::from_secs(10);
/// How often a follower is told that its leader is not reached.
const REPORT: Duration = Duration::from_secs(1);
/// Scouts disregard earlier failures at most so often.
const SCOUT_AFRESH: Duration = Duration::from_secs(1);
/// The most scouts of who knows no members yet.
const SCOUTS_MAX: usize = 4;

#[derive(Debug)]
struct Side<T> {
    address: String,
    link: Link<T>,
    ping_at: Time,
}

/// An address whose side link has ended.
#[derive(Debug)]
struct Rest {
    address: String,
    until: Time,
    /// Until when the node itself has asked to be left alone.
    asked_until: Time,
    failures: u32,
}

#[derive(Debug)]
pub(super) struct Sides<T> {
    /// `None`: the I/O driver takes one link at a time.
    pub(super) allowed: Option<SideLinks>,
    all: Vec<Side<T>>,
    rests: Vec<Rest>,
    /// From when standbys are dialed. `FAR` unless they are wanted and the main link is at a leader.
    ripe_at: Time,
    /// No address is worth dialing before.
    look_at: Time,
    /// A delay of the main link that begins from then on is new trouble.
    afresh_at: Time,
    /// When those are closed that are not needed. `FAR` while all are.
    drop_at: Time,
    /// When [`Connection::tend`] has something to do.
    pub(super) due: Time,
}

impl<T> Sides<T> {
    pub(super) fn new(allowed: Option<SideLinks>) -> Sides<T> {
        let (all, rests, never) = (Vec::new(), Vec::new(), Time::FAR);
        Sides {
            allowed,
            all,
            rests,
            ripe_at: never,
            look_at: Time::ZERO,
            afresh_at: Time::ZERO,
            drop_at: never,
            due: never,
        }
    }

    pub(super) fn links(&mut self) -> impl Iterator<Item = &mut Link<T>> {
        self.all.iter_mut().map(|side| &mut side.link)
    }

    pub(super) fn link(&mut self, id: LinkId) -> Option<&mut Link<T>> {
        self.links().find(|link| link.id == id)
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = Peer> {
        self.all.iter().filter_map(|side| side.link.peer())
    }

    pub(super) fn is_any_up(&self) -> bool {
        self.peers().next().is_some()
    }

    fn position(&self, node: NodeId) -> Option<usize> {
        self.all.iter().position(|side| side.link.peer().is_some_and(|peer| peer.node == node))
    }

    pub(super) fn address_of(&self, node: NodeId) -> Option<&str> {
        self.position(node).map(|at| self.all[at].address.as_str())
    }

    pub(super) fn role(&self, id: LinkId) -> Option<LinkRole> {
        let link = &self.all.iter().find(|side| side.link.id == id)?.link;
        Some(match link.peer() {
            Some(_) => LinkRole::Standby,
            None if link.stands_by => LinkRole::FutureStandby,
            None => LinkRole::Scout,
        })
    }

    /// Standbys wait for the next quiet time.
    pub(super) fn main_left(&mut self) {
        (self.ripe_at, self.look_at) = (Time::FAR, Time::ZERO);
    }

    /// Other addresses may be worth dialing now.
    pub(super) fn look_again(&mut self) {
        self.look_at = Time::ZERO;
    }

    fn wanted(&self, need: Need) -> usize {
        if self.allowed.is_some_and(|allowed| allowed.standbys) { need.standbys } else { 0 }
    }

    fn remove(&mut self, id: LinkId) -> Option<Side<T>> {
        let at = self.all.iter().position(|side| side.link.id == id)?;
        self.look_at = Time::ZERO;
        Some(self.all.remove(at))
    }
}

/// Whether a new attempt is likely to be quicker than this one, whose packets may have been lost.
fn is_unanswered<T>(link: &Link<T>, now: Time) -> bool {
    link.peer().is_none() && !link.is_in_line && now >= link.heard + SLOW
}

impl<T> Connection<T> {
    /// Dials, closes and questions side links, and tells followers of a leader that is not reached.
    pub(crate) fn tend(&mut self, now: Time, need: Need, endpoints: &mut Endpoints) {
        let Some(SideLinks { client, .. }) = self.sides.allowed else { return };
        while let Some((id, error)) = self.useless_side(now, endpoints) {
            self.close_side(now, id, &error);
        }
        let (main, wanted) = (self.peer(), self.sides.wanted(need));
        let slow_at = self.slow_at(need);
        if now >= slow_at {
            self.check_sides(now);
        }
        let is_served = now < slow_at && main.is_some_and(|main| main.leads() || !need.leader);
        self.drop_unneeded(now, if is_served || !need.link { wanted } else { usize::MAX });

        let sides = &mut self.sides;
        if wanted == 0 || !main.is_some_and(Peer::leads) {
            sides.ripe_at = Time::FAR;
        } else if sides.ripe_at == Time::FAR {
            let least = if sides.is_any_up() { RIPE_AGAIN } else { RIPE };
            (sides.ripe_at, sides.look_at) = (now + jittered(least, &mut self.rng), Time::ZERO);
        }
        // A standby tells only of a new leader, and who waits in line may have to get back to the old one.
        let is_in_line = main.is_none() && self.link.as_ref().is_some_and(|link| link.is_in_line);
        let scout_at = if sides.is_any_up() && !is_in_line { Time::FAR } else { slow_at };
        if main.is_some() && (sides.afresh_at..=now).contains(&scout_at) {
            self.scout_afresh(now);
        }
        if now >= scout_at.min(self.sides.ripe_at).max(self.sides.look_at) {
            let is_standby = now < scout_at;
            self.dial_sides(now, if is_standby { wanted } else { usize::MAX }, is_standby, endpoints);
        }

        let ping_at = self.ping_sides(now).min(self.ping_leader(now));
        let report_at = if need.leader { self.report_unreached(now, client, endpoints) } else { Time::FAR };
        let sides = &mut self.sides;
        let dial_at = scout_at.min(sides.ripe_at).max(sides.look_at);
        let own =
            [dial_at, sides.drop_at, ping_at, report_at, if now < slow_at { slow_at } else { Time::FAR }];
        let links = sides.all.iter().map(|side| side.link.deadline(&self.config));
        sides.due = links.chain(own).min().unwrap_or(Time::FAR);
    }

    /// New trouble calls for news from any node. A node that was down or cut off a moment ago may lead by now, so neither
    /// its rest nor an unanswered attempt at a standby keeps a scout from it.
    fn scout_afresh(&mut self, now: Time) {
        let sides = &mut self.sides;
        let stale = sides.all.extract_if(.., |side| side.link.stands_by && is_unanswered(&side.link, now));
        self.commands.extend(stale.map(|side| Command::Hangup(side.link.id)));
        sides.rests.iter_mut().for_each(|rest| rest.until = rest.asked_until);
        (sides.look_at, sides.afresh_at) = (Time::ZERO, now + SCOUT_AFRESH);
    }

    /// A claim is queued. Nothing would tell it that its leader has stopped, so its first standbys come early.
    pub(crate) fn expect_push(&mut self, now: Time) {
        if self.sides.all.is_empty() && self.sides.ripe_at.since(now) > 2 * SLOW {
            self.sides.ripe_at = now + jittered(SLOW, &mut self.rng);
        }
    }

    /// From when the main link has owed something for so long that other nodes should be heard.
    fn slow_at(&self, need: Need) -> Time {
        let Some(link) = self.link.as_ref().filter(|_| need.link) else { return Time::FAR };
        let is_owed = match link.peer() {
            // The line may be a follower's.
            None if link.is_in_line && self.search.reason != Reason::Named => return link.costly_at,
            None => !link.is_in_line,
            Some(_) => need.leader && link.is_asked(),
        };
        let slow = if self.is_unhurried() { SLOW_UPKEEP } else { SLOW };
        // A leader that is cut off from its followers still refuses requests and answers stale reads. Those answers must
        // not hide the request that it cannot answer, because the standbys that would tell of its successor may be dead.
        let since = link.oldest().unwrap_or(link.heard);
        if is_owed { since + slow } else { Time::FAR }
    }

    /// Whether no caller waits for the main link's node, and a standby would tell of another leader.
    fn is_unhurried(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.peer().is_some() && !link.is_awaited())
            && self.sides.is_any_up()
    }

    fn useless_side(&mut self, now: Time, endpoints: &Endpoints) -> Option<(LinkId, LinkError)> {
        self.sides.links().find_map(|link| {
            let error = match link.peer() {
                Some(peer) if !endpoints.is_member(peer.node) => LinkError::NotLeader { leader: peer.leader },
                _ => link.overdue(now, &self.config, Duration::MAX)?,
            };
            Some((link.id, error))
        })
    }

    fn drop_unneeded(&mut self, now: Time, needed: usize) {
        if self.sides.all.len() <= needed {
            self.sides.drop_at = Time::FAR;
        } else if now >= self.sides.drop_at {
            self.keep_sides(needed);
        } else {
            self.sides.drop_at = self.sides.drop_at.min(now + LINGER);
        }
    }

    /// Closes all side links but so many.
    pub(super) fn keep_sides(&mut self, count: usize) {
        let sides = &mut self.sides;
        sides.all.sort_by_key(|side| side.link.peer().is_none());
        self.commands.extend(sides.all.drain(count..).map(|side| Command::Hangup(side.link.id)));
        (sides.drop_at, sides.look_at) = (Time::FAR, Time::ZERO);
    }

    /// Dials the nodes that no link leads to, until there are so many side links.
    fn dial_sides(&mut self, now: Time, wanted: usize, is_standby: bool, endpoints: &mut Endpoints) {
        let others = endpoints.list.members.len().checked_sub(1).unwrap_or(SCOUTS_MAX);
        self.sides.rests.retain(|rest| endpoints.get(&rest.address).is_some());
        self.sides.look_at = Time::FAR;
        for address in endpoints.routes() {
            if self.sides.all.len() >= others || self.is_linked(&address, endpoints) {
                continue;
            }
            // A node that is slow to greet may have stopped, and must not keep the place from another.
            let counts_until = |side: &Side<T>| match side.link.peer() {
                Some(_) => Time::FAR,
                None => side.link.heard + self.config.dial_timeout,
            };
            let counted = self.sides.all.iter().map(counts_until).filter(|until| *until > now);
            if counted.clone().count() >= wanted {
                self.sides.look_at = counted.fold(self.sides.look_at, Time::min);
                break;
            }
            let rest = self.sides.rests.iter().find(|rest| rest.address == address).map(|rest| rest.until);
            let full = endpoints.get(&address).filter(|e| e.health == Health::Full).map(|e| e.not_before);
            if let Some(until) = rest.max(full).filter(|until| *until > now) {
                self.sides.look_at = self.sides.look_at.min(until);
                continue;
            }
            let time = if is_standby { GREETING } else { self.config.dial_timeout.saturating_mul(2) };
            let mut link = Link::new(endpoints.next_link(), now, now + time);
            link.stands_by = is_standby;
            self.commands.push_back(Command::Dial(link.id, address.clone()));
            self.sides.all.reserve_exact(1);
            self.sides.all.push(Side { address, link, ping_at: Time::FAR });
        }
    }

    /// Whether a link leads to this address, or to its node.
    fn is_linked(&self, address: &str, endpoints: &Endpoints) -> bool {
        let node = endpoints.node_at(address);
        let sides = self.sides.all.iter().map(|side| (&side.address, side.link.peer()));
        sides.chain([(&self.address, self.peer())]).any(|(other, peer)| {
            let other_node = peer.map(|peer| peer.node).or_else(|| endpoints.node_at(other));
            other == address || node.is_some() && node == other_node
        })
    }

    /// Says on side links that they are standbys, again after a long silence. Returns when that is next due.
    fn ping_sides(&mut self, now: Time) -> Time {
        let mut next = Time::FAR;
        for side in self.sides.all.iter_mut().filter(|side| side.link.peer().is_some()) {
            let is_due = !side.link.stands_by || now >= side.ping_at;
            if is_due {
                side.link.send(now, next_request(&mut self.requests), None, &Request::StandBy);
            }
            if is_due || side.ping_at == Time::FAR {
                side.ping_at = now + jittered(PING, &mut self.rng);
            }
            next = next.min(side.ping_at);
        }
        next
    }

    /// Asks a leader that is slow to answer whether it lives: with slow disks no other would be quicker. Returns when that
    /// is next due.
    fn ping_leader(&mut self, now: Time) -> Time {
        let patience = self.config.silence_timeout / if self.is_unhurried() { 2 } else { 4 };
        let Some(link) = self.link.as_mut().filter(|link| link.peer().is_some_and(Peer::leads)) else {
            return Time::FAR;
        };
        if !link.is_asked() || link.pinged_at.is_some() {
            return Time::FAR;
        }
        let at = link.silent_since() + patience;
        if now < at {
            return at;
        }
        link.ping(now, next_request(&mut self.requests));
        Time::FAR
    }

    /// The standbys are about to be needed. Those that have long been silent must show that they live.
    pub(super) fn check_sides(&mut self, now: Time) {
        for link in self.sides.links().filter(|link| link.peer().is_some()) {
            if link.doubt(now, self.config.dial_timeout) {
                link.send(now, next_request(&mut self.requests), None, &Request::StandBy);
            }
        }
    }

    /// Tells each follower whose leader was tried in vain. Returns when that is next due.
    fn report_unreached(&mut self, now: Time, client: u64, endpoints: &Endpoints) -> Time {
        let mut next = Time::FAR;
        for link in self.link.iter_mut().chain(self.sides.links()) {
            let follower = link.peer().filter(|peer| !peer.leads());
            let named = follower.and_then(|peer| peer.leader);
            let Some(leader) = named.filter(|leader| endpoints.is_unreached(*leader)) else { continue };
            if now >= link.report_at {
                link.report_at = now + REPORT;
                link.send(
                    now,
                    next_request(&mut self.requests),
                    None,
                    &Request::Unreached { leader, client },
                );
            }
            next = next.min(link.report_at);
        }
        next
    }

    pub(super) fn receive_aside(&mut self, now: Time, id: LinkId, bytes: &[u8], endpoints: &mut Endpoints) {
        let Some(link) = self.sides.link(id) else { return };
        link.receive(now, bytes);
        if let Err(error) = self.read_side(id, endpoints) {
            self.close_side(now, id, &error);
        }
    }

    fn read_side(&mut self, id: LinkId, endpoints: &mut Endpoints) -> Result<(), LinkError> {
        while let Some(Side { address, link, .. }) = self.sides.all.iter_mut().find(|side| side.link.id == id)
            && let Some(arrival) = link.next_arrival()?
        {
            match arrival {
                Arrival::Hello(hello) => {
                    let (peer, address) =
                        (link.greeted(&hello, (endpoints.cluster, &self.config))?, address.clone());
                    endpoints.record_hello(&address, &hello);
                    self.hear_members(id, hello.members, hello.members_at, endpoints);
                    // Two addresses can lead to one node.
                    if self.sides.peers().chain(self.peer()).filter(|other| other.node == peer.node).count()
                        > 1
                    {
                        return Err(LinkError::NotLeader { leader: peer.leader });
                    }
                    if endpoints.is_member(peer.node) {
                        self.sides.rests.retain(|rest| rest.address != address);
                    }
                    self.note_news(peer, endpoints);
                }
                Arrival::Leader { term, leader } => {
                    if let Some(peer) = link.hear(leader, Some(term)) {
                        self.note_news(peer, endpoints);
                    }
                }
                Arrival::Push(Push::MembersChanged { members, at }, _) => {
                    self.hear_members(id, members, at, endpoints)
                }
                Arrival::Push(Push::Dismissed { retry_after_ms }, _) => {
                    link.set_retry_after(Some(retry_after_ms));
                    return Err(LinkError::Refused { reason: RefusedReason::Full, text: "".into() });
                }
                // It may have been the main link.
                Arrival::Push(..) | Arrival::Reply(..) | Arrival::Unwanted => {}
            }
        }
        Ok(())
    }

    /// Gives a side link up. Its address rests, unless the link had only died unnoticed and others are needed now.
    pub(super) fn close_side(&mut self, now: Time, id: LinkId, error: &LinkError) {
        let Some(Side { address, link, .. }) = self.sides.remove(id) else { return };
        if *error != LinkError::Closed {
            self.commands.push_back(Command::Hangup(id));
        }
        if link.is_doubted() {
            return;
        }
        let rests = &mut self.sides.rests;
        let before = rests.iter().position(|rest| rest.address == address).map(|at| rests.swap_remove(at));
        let failures = before.map_or(0, |rest| rest.failures.saturating_add(1));
        let least = doubled(REST, failures, 3).max(link.retry_after.unwrap_or_default());
        let until = now + jittered(least, &mut self.rng);
        rests.push(Rest { address, until, asked_until: link.retry_after.map_or(now, |_| until), failures });
    }

    /// Closes a side link whose credentials are outdated. The next is dialed after the usual time.
    pub(super) fn renew_side(&mut self, id: LinkId) {
        if self.sides.remove(id).is_some() {
            self.commands.push_back(Command::Hangup(id));
            self.sides.ripe_at = Time::FAR;
        }
    }

    /// The main link has reached this node, so a side link to it is of no use.
    pub(super) fn close_twin(&mut self, node: NodeId) {
        if let Some(at) = self.sides.position(node) {
            self.commands.push_back(Command::Hangup(self.sides.all.remove(at).link.id));
        }
    }

    /// The side link that the next main link need not be dialed for: that to the node aimed at, or to the address.
    pub(super) fn take_side(
        &mut self,
        now: Time,
        aim: Option<NodeId>,
        endpoints: &Endpoints,
    ) -> Option<Link<T>> {
        if let Some(at) = aim.and_then(|node| self.sides.position(node)) {
            return Some(self.sides.all.remove(at).link);
        }
        let at = self.sides.all.iter().position(|side| side.address == self.address)?;
        let link = &self.sides.all[at].link;
        let is_usable = match link.peer() {
            // A new link may reach another node there.
            Some(peer) if aim.is_some() || endpoints.may_balance(&self.address, peer.leader) => return None,
            // A leader's link that has missed that leader's election is probably dead.
            Some(peer) => self.search.reason != Reason::Named || peer.term >= self.term,
            // Its node would let a standby in last.
            None => !link.stands_by && !is_unanswered(link, now),
        };
        let link = self.sides.all.remove(at).link;
        if !is_usable {
            self.commands.push_back(Command::Hangup(link.id));
        }
        is_usable.then_some(link)
    }

    /// Whether the main link should stay as a side link when it is left. A command that is merely sent on keeps none.
    pub(super) fn is_worth_keeping(&self, need: Need, endpoints: &Endpoints) -> bool {
        let Some(peer) = self.peer().filter(|_| self.sides.allowed.is_some()) else { return false };
        // Only a new hello tells of members that were missed, and relays are for work.
        if peer.leader.is_some_and(|leader| !endpoints.is_member(leader))
            || self.link.as_ref().is_some_and(|link| link.relay.is_some())
        {
            return false;
        }
        let is_in_vain = peer.leader.is_some_and(|leader| endpoints.is_unreached(leader));
        let is_lasting = self.sides.wanted(need) > 0 && (peer.leads() || self.sides.is_any_up());
        let was_standby = self.link.as_ref().is_some_and(|link| link.stands_by);
        is_in_vain || is_lasting || was_standby
    }

    /// Makes a side link of the link that has been the main link.
    pub(super) fn demote(&mut self, now: Time, mut link: Link<T>) {
        if link.peer().is_some_and(Peer::leads) {
            link.hear(None, None);
        }
        link.due = Time::FAR;
        let ping_at = now + jittered(PING, &mut self.rng);
        self.sides.all.push(Side { address: self.address.clone(), link, ping_at });
    }
}
