//! A hash table that never moves all of its entries at once.
//!
//! A plain table moves everything into one twice its size whenever it is full: with a million entries that
//! is a quarter of a second, within a single command, on all replicas at the same entry of the log. This one
//! is many small tables, and grows by splitting one at a time (linear hashing). Which of them an entry is in follows from
//! its hash. There are no more tables than the entries need, so the list of tables stays in the CPU's caches.

use alloc::vec::Vec;

use hashbrown::HashTable;

/// The entries of a table on average. The table that is split next has up to twice as many.
const PER_PART: usize = 320;
/// Of a hash: the tables use the lowest bits and the highest seven.
const PART_BITS_AT: u32 = 32;

/// Entries found by their hash, which the caller knows of each. There is no order to depend on.
#[derive(Debug)]
pub struct Index<T> {
    parts: Vec<HashTable<T>>,
    /// The bits that are needed to number the parts.
    mask: usize,
    len: usize,
}

impl<T> Default for Index<T> {
    fn default() -> Index<T> {
        Index { parts: alloc::vec![HashTable::new()], mask: 0, len: 0 }
    }
}

impl<T> Index<T> {
    #[inline]
    fn part(&self, hash: u64) -> usize {
        let part = (hash >> PART_BITS_AT) as usize & self.mask;
        part & self.mask >> u32::from(part >= self.parts.len())
    }

    /// How many entries there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entry with this hash that is meant.
    #[inline]
    pub fn find(&self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<&T> {
        self.parts[self.part(hash)].find(hash, is_it)
    }

    /// The same, to change it; not what its hash is made of.
    #[inline]
    pub fn find_mut(&mut self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let part = self.part(hash);
        self.parts[part].find_mut(hash, is_it)
    }

    /// Adds an entry that is not there. `hash_of` tells the hashes of entries that have to move.
    pub fn insert(&mut self, hash: u64, entry: T, hash_of: impl Fn(&T) -> u64) {
        if self.len == PER_PART * self.parts.len() {
            self.divide(&hash_of);
        }
        let part = self.part(hash);
        self.parts[part].insert_unique(hash, entry, hash_of);
        self.len += 1;
    }

    /// Takes an entry out.
    pub fn remove(&mut self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<T> {
        let part = self.part(hash);
        let (entry, _) = self.parts[part].find_entry(hash, is_it).ok()?.remove();
        self.len -= 1;
        Some(entry)
    }

    #[cold]
    fn divide(&mut self, hash_of: &impl Fn(&T) -> u64) {
        let new = self.parts.len();
        self.mask |= new;
        self.parts.push(HashTable::with_capacity(PER_PART));
        for entry in
            core::mem::replace(&mut self.parts[new & self.mask >> 1], HashTable::with_capacity(PER_PART))
        {
            let hash = hash_of(&entry);
            let part = self.part(hash);
            self.parts[part].insert_unique(hash, entry, hash_of);
        }
    }

    /// Its entries in no order, for whoever takes it apart.
    pub fn into_entries(self) -> impl Iterator<Item = T> {
        self.parts.into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use core::cell::Cell;
    use core::hash::BuildHasher;

    use foldhash::fast::FixedState;
    use palisade_types::Rng;

    #[test]
    fn no_insertion_moves_more_than_a_thousand_entries_however_many_there_are() {
        let hasher = FixedState::with_seed(1);
        let (mut index, moved) = (Index::default(), Cell::new(0));
        let mut most = 0;
        for n in 0..600_000_u64 {
            moved.set(0);
            index.insert(hasher.hash_one(n), n, |&n| {
                moved.set(moved.get() + 1);
                hasher.hash_one(n)
            });
            most = most.max(moved.get());
        }
        assert!(most <= 1_000, "{most} of 600,000 entries moved at once");
    }

    #[test]
    fn it_holds_what_a_plain_set_holds() {
        let hasher = FixedState::with_seed(7);
        let (mut rng, mut index, mut plain) = (Rng::new(4), Index::default(), BTreeSet::new());
        for round in 0..200_000_u64 {
            // It grows beyond a small one, shrinks, and grows again.
            let range = if round % 80_000 < 50_000 { 40_000 } else { 400 };
            let n = rng.below(range);
            let hash = hasher.hash_one(n);
            assert_eq!(index.find(hash, |&m| m == n).is_some(), plain.contains(&n));
            if plain.insert(n) {
                index.insert(hash, n, |&m| hasher.hash_one(m));
            } else if rng.per_mille(400) {
                plain.remove(&n);
                assert_eq!(index.remove(hash, |&m| m == n), Some(n));
                assert_eq!(index.remove(hash, |&m| m == n), None);
            }
            assert_eq!(index.len(), plain.len());
        }
        assert!(index.parts.len() > 32 && !index.is_empty());
        for &n in &plain {
            assert_eq!(index.find_mut(hasher.hash_one(n), |&m| m == n), Some(&mut n.clone()));
        }
    }
}
