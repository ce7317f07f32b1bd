//! Maps and queues whose state at a freeze is given piece by piece while they change.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::ops::{Bound, Deref};

use crate::containers::garbage::Garbage;

/// A map: keys behind `given` are still to be given, with the values they had.
pub(crate) struct FrozenMap<K, V> {
    given: Option<K>,
    left: usize,
    /// Keys that changed since, with what they had.
    saved: BTreeMap<K, Option<V>>,
}

impl<K: Ord + Clone, V: Clone> FrozenMap<K, V> {
    pub(crate) fn new(map: &BTreeMap<K, V>) -> FrozenMap<K, V> {
        FrozenMap { given: None, left: map.len(), saved: BTreeMap::new() }
    }

    /// To be called before a key changes, with what it has.
    pub(crate) fn keep(&mut self, key: &K, before: Option<&V>) {
        let is_due = self.left > 0 && self.given.as_ref().is_none_or(|given| key > given);
        if is_due && !self.saved.contains_key(key) {
            self.saved.insert(key.clone(), before.cloned());
        }
    }

    /// The next entries, until they have so many bytes. `None` when all were given.
    pub(crate) fn give(
        &mut self,
        live: &BTreeMap<K, V>,
        bytes_max: usize,
        size: impl Fn(&K, &V) -> usize,
    ) -> Option<Vec<(K, V)>> {
        if self.left == 0 {
            return None;
        }
        let from = (self.given.as_ref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut live = live.range(from).peekable();
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while self.left > 0 && bytes < bytes_max {
            let is_saved = match (self.saved.first_key_value(), live.peek()) {
                (Some((saved, _)), Some((key, _))) => saved <= key,
                (saved, _) => saved.is_some(),
            };
            let entry = if is_saved {
                let (key, value) = self.saved.pop_first()?;
                if live.peek().is_some_and(|(live, _)| **live == key) {
                    live.next();
                }
                value.map(|value| (key, value))
            } else {
                live.next().map(|(key, value)| (key.clone(), value.clone()))
            };
            if let Some((key, value)) = entry {
                bytes += size(&key, &value);
                entries.push((key, value));
                self.left -= 1;
            }
        }
        self.given = entries.last().map(|(key, _)| key.clone());
        Some(entries)
    }
}

impl<K: Send + Sync + 'static, V: Send + Sync + 'static> FrozenMap<K, V> {
    pub(crate) fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.saved);
    }
}

/// A map that keeps its own freeze up to date. It is read like the map inside.
pub(crate) struct FreezableMap<K, V> {
    live: BTreeMap<K, V>,
    frozen: Option<Box<FrozenMap<K, V>>>,
}

impl<K, V> Default for FreezableMap<K, V> {
    fn default() -> Self {
        FreezableMap { live: BTreeMap::new(), frozen: None }
    }
}

impl<K, V> Deref for FreezableMap<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &BTreeMap<K, V> {
        &self.live
    }
}

impl<K: Ord + Clone + Send + Sync + 'static, V: Clone + Send + Sync + 'static> FreezableMap<K, V> {
    /// The map, for a change of this one key.
    fn changing(&mut self, key: &K) -> &mut BTreeMap<K, V> {
        if let Some(frozen) = &mut self.frozen {
            frozen.keep(key, self.live.get(key));
        }
        &mut self.live
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.changing(&key).insert(key, value)
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.changing(key).remove(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.changing(key).get_mut(key)
    }

    pub(crate) fn freeze(&mut self) {
        self.frozen = Some(Box::new(FrozenMap::new(&self.live)));
    }

    /// See [`FrozenMap::give`].
    pub(crate) fn give(&mut self, bytes_max: usize, size: impl Fn(&K, &V) -> usize) -> Option<Vec<(K, V)>> {
        self.frozen.as_mut()?.give(&self.live, bytes_max, size)
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        if let Some(frozen) = self.frozen.take() {
            frozen.discard(garbage);
        }
    }

    pub(crate) fn discard(mut self, garbage: &mut Garbage) {
        self.thaw(garbage);
        garbage.add(self.live);
    }
}

/// A queue that grows at its end, shrinks at its front and is never changed between.
pub(crate) struct FrozenQueue<T> {
    len: usize,
    given: usize,
    /// How many have left since the freeze, and those of them still to be given.
    gone: usize,
    saved: VecDeque<T>,
}

impl<T: Clone> FrozenQueue<T> {
    /// Of a queue that has so many now.
    pub(crate) fn new(len: usize) -> FrozenQueue<T> {
        FrozenQueue { len, given: 0, gone: 0, saved: VecDeque::new() }
    }

    /// To be called when the first has left.
    pub(crate) fn keep(&mut self, first: &T) {
        if (self.given..self.len).contains(&self.gone) {
            self.saved.push_back(first.clone());
        }
        self.gone += 1;
    }

    /// The next ones, until they have so many bytes; `live` gives those that are in the queue now. `None` when all
    /// were given.
    pub(crate) fn give<'a>(
        &mut self,
        live: impl Fn(usize) -> Option<&'a T>,
        bytes_max: usize,
        size: impl Fn(&T) -> usize,
    ) -> Option<Vec<T>>
    where
        T: 'a,
    {
        if self.given == self.len {
            return None;
        }
        let (mut items, mut bytes) = (Vec::new(), 0);
        while self.given < self.len && bytes < bytes_max {
            let item = match self.given.checked_sub(self.gone) {
                None => self.saved.pop_front()?,
                Some(at) => live(at)?.clone(),
            };
            self.given += 1;
            bytes += size(&item);
            items.push(item);
        }
        Some(items)
    }
}

impl<T: Send + Sync + 'static> FrozenQueue<T> {
    pub(crate) fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.saved);
    }
}
