//! Registers the resources that a proxy's acquires do not register themselves, and reports conflicts. No acquire waits
//! for that. A pair of resource and key is not sent or reported again for a while.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_client_core::Conflict;
use palisade_client_core::upstream::{Answer, CallId, Failure};
use palisade_types::{Key, Name, Reply, Time};
use palisade_wire::Request;

use crate::system::throttle::Throttle;

/// A generation of remembered pairs ends at this size or age. The cluster may lose a pair, as when its key is retired.
const PAIRS_MAX: usize = 200_000;
const AGE_MAX: Duration = Duration::from_secs(600);
/// The most registrations that an upstream has on their way. A further pair waits for its next acquire.
const SENDING_MAX: usize = 4_096;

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

    pub(super) fn report(&self, now: Time, key: &Key, conflict: &Conflict) {
        let (pair, mut state) = (self.hasher.hash_one((&conflict.resource, key)), self.state());
        if state.reported.insert(pair, now) {
            state.conflicts += 1;
            if state.lines.allows(now) {
                (self.warn)(key, conflict);
            }
        }
    }
}

/// The registrations of one upstream.
pub(super) struct Registrations {
    pub(super) registry: Registry,
    /// It differs for each upstream, so an identity without permission cannot keep the pair of another off the record.
    hasher: RandomState,
    sending: HashMap<CallId, (Name, Key)>,
}

impl Registrations {
    pub(super) fn new(registry: Registry) -> Registrations {
        Registrations { registry, hasher: RandomState::new(), sending: HashMap::new() }
    }

    /// Returns the request to send as `call`, if the pair is due.
    pub(super) fn begin(&mut self, now: Time, call: CallId, resource: &Name, key: &Key) -> Option<Request> {
        let pair = self.hasher.hash_one((resource, key));
        (self.sending.len() < SENDING_MAX && self.registry.state().sent.insert(pair, now)).then(|| {
            self.sending.insert(call, (resource.clone(), key.clone()));
            Request::ClaimResource { resource: resource.clone(), key: key.clone() }
        })
    }

    pub(super) fn end(&mut self, now: Time, call: CallId, result: Result<Answer, Failure>) {
        let Some((resource, key)) = self.sending.remove(&call) else { return };
        match result.map(|answer| answer.reply) {
            // The other key is named only to a caller that may read it.
            Ok(Reply::ResourceClaimed { keys, other: Some(other), .. }) => {
                self.registry.report(now, &key, &Conflict { resource, other, keys });
            }
            Ok(_) => {}
            Err(Failure::Refused(why)) if why.is_final() || why.limit_kind().is_some() => {}
            Err(_) => self.registry.state().sent.remove(self.hasher.hash_one((&resource, &key))),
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
    use palisade_types::Refusal;

    use super::*;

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
        let sends = |by: &mut Registrations| by.begin(Time::ZERO, CallId(1), &name, &name).is_some();
        for failure in [Failure::Unavailable, Failure::Refused(Refusal::not_allowed("no"))] {
            assert_eq!([sends(&mut one), sends(&mut one)], [true, false]);
            one.end(Time::ZERO, CallId(1), Err(failure));
        }
        assert_eq!([sends(&mut one), sends(&mut other)], [false, true]);
    }
}
