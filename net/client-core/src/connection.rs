//! A connection to a leader, or to any node: one [`Link`] at a time, and when that ends, whom to dial next and when.
//! Calls and watches each have one.
//!
//! When a link ends, the next goes
//! 1. to the same address, if the leader is there and only dropped the link or had no room, three times at most;
//! 2. to the leader that the node has named, unless its address has just failed;
//! 3. to the best address of any node, there to learn who leads.

use ::core::time::Duration;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::{NodeId, RequestId, Rng, Time};
use palisade_wire::{ClientHello, Errand, RefusedReason, Request, ServerHello, VERSION_MAX, VERSION_MIN};

use crate::api::{LinkError, LinkId};
use crate::config::CoreConfig;
use crate::endpoints::{Endpoints, Health};
use crate::link::{Incoming, Link, Peer, Pending, Stage};
use crate::timeouts::{Wait, backoff, doubled, jittered, timeout, up_to};

/// So many hints in a row are followed without a pause.
const REDIRECTS_MAX: u32 = 4;
/// So often in a row a leader is dialed again. Then another node is asked whether it still leads.
const RETRIES_MAX: u32 = 3;

/// What the owner of a connection needs of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    /// What is left of its shortest lease.
    pub(crate) left: Duration,
    /// Some of its work needs the leader.
    pub(crate) leader: bool,
    /// Some of its work any node can do.
    pub(crate) any_node: bool,
}

/// Why an address is dialed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    /// Any node will do.
    Ranked,
    /// Its node is said to lead.
    Named,
    /// Its node led and the link broke, which may be all that has happened.
    Broke,
}

/// Links that have ended since a request was last served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Streak {
    /// Those that a pause followed. Pauses double with each round through all addresses.
    failures: u32,
    redirects: u32,
    /// Since another node was asked, too.
    retries: u32,
}

/// `T` is the owner's note of what a request is about.
#[derive(Debug)]
pub(crate) struct Connection<T> {
    config: CoreConfig,
    rng: Rng,
    pub(crate) link: Option<Link<T>>,
    /// Where the link leads, or else the next one will.
    address: String,
    reason: Reason,
    /// When the next link is dialed.
    dial_at: Time,
    streak: Streak,
    /// Whom the last node to greet or push took for the leader.
    named: Option<Option<NodeId>>,
    /// What the next hello shows.
    pub(crate) token: Vec<u8>,
    requests: u64,
}

