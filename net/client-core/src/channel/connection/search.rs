//! Where the main link goes next, and when.
//!
//! News of a newer leader takes it there at once. When it ends otherwise, the next goes
//! 1. to the same address, if the leader is there and only dropped the link or had no room, three times at most;
//! 2. to the leader that the node has named, unless its address has just failed;
//! 3. to the best address of any node, there to learn who leads.
//!
//! Where a side link stands, that one is promoted and nothing is dialed.

use ::core::time::Duration;
use palisade_types::{NodeId, Time};
use palisade_wire::RefusedReason;

use super::{Change, Command, Connection, Demand, Left, Need};
use crate::channel::endpoints::{Endpoints, Health};
use crate::channel::link::{Link, Peer, Stage};
use crate::io::{LinkError, LinkId};
use crate::timeouts::{Wait, backoff, doubled, jittered, timeout, up_to};

/// So many hints in a row are followed without a pause.
const REDIRECTS_MAX: u32 = 4;
/// So often in a row a leader is dialed again. Then another node is asked whether it still leads.
const RETRIES_MAX: u32 = 3;
/// For how long a client whose leader's link broke waits at its standbys for news, before it dials that leader again …
const NEWS_WAIT: Duration = Duration::from_millis(50);
/// … and at least for how long if it only holds something. A node that is killed with 10,000 sockets takes half a second
/// to close them, and all that a crowd does before the news come is work in vain.
const NEWS_WAIT_OF_HOLDER: Duration = Duration::from_secs(1);
/// A leader that was not reached is tried again as after so many failed rounds.
const UNREACHED_ROUNDS: u32 = 4;

/// Why an address is dialed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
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
    /// Those that a pause followed, or would have. Pauses double with each round through all addresses.
    failures: u32,
    redirects: u32,
    /// Since another node was asked, too.
    retries: u32,
    /// Those after which another address was tried.
    moves: u32,
    /// Those that were dialed while a follower could have relayed them.
    ways: usize,
}

#[derive(Debug)]
pub(super) struct Search {
    pub(super) reason: Reason,
    /// When the next link is dialed.
    pub(super) dial_at: Time,
    /// The same if somebody waits for an answer.
    haste_at: Time,
    /// When to stop waiting for news at a node that does not lead. `FAR` elsewhere. It outlasts the call that began the
    /// wait, because otherwise calls that are shorter than the wait would never get away from that node.
    pub(super) leave_at: Time,
    streak: Streak,
    /// Whom the last node to greet or push took for the leader.
    named: Option<Option<NodeId>>,
    /// The leader of the newest term, until the main link has followed.
    news: Option<NodeId>,
    /// The node that the main link was left for.
    aim: Option<NodeId>,
    /// What was left of the shortest lease at the last dial.
    left_at_dial: Duration,
}

impl Search {
    pub(super) fn new(now: Time) -> Search {
        Search {
            reason: Reason::Ranked,
            dial_at: now,
            haste_at: now,
            leave_at: Time::FAR,
            streak: Streak::default(),
            named: None,
            news: None,
            aim: None,
            left_at_dial: Duration::MAX,
        }
    }

    pub(super) fn leader_changed(&mut self, before: Peer) {
        // If it led until this moment, an election is due, and worth waiting for.
        self.streak.failures = self.streak.failures.max(before.leads().into());
        self.leave_at = Time::FAR;
    }

    /// Counts an attempt at a leader that has several ways. Returns how many came before.
    pub(super) fn next_way(&mut self) -> usize {
        self.streak.ways += 1;
        self.streak.ways - 1
    }

    pub(super) fn go_at_once(&mut self, now: Time, reason: Reason) {
        (self.reason, self.dial_at, self.haste_at) = (reason, now, now);
    }
}

/// What is to be done with the main link.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// It goes to this node, which can serve.
    Switch(NodeId),
    /// Its node does not lead. It stays there for a while, or leaves.
    Seek(Peer),
    /// There is none.
    Dial,
}

