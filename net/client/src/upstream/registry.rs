//! Registers the resources that a proxy's acquires do not register themselves, and reports conflicts. No acquire waits
//! for that. A pair of resource and key is not reported again for a while. It is sent again soon only if it has a
//! conflict, so that the warnings to callers end when the conflict does.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_client_core::Conflict;
use palisade_client_core::upstream::{Answer, CallId, Failure};
use palisade_types::{ClusterId, Key, Name, Reply, Time};
use palisade_wire::{ClaimConflict, Request};

use super::warnings::{Claim, Latest, Warnings};
use crate::system::throttle::Throttle;

/// A generation of remembered pairs ends at this size or age. The cluster may lose a pair, as when its key is retired.
const PAIRS_MAX: usize = 200_000;
const AGE_MAX: Duration = Duration::from_secs(600);
/// The most registrations that an upstream has on their way. A further pair waits for its next acquire.
const SENDING_MAX: usize = 4_096;
/// After this time, the next acquire of a pair with a conflict registers the pair again.
const RECHECK: Duration = Duration::from_secs(1);

/// What all upstreams of a proxy remember about resources.
#[derive(Clone)]
pub struct Registry {
    hasher: RandomState,
    warn: fn(&Key, &Conflict),
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    sent: Recent,
    reported: Recent,
    conflicts: u64,
    lines: Throttle,
}

impl Registry {
    /// Creates a registry that logs conflicts with `warn`.
    pub fn new(warn: fn(&Key, &Conflict)) -> Registry {
        Registry { hasher: RandomState::new(), warn, state: Arc::default() }
    }

    /// Returns the number of conflicts that were found, including those that were not logged.
    pub fn conflicts(&self) -> u64 {
        self.state().conflicts
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn report(&self, now: Time, key: &Key, conflict: &Conflict) {
        let (pair, mut state) = (self.hasher.hash_one((&conflict.resource, key)), self.state());
        if state.reported.insert(pair, now) {
            state.conflicts += 1;
            if state.lines.allows(now) {
                (self.warn)(key, conflict);
            }
        }
    }
}

/// The registrations and conflicts of one upstream. The leader names another key only to an identity that may read it,
/// so upstreams never share a conflict.
pub(super) struct Registrations {
    registry: Registry,
    /// It differs for each upstream, so an identity without permission cannot keep the pair of another off the record.
    hasher: RandomState,
    sending: HashMap<CallId, (Claim, Name, Key)>,
    /// The conflicts that registrations have found, by pair, and when to register each pair again.
    found: Latest<u64, (Conflict, Time)>,
    pub(super) warnings: Arc<Warnings>,
    /// The cluster that the conflicts belong to, and the end of the current generation of warnings.
    cluster: Option<ClusterId>,
    until: Time,
}

impl Registrations {
    pub(super) fn new(registry: Registry) -> Registrations {
        let (hasher, sending, found, warnings) = Default::default();
        Registrations { registry, hasher, sending, found, warnings, cluster: None, until: Time::ZERO }
    }

    /// Forgets the conflicts of a cluster that was replaced, and the old warnings that no grant has taken.
    pub(super) fn expire(&mut self, now: Time, cluster: Option<ClusterId>) {
        if std::mem::replace(&mut self.cluster, cluster) != cluster {
            self.found = Latest::default();
            self.warnings.change(std::mem::take);
        }
        if now >= self.until {
            self.until = now + AGE_MAX;
            self.warnings.change(Latest::end_generation);
        }
    }

    /// Notes the conflict of an acquire that has registered its own resource.
    pub(super) fn pushed(&mut self, now: Time, pushed: ClaimConflict) {
        let ClaimConflict { session, ticket, key, resource, keys, other } = pushed;
        let conflict = Conflict { resource, other, keys };
        self.registry.report(now, &key, &conflict);
        self.warnings.change(|claims| claims.insert((session, ticket), conflict));
    }

