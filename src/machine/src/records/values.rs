//! Ephemeral and lasting keys with their values: found and listed in the order of the keys, and ephemeral ones by
//! the session that put them. Their names are a space of their own, apart from those of locks.
//!
//! Puts are rare beside acquires, so these are plain maps, and nothing of them stands in the records that
//! acquires work on but the number of a session's keys.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::num::NonZeroU64;

use palisade_types::limits::VALUE_COST;
use palisade_types::{Cause, Key, Name, Revision, Ticket};

use crate::containers::frozen::{FrozenMap, FrozenQueue};
use crate::containers::garbage::Garbage;
use crate::containers::prefix::with_prefix;
use crate::containers::queue::Queue;

/// What a key holds.
#[derive(Clone)]
pub(crate) struct Value {
    pub(crate) bytes: Arc<[u8]>,
    /// The session's id within the shard, or [`LASTING`], and the owner tag of the last writer.
    pub(crate) session: Revision,
    pub(crate) owner: Option<Name>,
    /// The revisions of the first put and of the last.
    pub(crate) created: Revision,
    pub(crate) modified: Revision,
    /// Why its session ended, if it has: the key waits for a sweep.
    pub(crate) ending: Option<Cause>,
    pub(crate) registration: Option<Registration>,
}

/// The mark of a key that its client puts again whenever it is gone.
#[derive(Clone, Copy)]
pub(crate) struct Registration {
    pub(crate) id: NonZeroU64,
    /// Of the last put. Its session loses this ticket when somebody else takes the key.
    pub(crate) ticket: Ticket,
}

/// In place of the session of a key that has none.
pub(crate) const LASTING: Revision = Revision(0);

impl Value {
    pub(crate) fn is_lasting(&self) -> bool {
        self.session == LASTING
    }

    /// What the key and the value add to the account of the state.
    pub(crate) fn cost(&self, key: &Key) -> i64 {
        (VALUE_COST + size(key, self)).cast_signed()
    }
}

/// A number of keys, and the bytes of their names and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Total {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
}

/// All keys.
#[derive(Default)]
pub(crate) struct Values {
    by_key: BTreeMap<Key, Value>,
    /// The keys of each live session that has some.
    by_session: BTreeMap<Revision, BTreeSet<Key>>,
    /// Those of ended sessions, first to go first.
    ending: Queue<Key>,
    /// Of the ephemeral keys, and of the lasting ones.
    totals: [Total; 2],
    frozen: Option<Box<FrozenMap<Key, Value>>>,
    frozen_ending: Option<Box<FrozenQueue<Key>>>,
}

fn size(key: &Key, value: &Value) -> u64 {
    (key.len() + value.bytes.len()) as u64
}

impl Values {
    /// Adds a key to the total of its kind (1), or takes it out (-1).
    fn count(&mut self, key: &Key, value: &Value, sign: i64) {
        let total = &mut self.totals[usize::from(value.is_lasting())];
        total.keys = total.keys.strict_add_signed(sign);
        total.bytes = total.bytes.strict_add_signed(sign * size(key, value) as i64);
    }

    fn keep(&mut self, key: &Key) {
        if let Some(frozen) = &mut self.frozen {
            frozen.keep(key, self.by_key.get(key));
        }
    }

    pub(crate) fn freeze(&mut self) {
        self.frozen = Some(Box::new(FrozenMap::new(&self.by_key)));
        self.frozen_ending = Some(Box::new(FrozenQueue::new(self.ending.len())));
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        if let Some(frozen) = self.frozen.take() {
            frozen.discard(garbage);
        }
        if let Some(frozen) = self.frozen_ending.take() {
            frozen.discard(garbage);
        }
    }

    pub(crate) fn discard(mut self, garbage: &mut Garbage) {
        self.thaw(garbage);
        garbage.add(self.by_key);
        garbage.add(self.by_session.into_values().flatten());
        garbage.add(self.ending.into_iter());
    }

    /// The next keys and values of the freeze.
    pub(crate) fn give(&mut self, bytes_max: usize) -> Option<Vec<(Key, Value)>> {
        let cost = |key: &Key, value: &Value| 72 + size(key, value) as usize;
        self.frozen.as_mut()?.give(&self.by_key, bytes_max, cost)
    }

    /// The next of those that waited for a sweep at the freeze.
    pub(crate) fn give_ending(&mut self, bytes_max: usize) -> Option<Vec<Key>> {
        self.frozen_ending.as_mut()?.give(|at| self.ending.get(at), bytes_max, |key| 8 + key.len())
    }

    /// The next of a snapshot's keys. False if they do not ascend.
    pub(crate) fn restore(&mut self, key: Key, value: Value) -> bool {
        let is_next = self.by_key.last_key_value().is_none_or(|(last, _)| *last < key);
        self.count(&key, &value, 1);
        if value.ending.is_none() && !value.is_lasting() {
            self.by_session.entry(value.session).or_default().insert(key.clone());
        }
        self.by_key.insert(key, value);
        is_next
    }