impl<T> Connection<T> {
    pub(crate) fn due_step(&mut self, now: Time, need: Need) -> Option<Step> {
        let follower = self.peer().filter(|peer| !peer.leads());
        if follower.is_none() {
            self.search.leave_at = Time::FAR;
        }
        let is_time = self.search.leave_at == Time::FAR || now >= self.search.leave_at;
        let is_missing = need.link && self.link.is_none() && now >= self.search.dial_at;
        let switch = self.better_node(need).map(Step::Switch);
        switch
            .or(follower.filter(|_| is_time && need.leaves_follower()).map(Step::Seek))
            .or(is_missing.then_some(Step::Dial))
    }

    pub(crate) fn step(
        &mut self,
        now: Time,
        step: Step,
        (need, demand): (Need, Demand),
        endpoints: &mut Endpoints,
    ) -> Option<Change<T>> {
        match step {
            Step::Switch(node) => self.switch(now, node, need, endpoints).map(Change::Left),
            Step::Seek(peer) => self.seek(now, peer, (need, demand), endpoints).map(Change::Left),
            Step::Dial => self.dial(now, demand, endpoints).map(Change::Promoted),
        }
    }

    /// A node that can serve, if that of the main link cannot.
    fn better_node(&self, need: Need) -> Option<NodeId> {
        if !need.link || need.is_pinned || self.search.aim.is_some() {
            return None;
        }
        let (main, mut sides) = (self.peer(), self.sides.peers());
        if !need.leader {
            // A leader that is replaced and does not say so has fallen silent.
            let has_replaced = |side: &Peer, main: Peer| {
                need.standbys > 0 && side.term > main.term && side.leader.is_some_and(|new| new != main.node)
            };
            return sides.find(|side| main.is_none_or(|main| has_replaced(side, main))).map(|side| side.node);
        }
        let is_current = |peer: &Peer| peer.leads() && peer.term >= self.term;
        if main.as_ref().is_some_and(is_current) {
            return None;
        }
        let news = self.search.news.filter(|leader| main.is_none_or(|main| main.node != *leader));
        sides.find(is_current).map(|side| side.node).or(news)
    }

    /// A node has said who leads. If that is news, the main link goes there.
    pub(super) fn note_news(&mut self, peer: Peer, endpoints: &mut Endpoints) {
        if peer.term > self.term && peer.leader.is_some() {
            self.note_leader(peer.leader, true, endpoints);
            self.search.news = peer.leader;
        }
        self.note_term(peer);
    }

    /// A leader is new if a node says so, or if another or none was named before.
    pub(super) fn note_leader(&mut self, leader: Option<NodeId>, is_news: bool, endpoints: &mut Endpoints) {
        let has_changed = self.search.named.replace(leader).is_some_and(|before| before != leader);
        if let Some(leader) = leader.filter(|_| is_news || has_changed) {
            endpoints.clear_backoff(leader);
        }
    }

    /// The main link has a node.
    pub(super) fn joined(&mut self, peer: Peer) {
        if peer.leader.is_some() && peer.term >= self.term {
            self.search.news = None;
        }
        self.note_term(peer);
        self.close_twin(peer.node);
    }

    fn switch(&mut self, now: Time, node: NodeId, need: Need, endpoints: &mut Endpoints) -> Option<Left<T>> {
        self.search.news = None;
        let address = match self.sides.address_of(node) {
            Some(address) => address.into(),
            None => {
                let route = endpoints.route(node)?;
                // The link that is being made may lead there too.
                let is_dialing = self.link.is_some() && self.peer().is_none();
                if is_dialing && (route.address == self.address || endpoints.is_unproven(route)) {
                    return None;
                }
                route.address.clone()
            }
        };
        let keeps = need.leader && self.is_worth_keeping(need, endpoints);
        let left = self.leave(now, LinkError::NotLeader { leader: Some(node) }, keeps);
        self.search.go_at_once(now, if need.leader { Reason::Named } else { Reason::Ranked });
        (self.address, self.search.aim) = (address, Some(node));
        left
    }

