//! The conflicts that wait to be added to the answers of claims. An upstream's task notes them for its callers.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use palisade_client_core::Conflict;
use palisade_types::{Reply, SessionId, Ticket};

/// The most entries in one generation of a [`Latest`].
const GENERATION_MAX: usize = 4_096;

pub(super) type Claim = (SessionId, Ticket);

#[derive(Default)]
pub(super) struct Warnings {
    /// Lets callers skip the lock. The channel that carries an answer orders this flag before the caller's read.
    has_any: AtomicBool,
    claims: Mutex<Latest<Claim, Conflict>>,
}

impl Warnings {
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Latest<Claim, Conflict>) -> T) -> T {
        let mut claims = self.claims.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut claims);
        self.has_any.store(!claims.is_empty(), Ordering::Relaxed);
        result
    }

    /// A grant takes its conflict. A queued claim leaves it for the grant.
    pub(super) fn of(&self, reply: &Reply) -> Option<Conflict> {
        if !self.has_any.load(Ordering::Relaxed) {
            return None;
        }
        self.change(|claims| match reply {
            Reply::Granted { session, ticket, .. } => claims.remove(&(*session, *ticket)),
            Reply::GrantedWithNote(grant) => claims.remove(&(grant.session, grant.ticket)),
            Reply::Queued { session, ticket, .. } => claims.get_mut(&(*session, *ticket)).cloned(),
            _ => None,
        })
    }
}

/// A map that keeps the entries of the last two generations.
pub(super) struct Latest<K, V> {
    young: HashMap<K, V>,
    old: HashMap<K, V>,
}

impl<K, V> Default for Latest<K, V> {
    fn default() -> Self {
        Latest { young: HashMap::new(), old: HashMap::new() }
    }
}

impl<K: Hash + Eq, V> Latest<K, V> {
    fn is_empty(&self) -> bool {
        self.young.is_empty() && self.old.is_empty()
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        if self.young.len() >= GENERATION_MAX {
            self.end_generation();
        }
        self.old.remove(&key);
        self.young.insert(key, value);
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.young.get_mut(key).or_else(|| self.old.get_mut(key))
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        if self.is_empty() {
            return None;
        }
        self.young.remove(key).or_else(|| self.old.remove(key))
    }

    pub(super) fn end_generation(&mut self) {
        self.old = std::mem::take(&mut self.young);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entries_make_room_for_new_ones() {
        let mut latest = Latest::default();
        (0..=2 * GENERATION_MAX).for_each(|key| latest.insert(key, ()));
        let kept = (0..=2 * GENERATION_MAX).filter(|key| latest.get_mut(key).is_some());
        assert!(kept.eq(GENERATION_MAX..=2 * GENERATION_MAX));
    }
}