impl<T> Connection<T> {
    /// It begins at a random one of the configured addresses, of which there must be one.
    pub(crate) fn new(config: CoreConfig, mut rng: Rng, now: Time) -> Connection<T> {
        let address = config.endpoints[rng.below(config.endpoints.len() as u64) as usize].clone();
        Connection {
            config,
            rng,
            link: None,
            address,
            reason: Reason::Ranked,
            dial_at: now,
            streak: Streak::default(),
            named: None,
            token: Vec::new(),
            requests: 0,
        }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The node connected, once it has greeted.
    pub(crate) fn peer(&self) -> Option<Peer> {
        self.link.as_ref()?.peer()
    }

    /// The present link, if it is this one.
    pub(crate) fn current(&mut self, id: LinkId) -> Option<&mut Link<T>> {
        self.link.as_mut().filter(|link| link.id == id)
    }

    /// When the link is overdue, or the next is to be dialed.
    pub(crate) fn deadline(&self) -> Time {
        self.link.as_ref().map_or(self.dial_at, |link| link.deadline(&self.config))
    }

    pub(crate) fn overdue(&mut self, now: Time, left: Duration) -> Option<LinkError> {
        self.link.as_mut()?.overdue(now, &self.config, left)
    }

    pub(crate) fn is_due_to_dial(&self, now: Time) -> bool {
        self.link.is_none() && now >= self.dial_at
    }

    pub(crate) fn dial(&mut self, now: Time, left: Duration, endpoints: &mut Endpoints) -> (LinkId, String) {
        let wait = match endpoints.get(&self.address) {
            Some(endpoint) if endpoints.is_unproven(endpoint) => {
                Wait::Unproven { failures: endpoint.failures }
            }
            _ => self.wait_for_answer(endpoints),
        };
        let id = endpoints.next_link();
        self.link = Some(Link::new(id, now, now + timeout(wait, &self.config, left)));
        (id, self.address.clone())
    }

    fn wait_for_answer(&self, endpoints: &Endpoints) -> Wait {
        let failures = endpoints.get(&self.address).map_or(0, |endpoint| endpoint.failures);
        Wait::Answer { failures, is_named: self.reason == Reason::Named }
    }

    /// The socket is connected: says hello, and what for.
    pub(crate) fn connected(
        &mut self,
        now: Time,
        id: LinkId,
        purpose: Errand,
        left: Duration,
        endpoints: &Endpoints,
    ) {
        let due = now + timeout(self.wait_for_answer(endpoints), &self.config, left);
        let is_dialing = |link: &&mut Link<T>| link.id == id && matches!(link.stage, Stage::Dialing);
        let Some(link) = self.link.as_mut().filter(is_dialing) else { return };
        let (cluster, credentials) = (endpoints.cluster, ::core::mem::take(&mut self.token));
        let hello = ClientHello { version_min: VERSION_MIN, version_max: VERSION_MAX, cluster, credentials };
        hello.encode_for(Some(purpose), &mut link.output);
        (link.stage, link.due) = (Stage::Greeting, due);
        link.receive(now, &[]);
    }

    /// The node has done its part of a TLS handshake.
    pub(crate) fn secured(&mut self, now: Time, id: LinkId, left: Duration) {
        self.prolong(id, now + timeout(Wait::Secured, &self.config, left));
    }

    /// The node has given a sign of life from its queue of handshakes.
    pub(crate) fn queued(&mut self, now: Time, id: LinkId, left: Duration) {
        let Some(waited) = self.current(id).map(|link| now.since(link.heard)) else { return };
        self.prolong(id, now + timeout(Wait::Queued { waited }, &self.config, left));
    }

    fn prolong(&mut self, id: LinkId, until: Time) {
        if let Some(link) = self.current(id).filter(|link| link.peer().is_none()) {
            link.due = link.due.max(until);
        }
    }

    pub(crate) fn receive(&mut self, now: Time, id: LinkId, bytes: &[u8]) {
        if let Some(link) = self.current(id) {
            link.receive(now, bytes);
        }
    }

    /// What has arrived on this link next, while it is the present one. A hello has been accepted when it is returned.
    pub(crate) fn next_incoming(
        &mut self,
        id: LinkId,
        endpoints: &mut Endpoints,
    ) -> Result<Option<Incoming<T>>, LinkError> {
        let incoming = self.current(id).map_or(Ok(None), Link::next_incoming)?;
        if let Some(Incoming::Hello(hello)) = &incoming {
            self.greeted(hello, endpoints)?;
        }
        Ok(incoming)
    }

    fn greeted(&mut self, hello: &ServerHello, endpoints: &mut Endpoints) -> Result<(), LinkError> {
        let greeting = self.link.as_mut().filter(|link| matches!(link.stage, Stage::Greeting));
        let Some(link) = greeting.filter(|_| (VERSION_MIN..=VERSION_MAX).contains(&hello.version)) else {
            return Err(LinkError::Protocol("a greeting that fits nothing".to_string()));
        };
        if endpoints.cluster.is_some_and(|cluster| cluster != hello.cluster) {
            return Err(LinkError::OtherCluster);
        }
        let inflight_max = (hello.inflight_max as usize).max(1);
        let peer = Peer { node: hello.node, version: hello.version, leader: hello.leader, inflight_max };
        (link.stage, link.due) = (Stage::Up(peer), Time::FAR);
        endpoints.record_hello(&self.address, hello);
        self.note_leader(hello.leader, false, endpoints);
        Ok(())
    }

    /// The node connected says that the leadership has changed.
    pub(crate) fn leader_changed(&mut self, leader: Option<NodeId>, endpoints: &mut Endpoints) {
        let Some(Link { stage: Stage::Up(peer), .. }) = &mut self.link else { return };
        // If it led until this moment, an election is due, and worth waiting for.
        self.streak.failures = self.streak.failures.max(peer.leads().into());
        peer.leader = leader;
        self.note_leader(leader, true, endpoints);
    }

    /// A leader is new if a node says so, or if another or none was named before.
    fn note_leader(&mut self, leader: Option<NodeId>, is_news: bool, endpoints: &mut Endpoints) {
        let has_changed = self.named.replace(leader).is_some_and(|before| before != leader);
        if let Some(leader) = leader.filter(|_| is_news || has_changed) {
            endpoints.clear_backoff(leader);
        }
    }

    /// Whether the node has greeted, and takes another request.
    pub(crate) fn has_room(&self) -> bool {
        self.link
            .as_ref()
            .is_some_and(|link| link.peer().is_some_and(|peer| link.pending.len() < peer.inflight_max))
    }

    pub(crate) fn send(&mut self, now: Time, what: T, request: &Request) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        let link = self.link.as_mut().expect("requests are sent only after a hello");
        request.encode(id, &mut link.output);
        link.pending.insert(id, Pending { id, what, sent: now });
        id
    }