    /// The next of a snapshot's keys that wait for a sweep. False if it is none.
    pub(crate) fn restore_ending(&mut self, key: Key) -> bool {
        let waits = self.by_key.get(&key).is_some_and(|value| value.ending.is_some());
        self.ending.push_back(key);
        waits
    }

    /// The live sessions that have keys, and how many.
    pub(crate) fn owners(&self) -> impl Iterator<Item = (Revision, u32)> {
        self.by_session.iter().map(|(&session, keys)| (session, keys.len() as u32))
    }

    /// The keys of a live session.
    pub(crate) fn keys_of(&self, session: Revision) -> impl Iterator<Item = &Key> {
        self.by_session.get(&session).into_iter().flatten()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn ending_len(&self) -> usize {
        self.ending.len()
    }

    pub(crate) fn ephemeral(&self) -> Total {
        self.totals[0]
    }

    pub(crate) fn lasting(&self) -> Total {
        self.totals[1]
    }

    /// Bytes of all names and values.
    pub(crate) fn bytes(&self) -> u64 {
        self.ephemeral().bytes + self.lasting().bytes
    }

    pub(crate) fn find(&self, key: &str) -> Option<&Value> {
        self.by_key.get(key)
    }

    /// Puts a lasting value, or one of a live session, in the place of what the key had; returns that.
    pub(crate) fn insert(&mut self, key: Key, value: Value) -> Option<Value> {
        self.keep(&key);
        self.count(&key, &value, 1);
        if !value.is_lasting() {
            self.by_session.entry(value.session).or_default().insert(key.clone());
        }
        let session = value.session;
        let before = self.by_key.insert(key.clone(), value);
        if let Some(before) = &before {
            self.count(&key, before, -1);
            if before.session != session {
                self.disown(before.session, &key);
            }
        }
        before
    }

    /// Takes a key away, which is not among those that wait for a sweep.
    pub(crate) fn remove(&mut self, key: &Key) -> Option<Value> {
        self.keep(key);
        let value = self.by_key.remove(key)?;
        self.count(key, &value, -1);
        self.disown(value.session, key);
        Some(value)
    }

    fn disown(&mut self, session: Revision, key: &Key) {
        let Some(keys) = self.by_session.get_mut(&session) else { return };
        keys.remove(key);
        if keys.is_empty() {
            self.by_session.remove(&session);
        }
    }

    /// The keys of a session that ends, in order: they are no longer found by it.
    pub(crate) fn take_keys(&mut self, session: Revision) -> BTreeSet<Key> {
        self.by_session.remove(&session).unwrap_or_default()
    }

    /// Puts a key of an ended session among those that wait for a sweep.
    pub(crate) fn leave(&mut self, key: Key, cause: Cause) {
        self.keep(&key);
        let value = self.by_key.get_mut(&key).expect("a session's keys are there");
        value.ending = Some(cause);
        self.ending.push_back(key);
    }

    /// The next key to go in a sweep, no longer among those that wait.
    pub(crate) fn next_ending(&mut self) -> Option<Key> {
        let first = self.ending.pop_front()?;
        if let Some(frozen) = &mut self.frozen_ending {
            frozen.keep(&first);
        }
        Some(first)
    }

    /// The keys with this prefix from behind `after`, in order.
    pub(crate) fn after<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&'a Key, &'a Value)> {
        with_prefix(&self.by_key, prefix, after)
    }

    /// All of them, in the order of their keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Key, &Value)> {
        self.by_key.iter()
    }

    /// Those that wait for a sweep, first to go first.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn ending(&self) -> impl Iterator<Item = &Key> {
        self.ending.iter()
    }

    /// Asserts that the indexes agree. `live` gives how many keys a live session counts as its own.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self, live: impl Fn(Revision) -> Option<u32>) {
        let mut totals = [Total::default(); 2];
        for (key, value) in &self.by_key {
            let total = &mut totals[usize::from(value.is_lasting())];
            *total = Total { keys: total.keys + 1, bytes: total.bytes + size(key, value) };
            assert!(value.created <= value.modified, "a key is put before it is put again");
            let listed = self.by_session.get(&value.session).is_some_and(|keys| keys.contains(key));
            let is_owned = value.ending.is_none() && !value.is_lasting();
            assert_eq!(listed, is_owned, "{key} is its session's, lasting, or about to go");
            assert_eq!(live(value.session).is_some(), listed, "E1: {key} and its session live together");
        }
        assert_eq!(self.totals, totals);
        for (&session, keys) in &self.by_session {
            assert_eq!(live(session), Some(keys.len() as u32), "session {session} counts its keys");
            assert!(!keys.is_empty());
        }
        let listed: usize = self.by_session.values().map(BTreeSet::len).sum();
        assert_eq!((listed + self.ending.len()) as u64, self.ephemeral().keys, "every key is in one place");
        assert!(self.ending.iter().all(|key| self.by_key.get(key).is_some_and(|v| v.ending.is_some())));
    }
}
