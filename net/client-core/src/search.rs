//! The search for a server that does what is needed: who is dialed next, when, and how long it may take.
//!
//! When a leader dies, all its clients search at once. So whoever can wait does, where it is and without asking
//! again; attempts have jitter, and grow rarer and more patient the more of them fail. A session that is about to
//! run out goes before all that: no pause takes more than a quarter of what is left of it, and no wait for a
//! server more than half. Each sign of life from that server begins a new wait.

use ::core::time::Duration;
use alloc::string::String;
use palisade_types::{NodeId, Rng, Time};

use crate::api::LinkId;
use crate::config::CoreConfig;
use crate::net::{Link, Net};

/// How often in a row hints are followed at once. Beyond that they are followed with a pause.
const HOPS_MAX: u32 = 4;
/// A patience or pause that grows is doubled so many times at most.
const DOUBLED_MAX: u32 = 2;
/// After a sign of life from a queue, a client stays for this and twice the time that it has waited.
const QUEUED: Duration = Duration::from_secs(3);
/// A leader that has failed us, and is still named, is believed to be gone for so many election timeouts.
const ELECTIONS: u32 = 3;

/// So often in a row a client comes again to a leader without room. Then it asks another node whether that still
/// leads.
const TURNS_MAX: u32 = 3;

/// Why a server is dialed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Why {
    /// It was the next in turn.
    Turn,
    /// Another node, or it itself, has said that it leads.
    Leads,
    /// It led, and the connection broke: that may be all that has happened.
    Broke,
}

/// A server that was full.
#[derive(Debug)]
pub(crate) struct Door {
    address: String,
    opens: Time,
}

impl Net {
    /// Whom to dial, and why.
    pub(crate) fn choose(&mut self, now: Time) -> (String, Why) {
        let (preferred, why) =
            self.prefer.take().map_or((None, Why::Turn), |(address, why)| (Some(address), why));
        let full = &self.full;
        let open = |address: &str| opens(full, address) <= now;
        let address = self.places.take(preferred.as_deref(), open);
        let why = if preferred.as_ref() == Some(&address) { why } else { Why::Turn };
        (address, why)
    }

    /// How long a server may take to accept a connection, and again to greet.
    pub(crate) fn patience(&self, why: Why, config: &CoreConfig, left: Duration) -> Duration {
        // A leader that has just been named lives, and may be slow because everybody comes to it. If it drops a
        // connection's first packet, the second comes after a second.
        let slow = u32::from(why == Why::Leads);
        let rounds = self.timeouts / self.places.len();
        let usual = config.dial_timeout.saturating_mul(1 << (rounds + slow).min(DOUBLED_MAX));
        usual.min(half(left, config))
    }

    /// The server has done its part of a handshake, so it lives, and gets the longest time to greet. In a crowd, to
    /// leave now would waste its work and add another handshake.
    pub(crate) fn secured(&mut self, now: Time, link: LinkId, config: &CoreConfig, left: Duration) {
        self.extend(link, now + config.dial_timeout.saturating_mul(1 << DOUBLED_MAX).min(half(left, config)));
    }

    /// The server has given a sign of life from its queue of handshakes. A session needs the leader, and when all clients
    /// have lost it at once, to leave only adds to the crowd. So it stays until the next sign is overdue, and these come
    /// ever more rarely. Whoever has no session may be served elsewhere.
    pub(crate) fn queued(&mut self, now: Time, link: LinkId, config: &CoreConfig, left: Duration) {
        let Some(current) = self.link.as_ref().filter(|_| left < Duration::MAX) else { return };
        let waited = now.since(current.heard);
        self.extend(link, now + (QUEUED + 2 * waited).min(half(left, config)));
    }

    fn extend(&mut self, link: LinkId, until: Time) {
        if let Some(link) = self.link.as_mut().filter(|current| current.id == link) {
            link.give_up = link.give_up.max(until);
        }
    }