    /// Leaves a node that does not lead, once there is no more sense in waiting there.
    fn seek(
        &mut self,
        now: Time,
        peer: Peer,
        (need, demand): (Need, Demand),
        endpoints: &mut Endpoints,
    ) -> Option<Left<T>> {
        let keeps = self.is_worth_keeping(need, endpoints);
        if self.search.leave_at == Time::FAR {
            // With its link kept, to try the leader again costs no news.
            if let Some(leader) = peer.leader.filter(|_| keeps) {
                let rounds = UNREACHED_ROUNDS + self.search.streak.failures / endpoints.count();
                endpoints.retry_unreached(leader, now + backoff(&self.config, rounds, &mut self.rng));
            }
            self.search.leave_at = self.wait_for_leader(now, peer, demand.left, endpoints).unwrap_or(now);
        }
        if now < self.search.leave_at {
            return None;
        }
        let error = LinkError::NotLeader { leader: peer.leader };
        self.end(now, error, keeps, demand, endpoints)
    }

    /// Until when to stay at a node that does not lead, to be told of a new leader there. `None`: leave it now.
    fn wait_for_leader(
        &mut self,
        now: Time,
        peer: Peer,
        left: Duration,
        endpoints: &Endpoints,
    ) -> Option<Time> {
        let Some(usual) = peer.leader.and_then(|leader| endpoints.route(leader)) else {
            // Whoever has lost a leader waits out an election. To a newcomer it is as likely that this node is cut off.
            let least = doubled(endpoints.election / 2, self.search.streak.failures, 2);
            let wait = jittered(least.max(self.config.backoff_min), &mut self.rng);
            return Some(now + timeout(Wait::For(wait), &self.config, left));
        };
        // The failure of an unproven address says nothing of its node, which may be found behind an alias.
        let best =
            endpoints.best(now, peer.leader, &self.address).filter(|_| !endpoints.is_unproven(usual))?;
        Some(best.not_before).filter(|until| *until > now)
    }

    /// Makes the next main link. Returns its node, if that has greeted already.
    fn dial(&mut self, now: Time, demand: Demand, endpoints: &mut Endpoints) -> Option<Peer> {
        if self.search.aim.is_none()
            && self.search.reason != Reason::Named
            && let Some(better) = endpoints.instead_of(now, &self.address)
        {
            (self.address, self.search.reason) = (better.address.clone(), Reason::Ranked);
        }
        let relay = if demand.leader { self.next_relay(now, endpoints) } else { None };
        let wait = match endpoints.get(&self.address) {
            Some(endpoint) if endpoints.is_unproven(endpoint) && relay.is_none() => {
                Wait::Unproven { failures: endpoint.failures }
            }
            _ => self.wait_for_answer(endpoints),
        };
        let (due, aim) = (now + timeout(wait, &self.config, demand.left), self.search.aim.take());
        self.search.left_at_dial = demand.left;
        if aim.is_none() {
            self.check_sides(now);
        }
        let side = if relay.is_none() { self.take_side(now, aim, endpoints) } else { None };
        let Some(mut link) = side else {
            let id = endpoints.next_link();
            self.link.insert(Link::new(id, now, due)).relay = relay;
            self.commands.push_back(Command::Dial(id, self.address.clone()));
            return None;
        };
        match link.peer() {
            None => link.due = link.due.min(due),
            Some(peer) if aim.is_some() => {
                if demand.leader {
                    link.hear(Some(peer.node), Some(self.term));
                }
                let trial = Wait::Promoted { is_awaited: demand.is_awaited };
                link.doubt(now, timeout(trial, &self.config, demand.left));
            }
            Some(_) => {}
        }
        let peer = self.link.insert(link).peer()?;
        self.joined(peer);
        Some(peer)
    }

    /// The node has served a request: the search is over.
    pub(crate) fn served(&mut self, endpoints: &mut Endpoints) {
        let leader = self.peer().filter(|peer| peer.leads());
        if let Some(leader) = leader.filter(|leader| self.sides.peers().all(|side| side.term <= leader.term))
        {
            // Terms begin anew with a cluster that is made anew.
            self.term = leader.term;
        }
        if ::core::mem::take(&mut self.search.streak) != Streak::default() {
            endpoints.record_success(leader.is_some());
        }
    }

    /// Somebody begins to wait for an answer: a pause that was meant for a mere holder ends.
    pub(crate) fn hurry(&mut self) {
        self.search.dial_at = self.search.haste_at;
    }

