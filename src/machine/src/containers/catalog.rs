//! Finds records by the hash of a name, and lists them in the order of that name.
//!
//! Most keys are locked once and never listed, so nothing is sorted when a record comes or goes. The names are only
//! divided into ranges, and each range has an unsorted bucket of slots. The bounds of all ranges fit the CPU's caches,
//! and a removal compares no names at all. A listing sorts each bucket that it enters.
//!
//! The newest records are *young*: they have no range yet, and a small table of their own. A lock that is released
//! within milliseconds leaves while it is young, so it writes only to memory that is in the caches.
//!
//! The names stay in the records, so most methods take a function that gives the name of a slot.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::{BuildHasher, Hasher};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::containers::few::Few;
use crate::containers::garbage::Garbage;
use crate::containers::index::Index;
use crate::containers::ranges::{Ranges, TOP};
use crate::containers::runs::merged_pair;
use crate::containers::slab::{NONE, Slot};

/// A bucket that reaches this size is split in half.
const BUCKET_MAX: usize = 512;
/// When so many records are young, all get their ranges. Every listing reads their names.
const YOUNG_MAX: usize = 768;
/// In place of the bucket of a young record.
const YOUNG: u32 = u32::MAX;
/// Entries are allocated in segments of this size, so that no insertion copies all of them.
const SEGMENT: usize = 512;

/// What is needed to remove a slot without reading its name.
#[derive(Clone, Copy, Default)]
struct Entry {
    hash: u32,
    bucket: u32,
    position: u32,
}

#[derive(Default)]
struct Entries(Vec<Box<[Entry]>>);

impl Entries {
    #[inline]
    fn get(&self, slot: Slot) -> Entry {
        self.0[slot as usize / SEGMENT][slot as usize % SEGMENT]
    }

    #[inline]
    fn get_mut(&mut self, slot: Slot) -> &mut Entry {
        let segment = slot as usize / SEGMENT;
        if self.0.len() <= segment {
            self.0.resize_with(segment + 1, Box::default);
        }
        if self.0[segment].is_empty() {
            self.0[segment] = alloc::vec![Entry::default(); SEGMENT].into();
        }
        &mut self.0[segment][slot as usize % SEGMENT]
    }
}

#[derive(Default)]
struct Bucket {
    /// The bound of its range.
    bound: Box<[u8]>,
    slots: Vec<Slot>,
}

pub(crate) struct Catalog {
    hasher: FixedState,
    /// Each slot with its hash, so that neither a miss nor the growth of a table reads a record.
    by_hash: Index<(u32, Slot)>,
    /// Its order depends on the seed. That never shows, because listings are sorted and ranges are not replicated.
    young: HashTable<(u32, Slot)>,
    entries: Entries,
    /// Only the bucket of the last range can be empty.
    ranges: Ranges,
    buckets: Vec<Bucket>,
    unused_buckets: Vec<u32>,
}

/// The tables use both ends of 64 bits.
#[inline]
pub(crate) fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[inline]
pub(crate) fn hash_name(hasher: &FixedState, name: &[u8]) -> u32 {
    let mut hash = hasher.build_hasher();
    hash.write(name);
    hash.finish() as u32
}

impl Catalog {
    pub(crate) fn new(hasher: FixedState) -> Catalog {
        let mut ranges = Ranges::default();
        ranges.insert(TOP, 0);
        Catalog {
            hasher,
            by_hash: Index::default(),
            young: HashTable::new(),
            entries: Entries::default(),
            ranges,
            buckets: Vec::from([Bucket { bound: TOP.into(), slots: Vec::new() }]),
            unused_buckets: Vec::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_hash.len() + self.young.len()
    }

    #[inline]
    pub(crate) fn hash(&self, name: &[u8]) -> u32 {
        hash_name(&self.hasher, name)
    }

    #[inline]
    pub(crate) fn find<'a>(&self, name: &[u8], name_of: impl Fn(Slot) -> &'a [u8]) -> Option<Slot> {
        self.lookup(self.hash(name), |slot| name_of(slot) == name)
    }

    #[inline]
    pub(crate) fn lookup(&self, hash: u32, is_it: impl Fn(Slot) -> bool) -> Option<Slot> {
        let is_it = |&(of, slot): &(u32, Slot)| of == hash && is_it(slot);
        self.by_hash.find(spread(hash), is_it).or_else(|| self.young.find(spread(hash), is_it)).map(|it| it.1)
    }

    /// The slot that probably has the name with this hash, or [`NONE`]. For prefetching.
    #[inline]
    pub(crate) fn guess(&self, hash: u32) -> Slot {
        self.lookup(hash, |_| true).unwrap_or(NONE)
    }