    /// How long to wait, at a node that knows no leader, to be told of one. An election takes between one and two
    /// of its timeouts, so whoever has lost a leader waits for longer than that. Whoever comes anew has no reason to
    /// think that there is an election: that node may be cut off from the others.
    pub(crate) fn election_patience(&self, config: &CoreConfig, left: Duration, rng: &mut Rng) -> Duration {
        let least = (self.election / 2).saturating_mul(1 << self.failures.min(DOUBLED_MAX));
        jittered(least.max(config.backoff_min), rng).min(half(left, config))
    }

    /// A server did what it was asked: the search is over.
    pub(crate) fn succeeded(&mut self) {
        self.failures = 0;
        self.timeouts = 0;
        self.hops = 0;
        self.failed = None;
        self.strangers.clear();
        self.places.succeeded(self.link.as_ref().is_some_and(Link::is_to_leader));
    }

    /// A server did not answer in time: that counts as much as if all had failed, unless it is not known that there is
    /// one.
    pub(crate) fn timed_out(&mut self) {
        if self.link.as_ref().is_some_and(|link| self.places.soon(&link.endpoint).is_some()) {
            return;
        }
        self.timeouts = self.timeouts.saturating_add(1);
        self.failures = self.failures.saturating_add(self.places.len() - 1);
    }

    /// Plans the next attempt after a server failed.
    pub(crate) fn failed(&mut self, now: Time, link: &Link, config: &CoreConfig, rng: &mut Rng) {
        self.rest(now, config, rng);
        let address = link.endpoint.clone();
        if self.opens(&address) > now {
            return; // it lives, and has no room
        }
        if link.up().is_none() {
            self.places.is_silent(now, &address);
            if link.why == Why::Leads {
                // Only one, and then the usual way has its turn again: it may have failed for a moment.
                self.prefer = self.places.take_other_way(now, &address).map(|other| (other, Why::Turn));
            }
        }
        self.failed = Some((address, now));
        if link.why == Why::Broke {
            // The leader is gone, and so say all its clients at this moment. There is none before the others have
            // noticed, so there is time not to come to them all at once.
            let spread = Duration::from_nanos(rng.below(palisade_types::time::nanos(self.election / 2)));
            self.rest_until = self.rest_until.max(now + spread);
        }
    }

    /// Plans to come back to a leader whose connection broke.
    pub(crate) fn come_back(&mut self, now: Time, link: &Link, config: &CoreConfig, rng: &mut Rng) {
        self.prefer = Some((link.endpoint.clone(), Why::Broke));
        self.rest(now, config, rng);
    }

    /// Plans to dial the same server again at once. Nothing has failed.
    pub(crate) fn redial(&mut self, now: Time, link: &Link) {
        let why = if link.is_to_leader() { Why::Leads } else { Why::Turn };
        self.prefer = Some((link.endpoint.clone(), why));
        self.rest_until = now;
    }

    /// Plans the next attempt after a server named the leader, or knew none.
    pub(crate) fn hinted(
        &mut self,
        now: Time,
        from: Option<NodeId>,
        leader: Option<NodeId>,
        config: &CoreConfig,
        rng: &mut Rng,
    ) {
        let target = leader.and_then(|leader| self.places.way_to(leader));
        let failed = |address: &str| {
            self.has_failed(address, now, config.backoff_max) || self.places.is_shut(now, address)
        };
        let Some(target) = target.filter(|a| !failed(a) && self.opens(a) <= now) else {
            self.rest(now, config, rng);
            return;
        };
        self.prefer = Some((target.into(), Why::Leads));
        self.hops += 1;
        if leader == from || self.hops > HOPS_MAX {
            self.rest(now, config, rng);
            return;
        }
        self.rest_until = now;
    }

    fn has_failed(&self, address: &str, now: Time, within: Duration) -> bool {
        self.failed.as_ref().is_some_and(|(bad, since)| bad == address && now < *since + within)
    }

    /// When there is no sense in going to the leader that is named, or none is: until when to wait for news.
    pub(crate) fn wait_for_news(
        &self,
        now: Time,
        leader: Option<NodeId>,
        config: &CoreConfig,
        left: Duration,
        rng: &mut Rng,
    ) -> Option<Time> {
        if let Some(address) = leader.and_then(|leader| self.places.way_to(leader)) {
            if self.places.is_shut(now, address) && self.places.has_other_way() {
                return None;
            }
            let opens = self.opens(address);
            if opens > now {
                return Some(opens.min(now + half(left, config)));
            }
            if !self.has_failed(address, now, config.backoff_max.max(self.election * ELECTIONS)) {
                return None;
            }
        }
        Some(now + self.election_patience(config, left, rng))
    }

