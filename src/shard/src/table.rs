//! A map that is never iterated, and grows without ever moving all that it has at once.

use core::borrow::Borrow;
use core::hash::{BuildHasher, Hash};

use foldhash::fast::FixedState;
use palisade_machine::Index;

#[derive(Debug)]
pub(crate) struct Table<K, V> {
    entries: Index<(K, V)>,
    hasher: FixedState,
}

impl<K: Eq + Hash, V> Default for Table<K, V> {
    fn default() -> Table<K, V> {
        Table::new(0)
    }
}

impl<K: Eq + Hash, V> Table<K, V> {
    /// An empty one. The seed changes nothing that can be seen.
    pub(crate) fn new(seed: u64) -> Table<K, V> {
        Table { entries: Index::default(), hasher: FixedState::with_seed(seed) }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    #[inline]
    pub(crate) fn get(&self, key: K) -> Option<&V> {
        self.find(&key)
    }

    /// The same by a borrowed form of the key.
    #[inline]
    pub(crate) fn find<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.find(self.hasher.hash_one(key), |entry| entry.0.borrow() == key).map(|entry| &entry.1)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        self.entries.find_mut(self.hasher.hash_one(&key), |entry| entry.0 == key).map(|entry| &mut entry.1)
    }

    /// The value of the key if it is there, and perhaps another one: it finds the place without reading it.
    #[inline]
    pub(crate) fn guess(&self, key: K) -> Option<&V> {
        self.entries.find(self.hasher.hash_one(key), |_| true).map(|entry| &entry.1)
    }

    /// Adds a key that is not there.
    pub(crate) fn insert(&mut self, key: K, value: V) {
        let Table { entries, hasher } = self;
        entries.insert(hasher.hash_one(&key), (key, value), |entry| hasher.hash_one(&entry.0));
    }

    /// All entries in no order, for whoever takes the table apart.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = (K, V)> {
        self.entries.into_entries()
    }

    /// Takes a key out.
    pub(crate) fn remove(&mut self, key: K) -> Option<V> {
        self.entries.remove(self.hasher.hash_one(&key), |entry| entry.0 == key).map(|entry| entry.1)
    }
}