    /// Warns a claim of the conflict that its pair last had. Returns the request to send as `call`, if the pair is due.
    pub(super) fn begin(
        &mut self,
        now: Time,
        call: CallId,
        claim: Claim,
        resource: &Name,
        key: &Key,
    ) -> Option<Request> {
        let pair = self.hasher.hash_one((resource, key));
        let has_room = self.sending.len() < SENDING_MAX;
        let is_due = match self.found.get_mut(&pair) {
            Some((conflict, due)) => {
                self.warnings.change(|claims| claims.insert(claim, conflict.clone()));
                let is_due = has_room && now >= *due;
                if is_due {
                    *due = now + RECHECK;
                }
                is_due
            }
            None => has_room && self.registry.state().sent.insert(pair, now),
        };
        is_due.then(|| {
            self.sending.insert(call, (claim, resource.clone(), key.clone()));
            Request::ClaimResource { resource: resource.clone(), key: key.clone() }
        })
    }

    pub(super) fn end(&mut self, now: Time, call: CallId, result: Result<Answer, Failure>) {
        let Some((claim, resource, key)) = self.sending.remove(&call) else { return };
        let pair = self.hasher.hash_one((&resource, &key));
        match result.map(|answer| answer.reply) {
            // The other key is named only to a caller that may read it.
            Ok(Reply::ResourceClaimed { keys, other: Some(other), .. }) => {
                let conflict = Conflict { resource, other, keys };
                self.registry.report(now, &key, &conflict);
                self.warnings.change(|claims| claims.insert(claim, conflict.clone()));
                self.found.insert(pair, (conflict, now + RECHECK));
            }
            Ok(_) => self.forget(pair, claim),
            Err(Failure::Refused(why)) if why.is_final() || why.limit_kind().is_some() => {
                self.forget(pair, claim)
            }
            Err(_) => self.registry.state().sent.remove(pair),
        }
    }

    /// The pair has no conflict that this identity may know of.
    fn forget(&mut self, pair: u64, claim: Claim) {
        if let Some((Conflict { resource, other, .. }, _)) = self.found.remove(&pair) {
            // The other key was probably retired, so the cluster must be told if a client still uses that key.
            self.registry.state().sent.remove(self.hasher.hash_one((&resource, &other)));
            self.warnings.change(|claims| claims.remove(&claim));
        }
    }
}

/// Hashes of pairs. A collision costs one pair its record or its warning until the generation ends.
#[derive(Default)]
struct Recent {
    young: HashSet<u64, foldhash::fast::FixedState>,
    old: HashSet<u64, foldhash::fast::FixedState>,
    until: Time,
}

impl Recent {
    /// Returns whether the pair is new.
    fn insert(&mut self, pair: u64, now: Time) -> bool {
        if self.young.len() >= PAIRS_MAX || now >= self.until {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.until = now + AGE_MAX;
        }
        !self.old.contains(&pair) && self.young.insert(pair)
    }

