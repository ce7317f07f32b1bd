//! What a client knows of one shard: one record for each address, and one ranking of them.
//!
//! The addresses that it was given need not be those that the nodes announce, and those need not be reachable from
//! here. A given address that no node announces is called an *alias*: another name, a mapped port or a load balancer.
//! Beside an alias, the announced addresses are *unproven* until one of them has answered.

use ::core::time::Duration;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{ClusterId, ClusterIdentity, NodeId, Time};
use palisade_wire::{Member, ServerHello};

use crate::config::{CoreConfig, Layout};
use crate::io::LinkId;
use crate::members::{MemberList, Reach, Sender};

/// Other routes to a node are tried once the usual one has failed so often. One failure mostly means that the node is dead.
const FALLBACK_AFTER: u32 = 2;

/// Who has greeted at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Greeter {
    Nobody,
    One(NodeId),
    /// It is a load balancer.
    Several,
}

/// How the last connection to an address ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    /// Nothing speaks against it.
    Fine,
    /// The node has no room, and has said when to come again.
    Full,
    /// The node greeted, but fell silent or knew no leader.
    Stalled,
    /// Nobody greeted.
    Down,
    /// The node belongs to another cluster.
    Foreign,
}

/// An address, and how it has served.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) address: String,
    is_given: bool,
    greeter: Greeter,
    pub(crate) health: Health,
    /// How often it was down since a node last served a request.
    pub(crate) failures: u32,
    /// Until then it ranks behind the others, and is not dialed even if its node is said to lead.
    pub(crate) not_before: Time,
    /// Orders the addresses by when this search last left them. 0 if it has not tried this one.
    left: u64,
    /// The last main link there was not made, was not greeted, or fell silent. From this time on, a follower may relay the next.
    unreached: Option<Time>,
}

impl Endpoint {
    fn new(address: &str, is_given: bool) -> Endpoint {
        let (greeter, health) = (Greeter::Nobody, Health::Fine);
        let (address, not_before) = (address.into(), Time::ZERO);
        Endpoint { address, is_given, greeter, health, failures: 0, not_before, left: 0, unreached: None }
    }

    pub(crate) fn is_unreached(&self) -> bool {
        self.unreached.is_some()
    }

    pub(crate) fn relay_at(&self) -> Time {
        self.unreached.unwrap_or(Time::FAR)
    }
}

/// All addresses of one shard, which its connections share.
#[derive(Debug)]
pub(crate) struct Endpoints {
    /// The given ones, then the announced ones. Never empty, and no address is in it twice.
    all: Vec<Endpoint>,
    pub(crate) list: MemberList,
    /// A node has changed `list` or `reach`, and the other shards have not been told.
    pub(crate) has_news: bool,
    pub(crate) cluster: Option<ClusterId>,
    /// As in the last hello.
    pub(crate) identity: Option<ClusterIdentity>,
    /// How many shards it has, once a node has greeted.
    pub(crate) shards: Option<u32>,
    /// The shortest time in which the nodes notice that their leader is gone. The longest is twice that.
    pub(crate) election: Duration,
    /// The addresses whose nodes refused the last hello.
    pub(crate) refusing: BTreeSet<String>,
    pub(crate) reach: Reach,
    links: u64,
}

impl Endpoints {
    pub(crate) fn new(config: &CoreConfig) -> Endpoints {
        let mut endpoints = Endpoints {
            all: Vec::new(),
            list: MemberList::default(),
            has_news: false,
            cluster: config.cluster,
            identity: None,
            shards: None,
            election: Duration::from_secs(1),
            refusing: BTreeSet::new(),
            reach: Reach::Unproven,
            links: config.first_number(),
        };
        config.endpoints.iter().for_each(|address| endpoints.add(address, true));
        endpoints.hint(config.hints.clone());
        endpoints
    }

    pub(crate) fn layout(&self) -> Option<Layout> {
        Some(Layout { cluster: self.cluster?, shards: self.shards?, members: self.list.members.clone() })
    }

