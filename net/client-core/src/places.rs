//! The addresses at which nodes are sought: those that the client was given, and those by which the nodes know each
//! other.
//!
//! The two need not be the same, nor need the second be reachable from here. Names stand for addresses, ports are mapped,
//! a load balancer stands before all nodes. So an address that was learnt never takes the turn of one that was given, it
//! is given up soon as long as none of its kind has ever answered, and then the given ones are asked on.

use ::core::time::Duration;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{NodeId, Time};
use palisade_wire::Member;

/// How long a learnt address may take to accept a connection, where others may lead to the same node. Twice as long after
/// each failure.
const SOON: Duration = Duration::from_millis(400);
/// So long it is left alone then. Twice as long after each failure, too.
const SHUT: Duration = Duration::from_secs(1);
/// They are doubled so many times at most.
const DOUBLED_MAX: u32 = 3;

/// Who was met at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Met {
    Nobody,
    One(NodeId),
    /// One and another: it leads to any of them.
    Several,
}

/// An address.
#[derive(Debug)]
struct Place {
    address: String,
    met: Met,
    /// It was dialed since a server last did what it was asked, in this round through all.
    tried: bool,
    /// How often nobody has answered there since then.
    silences: u32,
    /// How often it was tried instead of another way, since a leader last did what it was asked.
    stood_in: u32,
    /// Not to be gone to before, though a node is said to be there.
    shut_until: Time,
}

impl Place {
    fn new(address: &str) -> Place {
        Place {
            address: address.into(),
            met: Met::Nobody,
            tried: false,
            silences: 0,
            stood_in: 0,
            shut_until: Time::ZERO,
        }
    }
}

/// All of them.
#[derive(Debug)]
pub(crate) struct Places {
    /// The given ones, then those learnt.
    all: Vec<Place>,
    given: usize,
    /// Whose turn it was last.
    cursor: usize,
    members: Vec<Member>,
    /// Some learnt address has answered, so the others can be reached too.
    learnt_answer: bool,
    /// Whoever answered last named a leader: then there is one to be found, and the given addresses are enough.
    leader_named: bool,
}

impl Places {
    pub(crate) fn new(given: &[String], cursor: usize) -> Places {
        Places {
            all: given.iter().map(|address| Place::new(address)).collect(),
            given: given.len(),
            cursor,
            members: Vec::new(),
            learnt_answer: false,
            leader_named: false,
        }
    }

    /// Takes what a server says of who belongs to its cluster.
    pub(crate) fn learn(&mut self, members: Vec<Member>) {
        let mut before = self.all.split_off(self.given);
        for member in &members {
            if self.position(&member.address).is_none() {
                let known = before.iter().position(|place| place.address == member.address);
                let place = known.map(|at| before.swap_remove(at));
                self.all.push(place.unwrap_or_else(|| Place::new(&member.address)));
            }
        }
        self.members = members;
        self.cursor %= self.all.len();
    }

    /// Whoever answers next belongs to another cluster.
    pub(crate) fn forget_members(&mut self) {
        self.members.clear();
        self.all.iter_mut().for_each(|place| place.met = Met::Nobody);
    }