    /// Replaces a link, to show new credentials. The main link goes to the same address at once, and its side links
    /// follow in their time. Nothing has failed.
    pub(crate) fn redial(&mut self, now: Time, id: LinkId) -> Option<Left<T>> {
        if self.main_link() != Some(id) {
            self.renew_side(id);
            return None;
        }
        self.search.go_at_once(now, if self.is_at_leader() { Reason::Named } else { Reason::Ranked });
        self.commands.push_back(Command::Hangup(id));
        self.keep_sides(0);
        self.leave(now, LinkError::Closed, false)
    }

    fn is_at_leader(&self) -> bool {
        self.peer().map_or(self.search.reason != Reason::Ranked, Peer::leads)
    }

    /// Gives the main link up, and plans the next.
    pub(crate) fn close(
        &mut self,
        now: Time,
        error: LinkError,
        demand: Demand,
        endpoints: &mut Endpoints,
    ) -> Option<Left<T>> {
        // A side link that has died unnoticed says nothing of its node. Neither does an attempt that had only the last
        // moments of one lease, and avoiding the node for it could cost the next lease too.
        let is_inconclusive = match error {
            LinkError::Silent => self.link.as_ref()?.is_doubted(),
            LinkError::Timeout => self.search.left_at_dial < demand.left && demand.left < Duration::MAX,
            _ => false,
        };
        if is_inconclusive {
            self.search.go_at_once(now, if self.is_at_leader() { Reason::Named } else { Reason::Ranked });
            return self.leave(now, error, false);
        }
        self.end(now, error, false, demand, endpoints)
    }

    /// The link ceases to be the main link. It is closed, or kept as a side link.
    pub(super) fn leave(&mut self, now: Time, error: LinkError, keeps: bool) -> Option<Left<T>> {
        let mut link = self.link.take()?;
        let unanswered = link.disown(|_| true);
        self.search.leave_at = Time::FAR;
        self.sides.main_left();
        if keeps {
            self.demote(now, link);
        } else if error != LinkError::Closed {
            self.commands.push_back(Command::Hangup(link.id));
        }
        Some(Left { endpoint: self.address.clone(), error, unanswered })
    }

    fn end(
        &mut self,
        now: Time,
        error: LinkError,
        keeps: bool,
        demand: Demand,
        endpoints: &mut Endpoints,
    ) -> Option<Left<T>> {
        let retry = self.retry(&error, demand, endpoints);
        let link = self.link.as_ref()?;
        let (health, has_greeted) = (health(link, &error), link.peer().is_some());
        // The leader is gone, and so say all its clients at this moment. Those that only hold something have time not to
        // come to the others all at once.
        let is_gone = retry.is_none() && self.search.reason == Reason::Broke && health == Health::Down;
        let spread = if is_gone { up_to(endpoints.election / 2, &mut self.rng) } else { Duration::ZERO };
        if retry != Some(Reason::Broke) {
            self.record_end(now, &error, spread, demand, endpoints)?;
        }
        let left = self.leave(now, error, keeps)?;
        let streak = &mut self.search.streak;
        // A node that does not answer in time may be overloaded: that counts as a whole round.
        if left.error == LinkError::Timeout
            && endpoints.get(&self.address).is_some_and(|e| !endpoints.is_unproven(e))
        {
            streak.failures = streak.failures.saturating_add(endpoints.count() - 1);
            streak.moves = streak.moves.saturating_add(endpoints.count() - 1);
        }
        streak.retries = retry.map_or(0, |_| streak.retries + 1);
        self.search.reason = retry.unwrap_or_else(|| self.choose(now, &left.error, endpoints));
        let (mut haste, mut pause) = self.pauses(now, endpoints);
        if retry == Some(Reason::Broke) && has_greeted && self.sides.is_any_up() {
            (haste, pause) = (haste.max(NEWS_WAIT), pause.max(jittered(NEWS_WAIT_OF_HOLDER, &mut self.rng)));
        }
        let longest = (demand.left / 4).max(self.config.backoff_min / 2);
        self.search.haste_at = now + haste.min(longest);
        self.search.dial_at = now + if demand.is_awaited { haste } else { pause.max(spread) }.min(longest);
        Some(left)
    }