    fn add(&mut self, address: &str, is_given: bool) {
        if self.get(address).is_none() {
            self.all.push(Endpoint::new(address, is_given));
        }
    }

    pub(crate) fn get(&self, address: &str) -> Option<&Endpoint> {
        self.all.iter().find(|e| e.address == address)
    }

    fn get_mut(&mut self, address: &str) -> Option<&mut Endpoint> {
        self.all.iter_mut().find(|e| e.address == address)
    }

    pub(crate) fn count(&self) -> u32 {
        self.all.len() as u32
    }

    pub(crate) fn next_link(&mut self) -> LinkId {
        self.links += 1;
        LinkId(self.links)
    }

    fn is_alias(&self, endpoint: &Endpoint) -> bool {
        self.list.all().all(|member| member.address != endpoint.address)
    }

    fn is_listed(&self, endpoint: &Endpoint) -> bool {
        self.list.members.iter().any(|member| member.address == endpoint.address)
    }

    /// Whether an address probably leads to no member: it is a spare, or the given address of a node that has left.
    fn is_outdated(&self, endpoint: &Endpoint) -> bool {
        self.list.cluster.is_some()
            && (!endpoint.is_given || self.reach == Reach::Direct)
            && !self.is_listed(endpoint)
            && !matches!(endpoint.greeter, Greeter::One(node) if self.is_member(node))
    }

    /// A better address than one that was chosen without the present list of members.
    pub(crate) fn instead_of(&self, now: Time, address: &str) -> Option<&Endpoint> {
        let is_outdated = self.get(address).is_none_or(|e| self.is_outdated(e) && self.prefers_members());
        is_outdated.then(|| self.best(now, None, address))?.filter(|best| !self.is_outdated(best))
    }

    /// Outdated addresses get their turn once the members have had theirs, because the list may be the older one.
    fn prefers_members(&self) -> bool {
        let failures = || self.all.iter().filter(|e| self.is_listed(e)).map(|e| e.failures);
        failures().min() == Some(0) && failures().max() < Some(FALLBACK_AFTER)
    }

    pub(crate) fn is_unproven(&self, endpoint: &Endpoint) -> bool {
        !endpoint.is_given && self.reach == Reach::Unproven && self.all.iter().any(|e| self.is_alias(e))
    }

    fn announced(&self, node: NodeId) -> Option<&Endpoint> {
        self.get(&self.list.all().find(|member| member.node == node)?.address)
    }