    pub(crate) fn len(&self) -> u32 {
        self.all.len() as u32
    }

    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|place| &*place.address)
    }

    /// Whether as many addresses as make a majority were given, all lead to strangers, and no other leads anywhere.
    pub(crate) fn lead_only_to(&self, strangers: &BTreeSet<String>) -> bool {
        let (given, learnt) = self.all.split_at(self.given);
        given.len() > self.members.len() / 2
            && given.iter().all(|place| strangers.contains(&place.address))
            && learnt.iter().all(|place| place.silences > 0 || strangers.contains(&place.address))
    }

    fn position(&self, address: &str) -> Option<usize> {
        self.all.iter().position(|place| place.address == address)
    }

    /// The node that was asked for is at this address, as far as is known.
    pub(crate) fn way_to(&self, node: NodeId) -> Option<&str> {
        let met = self.all[..self.given].iter().find(|place| place.met == Met::One(node));
        let named = || self.members.iter().find(|member| member.node == node).map(|member| &*member.address);
        met.map(|place| &*place.address).or_else(named)
    }

    /// A proxy may fail while its node lives. So these stand in for it by turns: other addresses where that node was
    /// met, its own, and the given ones that may lead to any node.
    pub(crate) fn take_other_way(&mut self, now: Time, failed: &str) -> Option<String> {
        let Met::One(node) = self.all[self.position(failed)?].met else { return None };
        let own = self.members.iter().find(|member| member.node == node);
        let own = own.and_then(|member| self.position(&member.address)).map(|at| &self.all[at]);
        let ways = own.into_iter().chain(self.detours()).filter(|place| {
            let is_another_s = matches!(place.met, Met::One(other) if other != node);
            place.address != failed && !is_another_s && !self.is_shut(now, &place.address)
        });
        // The first of equals.
        let address = ways.min_by_key(|place| (place.stood_in, place.met != Met::One(node)))?.address.clone();
        let at = self.position(&address)?;
        self.all[at].stood_in = self.all[at].stood_in.saturating_add(1);
        Some(address)
    }

    /// A node has answered at an address, and names a leader or does not.
    pub(crate) fn meet(&mut self, address: &str, node: NodeId, leader_named: bool) {
        let Some(at) = self.position(address) else { return };
        let place = &mut self.all[at];
        place.met = match place.met {
            Met::Nobody => Met::One(node),
            Met::One(before) if before == node => Met::One(node),
            _ => Met::Several,
        };
        self.learnt_answer |= at >= self.given;
        self.leader_named = leader_named;
        self.cursor = at;
    }

    /// Takes the address that is preferred, or else the next in turn: of those that are `open` the first that was not tried
    /// in this round, and given ones before those that may lead nowhere.
    pub(crate) fn take(&mut self, preferred: Option<&str>, open: impl Fn(&str) -> bool) -> String {
        let len = self.all.len();
        let rank = |at: &usize| {
            let (place, doubtful) = (&self.all[*at], self.is_doubtful_at(*at));
            (!open(&place.address), doubtful && self.leader_named, place.tried, doubtful, place.silences)
        };
        // The first of equals.
        let next = (1..=len).map(|step| (self.cursor + step) % len).min_by_key(rank);
        let at = preferred.and_then(|address| self.position(address)).or(next).unwrap_or_default();
        if self.all[at].tried {
            self.begin_round();
        }
        // When it fails, the one behind it is next; but a doubtful one has no turn to lose.
        if !self.is_doubtful_at(at) {
            self.cursor = at;
        }
        self.all[at].tried = true;
        self.all[at].address.clone()
    }

    /// All have their turn again.
    fn begin_round(&mut self) {
        self.all.iter_mut().for_each(|place| place.tried = false);
    }

    /// A server did what it was asked.
    pub(crate) fn succeeded(&mut self, leads: bool) {
        for place in &mut self.all {
            (place.tried, place.silences) = (false, 0);
            if leads {
                place.stood_in = 0;
            }
        }
    }

    /// Whether an address may lead nowhere from here, and its node be reached by another one.
    fn is_doubtful_at(&self, at: usize) -> bool {
        at >= self.given && !self.learnt_answer && self.detours().next().is_some()
    }

    fn doubtful(&self, address: &str) -> Option<&Place> {
        self.position(address).filter(|at| self.is_doubtful_at(*at)).map(|at| &self.all[at])
    }

    /// How long an address may take to accept a connection, if it may lead nowhere.
    pub(crate) fn soon(&self, address: &str) -> Option<Duration> {
        self.doubtful(address).map(|place| SOON * (1 << place.silences.min(DOUBLED_MAX)))
    }

    /// Whether there is no sense in going to an address at present, though a node is said to be there.
    pub(crate) fn is_shut(&self, now: Time, address: &str) -> bool {
        self.doubtful(address).is_some_and(|place| now < place.shut_until)
    }

    /// Nobody has answered at an address.
    pub(crate) fn is_silent(&mut self, now: Time, address: &str) {
        let Some(at) = self.position(address) else { return };
        let place = &mut self.all[at];
        place.shut_until = now + SHUT * (1 << place.silences.min(DOUBLED_MAX));
        place.silences += 1;
        self.leader_named &= at >= self.given;
    }

    /// Given addresses that are not the nodes' own, so that one cannot know to whom they lead.
    fn detours(&self) -> impl Iterator<Item = &Place> {
        let is_own = |place: &&Place| self.members.iter().any(|member| member.address == place.address);
        self.all[..self.given].iter().filter(move |place| !is_own(place))
    }

    /// Whether a given address may lead to a node that was not found yet.
    pub(crate) fn has_other_way(&self) -> bool {
        let mut detours = self.detours();
        let is_alone = self.detours().nth(1).is_none();
        detours.any(|place| is_alone || !place.tried || place.met == Met::Several)
    }
}