    /// The link is given up at this time, unless another is set before.
    pub(crate) fn set_due(&mut self, due: Time) {
        if let Some(link) = &mut self.link {
            link.due = due;
        }
    }

    /// The frames that are to be sent.
    pub(crate) fn take_output(&mut self) -> Option<(LinkId, Vec<u8>)> {
        let link = self.link.as_mut().filter(|link| !link.output.is_empty())?;
        Some((link.id, ::core::mem::take(&mut link.output)))
    }

    /// The node has served a request: the search is over.
    pub(crate) fn served(&mut self, endpoints: &mut Endpoints) {
        if ::core::mem::take(&mut self.streak) != Streak::default() {
            endpoints.record_success();
        }
    }

    /// Until when to stay at a node that does not lead, to be told of a new leader there. `None`: leave it now.
    pub(crate) fn wait_for_leader(
        &mut self,
        now: Time,
        left: Duration,
        endpoints: &Endpoints,
    ) -> Option<Time> {
        let peer = self.peer().filter(|peer| peer.announces_leaders())?;
        let Some(usual) = peer.leader.and_then(|leader| endpoints.route(leader)) else {
            // Whoever has lost a leader waits out an election. To a newcomer it is as likely that this node is cut off.
            let least = doubled(endpoints.election / 2, self.streak.failures, 2).max(self.config.backoff_min);
            return Some(now + timeout(Wait::For(jittered(least, &mut self.rng)), &self.config, left));
        };
        // The failure of an unproven address says nothing of its node, which may be found behind a proxy.
        let best =
            endpoints.best(now, peer.leader, &self.address).filter(|_| !endpoints.is_unproven(usual))?;
        Some(best.not_before).filter(|until| *until > now)
    }

    /// Drops the link, and dials the same address again at once. Nothing has failed.
    pub(crate) fn redial(&mut self, now: Time) {
        self.reason = if self.is_at_leader() { Reason::Named } else { Reason::Ranked };
        (self.link, self.dial_at) = (None, now);
    }

    fn is_at_leader(&self) -> bool {
        self.peer().map_or(self.reason != Reason::Ranked, Peer::leads)
    }

    /// Gives the link up, and plans the next. Returns which it was, and its address.
    pub(crate) fn close(
        &mut self,
        now: Time,
        error: &LinkError,
        demand: Demand,
        endpoints: &mut Endpoints,
    ) -> Option<(LinkId, String)> {
        let retry = self.retry(error, demand);
        let link = self.link.take()?;
        let (address, health) = (self.address.clone(), health(&link, error));
        // The leader is gone, and so say all its clients at this moment. There is no other before the nodes have noticed,
        // so there is time not to come to them all at once.
        let is_gone = retry.is_none() && self.reason == Reason::Broke && health == Health::Down;
        let spread = if is_gone { up_to(endpoints.election / 2, &mut self.rng) } else { Duration::ZERO };
        if retry != Some(Reason::Broke) {
            let avoid = spread + self.time_to_avoid(now, &link, error, endpoints);
            endpoints.record_end(
                &address,
                health,
                now + timeout(Wait::For(avoid), &self.config, demand.left),
            );
        }
        // A node that does not answer in time may be overloaded: that counts as a whole round.
        if *error == LinkError::Timeout && endpoints.get(&address).is_some_and(|e| !endpoints.is_unproven(e))
        {
            self.streak.failures = self.streak.failures.saturating_add(endpoints.count() - 1);
        }
        self.streak.retries = retry.map_or(0, |_| self.streak.retries + 1);
        self.reason = retry.unwrap_or_else(|| self.choose(now, error, endpoints));
        let pause = self.pause(now, endpoints).max(spread);
        self.dial_at = now + pause.min((demand.left / 4).max(self.config.backoff_min / 2));
        Some((link.id, address))
    }