    /// The usual route to a node: the given address at which it has greeted, or else its own.
    pub(crate) fn route(&self, node: NodeId) -> Option<&Endpoint> {
        self.all.iter().find(|e| e.is_given && e.greeter == Greeter::One(node)).or(self.announced(node))
    }

    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.list.has(node)
    }

    /// The node that an address leads to, if that is known.
    pub(crate) fn node_at(&self, address: &str) -> Option<NodeId> {
        match self.get(address)?.greeter {
            Greeter::One(node) => Some(node),
            Greeter::Several => None,
            Greeter::Nobody => self.list.all().find(|m| m.address == address).map(|member| member.node),
        }
    }

    /// The addresses at which side links are dialed: each member's usual route, and those that may lead to any.
    pub(crate) fn routes(&self) -> Vec<String> {
        let is_route = |e: &&Endpoint| {
            self.node_at(&e.address).is_none_or(|node| {
                self.is_member(node) && self.route(node).is_some_and(|usual| usual.address == e.address)
            })
        };
        self.all.iter().filter(|e| !self.is_outdated(e)).filter(is_route).map(|e| e.address.clone()).collect()
    }

    /// Whether a new link to this address may be the only way to this leader: it may be a load balancer.
    pub(crate) fn may_balance(&self, address: &str, leader: Option<NodeId>) -> bool {
        let is_hidden = |leader| self.route(leader).is_some_and(|usual| self.is_unproven(usual));
        self.get(address).is_some_and(|e| {
            e.greeter == Greeter::Several || self.is_alias(e) && leader.is_some_and(is_hidden)
        })
    }

    /// Whether this node was tried, and has not served.
    pub(crate) fn is_unreached(&self, node: NodeId) -> bool {
        self.all.iter().any(Endpoint::is_unreached) && self.route(node).is_some_and(Endpoint::is_unreached)
    }

    fn route_mut(&mut self, node: NodeId) -> Option<&mut Endpoint> {
        let address = self.route(node)?.address.clone();
        self.get_mut(&address)
    }

    /// If this node was not reached, it is avoided no longer than until then.
    pub(crate) fn retry_unreached(&mut self, node: NodeId, at: Time) {
        let is_proven = self.route(node).is_some_and(|usual| !self.is_unproven(usual));
        if let Some(usual) = self.route_mut(node).filter(|usual| usual.is_unreached() && is_proven) {
            usual.not_before = usual.not_before.min(at);
        }
    }

    /// Whether to seek a node at another address than its usual one.
    fn is_fallback(&self, endpoint: &Endpoint, node: NodeId, usual: &Endpoint) -> bool {
        let is_own = self.list.all().any(|own| own.node == node && own.address == endpoint.address);
        usual.failures >= FALLBACK_AFTER
            && match endpoint.greeter {
                Greeter::One(other) => other == node,
                Greeter::Nobody | Greeter::Several => is_own || self.is_alias(endpoint),
            }
    }

    /// The ranking: the best address at which to find this node, or any. Among equals it is the one that was tried
    /// longest ago, so that two nodes that refer to each other cannot hide a third. Then it is the next after `last` in
    /// the list, so that the clients of a dead leader gather at one node, which stands for election first.
    pub(crate) fn best(&self, now: Time, node: Option<NodeId>, last: &str) -> Option<&Endpoint> {
        let has_answering =
            self.all.iter().any(|e| e.is_given && matches!(e.health, Health::Fine | Health::Full));
        let prefers_members = self.prefers_members();
        // Whether it is a last resort, when it can be dialed, and how far it is from the first choice.
        let rank = |e: &Endpoint| {
            let ready = e.not_before.max(now);
            let Some(node) = node else {
                let is_unproven = self.is_unproven(e);
                let is_unlikely = is_unproven || prefers_members && self.is_outdated(e);
                return Some((is_unproven && has_answering, ready, u32::from(is_unlikely)));
            };
            match self.route(node)? {
                usual if usual.address == e.address => Some((false, ready, 0)),
                usual => {
                    self.is_fallback(e, node, usual).then_some((false, ready, e.failures.saturating_add(1)))
                }
            }
        };
        let (before, behind) =
            self.all.split_at(self.all.iter().position(|e| e.address == last).map_or(0, |at| at + 1));
        let ranked = behind.iter().chain(before).filter_map(|e| Some((rank(e)?, e)));
        ranked.min_by_key(|(rank, e)| (*rank, e.left)).map(|(_, e)| e)
    }

    /// A node of this cluster has greeted at an address.
    pub(crate) fn record_hello(&mut self, address: &str, hello: &ServerHello) {
        (self.cluster, self.identity, self.shards) =
            (Some(hello.cluster), hello.identity, Some(hello.shards));
        self.refusing.clear();
        self.election = Duration::from_millis(u64::from(hello.election_timeout_ms));
        let Some(endpoint) = self.get_mut(address) else { return };
        endpoint.greeter = match endpoint.greeter {
            Greeter::Nobody => Greeter::One(hello.node),
            Greeter::One(before) if before == hello.node => Greeter::One(before),
            Greeter::One(_) | Greeter::Several => Greeter::Several,
        };
        if !endpoint.is_given && self.reach == Reach::Unproven {
            (self.reach, self.has_news) = (Reach::Proven, true);
        }
    }

    /// Takes a list of members if it is newer. Returns whether anything but the list's position has changed.
    pub(crate) fn merge(&mut self, list: MemberList, sender: Sender) -> bool {
        let known =
            |it: &Endpoints| (it.list.cluster, it.list.members.clone(), it.list.spares.clone(), it.reach);
        let before = known(self);
        self.list.merge(list, sender);
        self.follow_list();
        if self.all.iter().all(|e| !e.is_given || self.is_listed(e)) {
            self.reach = Reach::Direct;
        }
        known(self) != before
    }

    /// See [`MemberList::hint`].
    pub(crate) fn hint(&mut self, hints: Vec<Member>) {
        self.list.hint(hints);
        self.follow_list();
    }

    /// Accepts only this cluster from now on.
    pub(crate) fn pin(&mut self, cluster: ClusterId) {
        self.cluster = Some(cluster);
        if self.list.cluster.is_some_and(|other| other != cluster) {
            self.list = MemberList::default();
        }
    }

    fn follow_list(&mut self) {
        let list = ::core::mem::take(&mut self.list);
        self.all.retain(|e| e.is_given || list.all().any(|member| member.address == e.address));
        list.all().for_each(|member| self.add(&member.address, false));
        self.list = list;
    }

    /// A connection has ended. With `relay_at`, its node was not reached.
    pub(crate) fn record_end(
        &mut self,
        address: &str,
        health: Health,
        not_before: Time,
        relay_at: Option<Time>,
    ) {
        let latest = self.all.iter().map(|e| e.left).max().unwrap_or(0);
        let Some(endpoint) = self.get_mut(address) else { return };
        endpoint.left = latest + 1;
        endpoint.failures = endpoint.failures.saturating_add(u32::from(health == Health::Down));
        endpoint.unreached = relay_at.map(|at| at.min(endpoint.relay_at()));
        (endpoint.health, endpoint.not_before) = (health, not_before);
    }

    /// A node has served a request, so the next search begins afresh. What has just failed is still avoided.
    pub(crate) fn record_success(&mut self, by_leader: bool) {
        for e in &mut self.all {
            if e.health == Health::Fine && e.greeter != Greeter::Nobody {
                e.not_before = Time::ZERO;
            }
            (e.health, e.failures, e.left) = (Health::Fine, 0, 0);
            e.unreached.take_if(|_| by_leader);
        }
    }

    /// A newly elected leader is alive, whatever was before. That says nothing of an address that never led to it.
    pub(crate) fn clear_backoff(&mut self, leader: NodeId) {
        let is_proven = self.route(leader).is_some_and(|usual| !self.is_unproven(usual));
        if let Some(usual) = self.route_mut(leader) {
            usual.unreached = None;
            if is_proven {
                usual.not_before = Time::ZERO;
            }
        }
    }

    /// Whether another cluster answers for a majority of the members. Where their own addresses lead nowhere, each given
    /// one is taken to stand for another member.
    pub(crate) fn is_replaced(&self) -> bool {
        let is_foreign = |e: &Endpoint| e.health == Health::Foreign;
        let no_other_answers = self.all.iter().all(|e| is_foreign(e) || !e.is_given && e.failures > 0);
        let count =
            |of: &dyn Fn(&Endpoint) -> bool| self.all.iter().filter(|e| is_foreign(e) && of(e)).count();
        let foreign = count(&|e| self.is_listed(e)).max(count(&|e| e.is_given && no_other_answers));
        // Of a cluster that was never met there is nothing to lose.
        !self.list.members.is_empty() && foreign > self.list.members.len() / 2
    }

    /// Whichever cluster answers next is ours.
    pub(crate) fn forget_cluster(&mut self) {
        (self.cluster, self.identity, self.shards) = (None, None, None);
        (self.list, self.reach) = (MemberList::default(), self.reach.min(Reach::Proven));
        self.all.iter_mut().for_each(|e| *e = Endpoint::new(&e.address, e.is_given));
    }
}