    /// A server has said who leads. A successor of the leader that was named before has been elected a moment ago, so it
    /// lives. If it has failed us, it was busy with the others who have lost that leader.
    pub(crate) fn hear_of(&mut self, leader: Option<NodeId>) {
        if leader.is_some_and(|leader| self.named.replace(leader).is_some_and(|before| before != leader)) {
            self.failed = None;
        }
    }

    /// Whoever is named as the leader, it is worth going there, whatever was before.
    pub(crate) fn forgive(&mut self, leader: Option<NodeId>) {
        self.failed = None;
        if let Some(address) = leader.and_then(|leader| self.places.way_to(leader)) {
            self.full.retain(|door| door.address != address);
        }
    }

    /// The server connected has no room, and says when to come again.
    pub(crate) fn no_room(&mut self, now: Time, pause: Duration, rng: &mut Rng) {
        let Some(address) = self.link.as_ref().map(|link| link.endpoint.clone()) else { return };
        let late = Duration::from_nanos(rng.below(palisade_types::time::nanos(pause / 4)));
        self.full.retain(|door| door.opens > now && door.address != address);
        self.full.push(Door { address, opens: now + pause + late });
    }

    /// When a server that was full is worth another attempt.
    fn opens(&self, address: &str) -> Time {
        opens(&self.full, address)
    }

    /// Plans to come again when the leader connected has said that it may have room, if it still is the leader as
    /// far as one can know. Otherwise another node is to be asked.
    pub(crate) fn await_room(&mut self, link: &Link) -> bool {
        if !link.is_to_leader() || self.turned_away == TURNS_MAX {
            return false;
        }
        self.turned_away += 1;
        let address = link.endpoint.clone();
        self.rest_until = self.opens(&address);
        self.prefer = Some((address, Why::Leads));
        true
    }

    /// A pause that grows with every round of failures, with jitter; until somebody has room, if all are full.
    fn rest(&mut self, now: Time, config: &CoreConfig, rng: &mut Rng) {
        let rounds = self.failures / self.places.len();
        self.failures = self.failures.saturating_add(1);
        let room = self.places.addresses().map(|address| self.opens(address)).min().unwrap_or(now);
        self.rest_until = room.max(now + backoff(config, rounds, rng));
    }

    /// Shortens the pause that was planned, if there is not much left of a session.
    pub(crate) fn hurry(&mut self, now: Time, left: Duration, config: &CoreConfig) {
        self.rest_until = self.rest_until.min(now + (left / 4).max(config.backoff_min / 2));
    }
}

/// When a server that was full is worth another attempt.
fn opens(full: &[Door], address: &str) -> Time {
    full.iter().find(|door| door.address == address).map_or(Time::ZERO, |door| door.opens)
}

/// The most that one server may take of what is left of a session.
fn half(left: Duration, config: &CoreConfig) -> Duration {
    (left / 2).max(config.backoff_min)
}

/// Between half and all of `backoff_min` doubled `times` times, at most `backoff_max`.
pub(crate) fn backoff(config: &CoreConfig, times: u32, rng: &mut Rng) -> Duration {
    growing(config, config.backoff_max, times, rng)
}

/// The same up to another longest pause.
pub(crate) fn growing(config: &CoreConfig, longest: Duration, times: u32, rng: &mut Rng) -> Duration {
    let full = config.backoff_min.saturating_mul(1 << times.min(16)).min(longest);
    jittered(full / 2, rng)
}

/// Between the duration and twice as much.
pub(crate) fn jittered(least: Duration, rng: &mut Rng) -> Duration {
    least + up_to(least, rng)
}

/// Any duration up to this one.
pub(crate) fn up_to(most: Duration, rng: &mut Rng) -> Duration {
    Duration::from_nanos(rng.below(palisade_types::time::nanos(most).saturating_add(1)))
}