    /// Why to dial the same address again, if the leader is there and did not get to serve.
    fn retry(&self, error: &LinkError, demand: Demand) -> Option<Reason> {
        let reason = match (error, self.link.as_ref()?.stage) {
            (LinkError::Closed, Stage::Greeting) => Reason::Broke,
            // It would have told of another leader.
            (LinkError::Closed, Stage::Up(peer)) if peer.announces_leaders() => Reason::Broke,
            (LinkError::NotLeader { leader }, Stage::Up(peer)) if *leader == Some(peer.node) => Reason::Named,
            (LinkError::Refused { reason: RefusedReason::Full, .. }, _) if !demand.any_node => Reason::Named,
            _ => return None,
        };
        (demand.leader && self.is_at_leader() && self.streak.retries < RETRIES_MAX).then_some(reason)
    }

    /// For how long to avoid the address of a link that has ended.
    fn time_to_avoid(
        &mut self,
        now: Time,
        link: &Link<T>,
        error: &LinkError,
        endpoints: &Endpoints,
    ) -> Duration {
        let short = self.config.backoff_max;
        // If a leader has died, all nodes notice within this. One that they still name then is worth another attempt.
        let election = (2 * endpoints.election).max(short);
        let unproven = endpoints.get(&self.address).filter(|endpoint| endpoints.is_unproven(endpoint));
        match (health(link, error), error, unproven) {
            (Health::Full, ..) => {
                let asked = link.retry_after.unwrap_or(short);
                asked + up_to(asked / 4, &mut self.rng)
            }
            (Health::Fine, ..) => short,
            (.., Some(unproven)) => doubled(election, unproven.failures, 2),
            (_, LinkError::Timeout | LinkError::Silent, _) => {
                (link.silent_since() + election).since(now).max(short)
            }
            // A hello can be lost like any answer. Only several in a row suggest a proxy whose node is dead.
            (_, LinkError::Closed, _)
                if matches!(link.stage, Stage::Greeting) && self.streak.retries == 0 =>
            {
                short
            }
            _ => election,
        }
    }

    /// Picks the next address: that of a leader that the node has named, or else the best of all.
    fn choose(&mut self, now: Time, error: &LinkError, endpoints: &mut Endpoints) -> Reason {
        if let LinkError::NotLeader { leader: leader @ Some(_) } = *error {
            self.note_leader(leader, false, endpoints);
            if let Some(best) =
                endpoints.best(now, leader, &self.address).filter(|best| best.not_before <= now)
            {
                self.address.clone_from(&best.address);
                return Reason::Named;
            }
        }
        if let Some(best) = endpoints.best(now, None, &self.address) {
            self.address.clone_from(&best.address);
        }
        Reason::Ranked
    }

    /// The pause before the address that was picked is dialed.
    fn pause(&mut self, now: Time, endpoints: &Endpoints) -> Duration {
        let streak = &mut self.streak;
        if self.reason == Reason::Named && streak.retries == 0 && streak.redirects < REDIRECTS_MAX {
            streak.redirects += 1;
            return Duration::ZERO;
        }
        let rounds = streak.failures / endpoints.count();
        streak.failures = streak.failures.saturating_add(1);
        let full = endpoints.get(&self.address).filter(|next| next.health == Health::Full);
        backoff(&self.config, rounds, &mut self.rng).max(full.map_or(now, |next| next.not_before).since(now))
    }
}

/// What the end of a link says of its address.
fn health<T>(link: &Link<T>, error: &LinkError) -> Health {
    match error {
        LinkError::Refused { reason: RefusedReason::Full, .. } => Health::Full,
        _ if error.is_other_cluster() => Health::Foreign,
        _ if link.peer().is_none() => Health::Down,
        LinkError::Silent | LinkError::NotLeader { leader: None } => Health::Stalled,
        _ => Health::Fine,
    }
}