    /// Prefetches what the removal of these slots will need, one step at a time for all of them. Returns their hashes.
    pub(crate) fn warm_removals(&self, slots: &Few<Slot>) -> Few<u32> {
        let entries = slots.pass(|slot| self.entries.get(slot));
        let old: Few<Entry> = entries.items().iter().copied().filter(|it| it.bucket != YOUNG).collect();
        old.touch(|it| Some(self.buckets[it.bucket as usize].slots[it.position as usize].into()));
        old.touch(|it| Some(self.guess(it.hash).into()));
        entries.pass(|it| it.hash)
    }

    /// Adds a slot whose name is not in the catalog.
    pub(crate) fn insert<'a>(&mut self, slot: Slot, name_of: impl Fn(Slot) -> &'a [u8]) {
        let hash = self.hash(name_of(slot));
        *self.entries.get_mut(slot) = Entry { hash, bucket: YOUNG, position: 0 };
        self.young.insert_unique(spread(hash), (hash, slot), |&(hash, _)| spread(hash));
        if self.young.len() == YOUNG_MAX {
            let mut young = core::mem::take(&mut self.young);
            young.drain().for_each(|(hash, slot)| self.give_range(hash, slot, &name_of));
            self.young = young;
        }
    }

    /// Adds a slot that is not young, and whose name is not in the catalog.
    #[inline(never)]
    pub(crate) fn give_range<'a>(&mut self, hash: u32, slot: Slot, name_of: impl Fn(Slot) -> &'a [u8]) {
        let bucket = self.ranges.starting_at(name_of(slot))[0].bucket;
        let slots = &mut self.buckets[bucket as usize].slots;
        *self.entries.get_mut(slot) = Entry { hash, bucket, position: slots.len() as u32 };
        slots.push(slot);
        self.by_hash.insert(spread(hash), (hash, slot), |&(hash, _)| spread(hash));
        if slots.len() == BUCKET_MAX {
            self.split(bucket, name_of);
        }
    }

    /// Moves the lower half of a bucket into a new one.
    #[inline(never)]
    fn split<'a>(&mut self, upper: u32, name_of: impl Fn(Slot) -> &'a [u8]) {
        let slots = self.buckets[upper as usize].slots.drain(..);
        let mut named: Vec<_> = slots.map(|slot| (name_of(slot), slot)).collect();
        let last = named.len() / 2;
        let (_, &mut (bound, _), _) = named.select_nth_unstable_by_key(last, |&(name, _)| name);
        let lower = self.unused_buckets.pop().unwrap_or_else(|| {
            self.buckets.push(Bucket::default());
            self.buckets.len() as u32 - 1
        });
        self.buckets[lower as usize] = Bucket { bound: bound.into(), slots: Vec::with_capacity(BUCKET_MAX) };
        self.ranges.insert(bound, lower);
        for (at, (_, slot)) in named.into_iter().enumerate() {
            let bucket = if at <= last { lower } else { upper };
            let (slots, entry) = (&mut self.buckets[bucket as usize].slots, self.entries.get_mut(slot));
            (entry.bucket, entry.position) = (bucket, slots.len() as u32);
            slots.push(slot);
        }
    }

    pub(crate) fn remove(&mut self, slot: Slot) {
        let Entry { hash, bucket: number, position } = self.entries.get(slot);
        if number == YOUNG {
            self.young
                .find_entry(spread(hash), |&(_, other)| other == slot)
                .expect("it was inserted")
                .remove();
            return;
        }
        self.by_hash
            .remove(spread(hash), |&(_, other)| other == slot)
            .expect("only what was inserted is removed");
        let bucket = &mut self.buckets[number as usize];
        bucket.slots.swap_remove(position as usize);
        if let Some(&moved) = bucket.slots.get(position as usize) {
            self.entries.get_mut(moved).position = position;
        }
        if bucket.slots.is_empty() && *bucket.bound != *TOP {
            self.ranges.remove(&core::mem::take(bucket).bound);
            self.unused_buckets.push(number);
        } else if bucket.slots.len() < bucket.slots.capacity() / 16 {
            bucket.slots.shrink_to_fit();
        }
    }

    /// The slots whose names have this prefix and are above `after`, in the order of their names.
    pub(crate) fn walk<'a, 'n: 'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&'a str>,
        name_of: impl Fn(Slot) -> &'n [u8] + 'a,
    ) -> impl Iterator<Item = Slot> + 'a {
        let (prefix, after) = (prefix.as_bytes(), after.unwrap_or_default().as_bytes());
        // The first range whose bound lacks the prefix is the last that can have it.
        let mut goes_on = true;
        let ranges = self.ranges.starting_at(prefix.max(after)).iter();
        let ranges =
            ranges.take_while(move |range| core::mem::replace(&mut goes_on, range.bound.starts_with(prefix)));
        let sorted = move |slots: &[Slot]| {
            let mut named: Vec<_> = slots.iter().map(|&slot| (name_of(slot), slot)).collect();
            named.retain(|(name, _)| name.starts_with(prefix) && *name > after);
            named.sort_unstable_by_key(|&(name, _)| name);
            named.into_iter()
        };
        let young = sorted(&self.young.iter().map(|&(_, slot)| slot).collect::<Vec<_>>());
        let old = ranges.flat_map(move |range| sorted(&self.buckets[range.bucket as usize].slots));
        merged_pair(young, old).map(|(_, slot)| slot)
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.by_hash.into_entries());
        garbage.add(self.entries.0);
        garbage.add(self.ranges.into_vec());
        garbage.add(self.buckets);
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check<'a>(&self, name_of: impl Fn(Slot) -> &'a [u8]) {
        use crate::containers::ranges::Range;

        let (mut below, mut count): (&[u8], usize) = (&[], self.young.len());
        for &(_, slot) in &self.young {
            assert!(
                self.entries.get(slot).bucket == YOUNG && self.find(name_of(slot), &name_of) == Some(slot)
            );
        }
        let ranges = self.ranges.starting_at(&[]);
        for &Range { ref bound, bucket: number, .. } in ranges {
            let bucket = &self.buckets[number as usize];
            assert!(bucket.bound == *bound && (!bucket.slots.is_empty() || **bound == *TOP));
            for (&slot, position) in bucket.slots.iter().zip(0..) {
                let (name, entry) = (name_of(slot), self.entries.get(slot));
                assert!(below < name && *name <= **bound && self.find(name, &name_of) == Some(slot));
                assert_eq!((entry.hash, entry.bucket, entry.position), (self.hash(name), number, position));
            }
            (below, count) = (bound, count + bucket.slots.len());
        }
        assert_eq!((count, ranges.len() + self.unused_buckets.len()), (self.len(), self.buckets.len()));
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::format;
    use alloc::string::String;
    use core::cell::Cell;

    use palisade_types::Rng;

    use super::*;

    /// Random, rising and falling names, names that are prefixes of each other, and names that differ late.
    fn names(count: u64) -> Vec<String> {
        let name = |n: u64| match n % 5 {
            0 => format!("order/{:x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            1 => format!("rising/{n:08}"),
            2 => format!("falling/{:08}", count - n),
            3 => format!("tenants/{}/{n}", "t".repeat(20 + n as usize % 7)),
            _ => format!("é{n}"),
        };
        (0..count).map(name).collect()
    }

    #[test]
    fn it_lists_what_an_ordered_map_lists() {
        let (names, mut rng) = (names(30_000), Rng::new(1));
        let name_of = |slot: Slot| names[slot as usize].as_bytes();
        let (mut catalog, mut plain) = (Catalog::new(FixedState::with_seed(1)), BTreeMap::new());
        for (name, slot) in names.iter().zip(0..) {
            catalog.insert(slot, name_of);
            plain.insert(name.as_str(), slot);
            if let Some(old) = slot.checked_sub(6_000).filter(|_| rng.per_mille(998)) {
                catalog.remove(old);
                plain.remove(names[old as usize].as_str());
            }
            if slot % 101 == 0 {
                let prefix = &name[..name.floor_char_boundary(rng.below(15) as usize)];
                let after = rng.per_mille(600).then(|| names[rng.below(30_000) as usize].as_str());
                let expected =
                    plain.iter().filter(|(name, _)| name.starts_with(prefix) && Some(**name) > after);
                assert!(
                    catalog.walk(prefix, after, name_of).eq(expected.map(|(_, slot)| *slot)),
                    "{prefix} {after:?}"
                );
            }
        }
        catalog.check(name_of);
        plain.into_values().for_each(|slot| catalog.remove(slot));
        assert_eq!((catalog.len(), catalog.ranges.starting_at(&[]).len()), (0, 1));
    }

    #[test]
    fn an_insertion_and_a_short_listing_read_few_names_however_many_there_are() {
        let (names, reads) = (names(100_000), Cell::new(0));
        let name_of = |slot: Slot| {
            reads.set(reads.get() + 1);
            names[slot as usize].as_bytes()
        };
        let mut catalog = Catalog::new(FixedState::with_seed(2));
        (0..100_000).for_each(|slot| catalog.insert(slot, name_of));
        assert!(reads.take() <= 4 * names.len());
        for prefix in ["a", "order/abc", "p", "rising/000500", "ü"] {
            assert!(
                catalog.walk(prefix, None, name_of).count() < 100 && reads.take() <= 2 * BUCKET_MAX,
                "{prefix}"
            );
        }
    }
}