    /// Why to dial the same address again, if the leader is there and did not get to serve.
    fn retry(&self, error: &LinkError, demand: Demand, endpoints: &Endpoints) -> Option<Reason> {
        let has_failed_before = self.sides.allowed.is_some()
            && endpoints.get(&self.address).is_some_and(|endpoint| endpoint.is_unreached());
        let reason = match (error, self.link.as_ref()?.stage) {
            (LinkError::Closed, Stage::Greeting) if !has_failed_before => Reason::Broke,
            // It would have told of another leader.
            (LinkError::Closed, Stage::Up(_)) => Reason::Broke,
            (LinkError::NotLeader { leader }, Stage::Up(peer)) if *leader == Some(peer.node) => Reason::Named,
            (LinkError::Refused { reason: RefusedReason::Full, .. }, _) if !demand.any_node => Reason::Named,
            _ => return None,
        };
        (demand.leader && self.is_at_leader() && self.search.streak.retries < RETRIES_MAX).then_some(reason)
    }

    /// Notes how the main link has ended, and for how long to avoid its address.
    fn record_end(
        &mut self,
        now: Time,
        error: &LinkError,
        spread: Duration,
        demand: Demand,
        endpoints: &mut Endpoints,
    ) -> Option<()> {
        let link = self.link.as_ref()?;
        let (health, short) = (health(link, error), self.config.backoff_max);
        // If a leader has died, all nodes notice within this. One that they still name then is worth another attempt.
        let election = (2 * endpoints.election).max(short);
        let unproven = endpoints.get(&self.address).filter(|endpoint| endpoints.is_unproven(endpoint));
        let avoid = match (health, error, unproven) {
            (Health::Full, ..) => {
                let asked = link.retry_after.unwrap_or(short);
                asked + up_to(asked / 4, &mut self.rng)
            }
            (Health::Fine, ..) => short,
            (.., Some(unproven)) => doubled(election, unproven.failures, 2),
            // A leader that is cut off from its followers keeps talking, so its last word says nothing.
            (_, LinkError::Timeout | LinkError::Silent, _) => {
                (link.oldest().unwrap_or(link.heard) + election).since(now).max(short)
            }
            // A hello can be lost like any answer. Only several in a row suggest a load balancer whose node is dead.
            (_, LinkError::Closed, _)
                if matches!(link.stage, Stage::Greeting) && self.search.streak.retries == 0 =>
            {
                short
            }
            _ => election,
        };
        // A node that shows that it is at work has a crowd or a slow disk, and so would the next leader.
        let is_unreached = match error {
            LinkError::Silent => now.since(link.heard) >= self.config.silence_timeout / 2,
            LinkError::Timeout if link.is_in_line => false,
            _ => health == Health::Down && !(unproven.is_some() && matches!(link.stage, Stage::Dialing)),
        };
        // Something lives there, and an attempt costs little time, so a lease that runs out has room for many.
        let is_quick = matches!(error, LinkError::Closed | LinkError::NotLeader { .. })
            && !matches!(link.stage, Stage::Dialing);
        let left = if is_quick { demand.left / 4 } else { demand.left };
        let not_before = now + timeout(Wait::For(spread + avoid), &self.config, left);
        // All clients of a dead leader fail together. They must not ask for relays before the followers have noticed.
        let noticed = Wait::For((link.silent_since() + endpoints.election).since(now));
        let relay_at = is_unreached.then(|| now + timeout(noticed, &self.config, demand.left / 2));
        endpoints.record_end(&self.address, health, not_before, relay_at);
        Some(())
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

    /// The pause before the address that was picked is dialed: for who waits for an answer, and for who does not. The
    /// former makes none in the first round.
    fn pauses(&mut self, now: Time, endpoints: &Endpoints) -> (Duration, Duration) {
        let Search { streak, reason, .. } = &mut self.search;
        if *reason == Reason::Named && streak.retries == 0 && streak.redirects < REDIRECTS_MAX {
            streak.redirects += 1;
            return (Duration::ZERO, Duration::ZERO);
        }
        let rounds = streak.failures / endpoints.count();
        streak.failures = streak.failures.saturating_add(1);
        streak.moves = streak.moves.saturating_add(u32::from(*reason != Reason::Broke));
        let full = endpoints.get(&self.address).filter(|next| next.health == Health::Full);
        let asked = full.map_or(now, |next| next.not_before).since(now);
        let pause = backoff(&self.config, rounds, &mut self.rng).max(asked);
        (if streak.moves < endpoints.count() { asked } else { pause }, pause)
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