    fn remove(&mut self, pair: u64) {
        self.young.remove(&pair);
        self.old.remove(&pair);
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::{Epoch, Fence, Refusal, Revision, SessionId, Ticket};

    use super::*;

    fn name(text: &str) -> Name {
        Name::new(text).unwrap()
    }

    fn claim(ticket: u64) -> Claim {
        (SessionId::default(), Ticket(ticket))
    }

    /// Begins an acquire of the key `two`, and returns whether a registration goes with it.
    fn acquire(by: &mut Registrations, now: Time, ticket: u64) -> bool {
        by.begin(now, CallId(1), claim(ticket), &name("db"), &name("two")).is_some()
    }

    fn registered(other: Option<&str>) -> Result<Answer, Failure> {
        let reply = Reply::ResourceClaimed { revision: Revision(1), keys: 2, other: other.map(name) };
        Ok(Answer { reply, signature: None })
    }

    fn is_grant_warned(by: &Registrations, ticket: u64) -> bool {
        let ((session, ticket), fence) =
            (claim(ticket), Fence::new(name("two"), Epoch(1), Epoch(1)).unwrap());
        by.warnings.of(&Reply::Granted { session, ticket, fence }).is_some_and(|it| it.other == name("one"))
    }

    fn push(to: &mut Registrations, ticket: u64) {
        let ((session, ticket), key, resource) = (claim(ticket), name("two"), name("db"));
        to.pushed(Time::ZERO, ClaimConflict { session, ticket, key, resource, keys: 2, other: name("one") });
    }

    #[test]
    fn a_pushed_conflict_goes_to_its_own_claim_and_upstream_until_it_expires() {
        let registry = Registry::new(|_, _| ());
        let [mut one, other] = [registry.clone(), registry].map(Registrations::new);
        (1..=3).for_each(|ticket| push(&mut one, ticket));
        assert!(!is_grant_warned(&other, 1) && !is_grant_warned(&one, 4));
        assert_eq!([is_grant_warned(&one, 1), is_grant_warned(&one, 1)], [true, false]);
        one.expire(Time::ZERO, None);
        assert!(is_grant_warned(&one, 2));
        one.expire(Time::ZERO + AGE_MAX, None);
        assert!(!is_grant_warned(&one, 3));
    }

    #[test]
    fn a_late_registration_warns_the_next_acquire_of_the_same_upstream() {
        let registry = Registry::new(|_, _| ());
        let [mut one, mut other] = [registry.clone(), registry].map(Registrations::new);
        assert!(acquire(&mut one, Time::ZERO, 1) && !is_grant_warned(&one, 1));
        one.end(Time::ZERO, CallId(1), registered(Some("one")));
        assert!(!acquire(&mut one, Time::ZERO, 2) && is_grant_warned(&one, 2));
        assert!(acquire(&mut other, Time::ZERO, 3) && !is_grant_warned(&other, 3));
    }

    #[test]
    fn warnings_end_when_a_later_registration_names_no_other_key() {
        for result in [registered(None), Err(Failure::Refused(Refusal::not_allowed("no")))] {
            let (mut one, later) = (Registrations::new(Registry::new(|_, _| ())), Time::ZERO + RECHECK);
            acquire(&mut one, Time::ZERO, 1);
            one.end(Time::ZERO, CallId(1), registered(Some("one")));
            assert!(is_grant_warned(&one, 1));
            assert_eq!([acquire(&mut one, later, 2), acquire(&mut one, later, 3)], [true, false]);
            one.end(later, CallId(1), result);
            assert!(!acquire(&mut one, later + RECHECK, 4));
            assert!(!is_grant_warned(&one, 2) && !is_grant_warned(&one, 4));
        }
    }

    #[test]
    fn a_retired_key_that_is_used_again_is_registered_again() {
        let (mut one, later) = (Registrations::new(Registry::new(|_, _| ())), Time::ZERO + RECHECK);
        let retired = |by: &mut Registrations| {
            by.begin(later, CallId(2), claim(9), &name("db"), &name("one")).is_some()
        };
        assert_eq!([retired(&mut one), retired(&mut one)], [true, false]);
        acquire(&mut one, Time::ZERO, 1);
        one.end(Time::ZERO, CallId(1), registered(Some("one")));
        acquire(&mut one, later, 2);
        one.end(later, CallId(1), registered(None));
        assert_eq!([retired(&mut one), retired(&mut one)], [true, false]);
    }

    #[test]
    fn the_conflicts_of_a_replaced_cluster_are_forgotten() {
        let mut one = Registrations::new(Registry::new(|_, _| ()));
        acquire(&mut one, Time::ZERO, 1);
        one.end(Time::ZERO, CallId(1), registered(Some("one")));
        one.expire(Time::ZERO, Some(ClusterId(7)));
        acquire(&mut one, Time::ZERO, 2);
        assert!(!is_grant_warned(&one, 1) && !is_grant_warned(&one, 2));
    }

    #[test]
    fn a_pair_is_remembered_for_two_generations_however_often_it_is_used() {
        let mut sent = Recent::default();
        let is_new = [0, 5, 11, 15, 22].map(|minutes| sent.insert(7, Time::from_millis(minutes * 60_000)));
        assert_eq!(is_new, [true, false, false, false, true]);
    }

    #[test]
    fn a_pair_is_sent_again_after_an_outage_and_a_refusal_stops_only_its_own_identity() {
        let (registry, name) = (Registry::new(|_, _| ()), Name::new("db").unwrap());
        let [mut one, mut other] = [registry.clone(), registry].map(Registrations::new);
        let sends =
            |by: &mut Registrations| by.begin(Time::ZERO, CallId(1), claim(1), &name, &name).is_some();
        for failure in [Failure::Unavailable, Failure::Refused(Refusal::not_allowed("no"))] {
            assert_eq!([sends(&mut one), sends(&mut one)], [true, false]);
            one.end(Time::ZERO, CallId(1), Err(failure));
        }
        assert_eq!([sends(&mut one), sends(&mut other)], [false, true]);
    }
}
