//! A hash table from names to rising numbers, for records that mostly leave in the order in which they came.
//!
//! When the oldest record leaves, its entry has long left the CPU's caches. So the entry stays, and counts as free because
//! its number is below the oldest. An insertion writes the cache line that the lookup before it has read.
//!
//! Like [`super::index::Index`], this is many small tables, and each is rebuilt alone.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::containers::garbage::Garbage;

const PARTS: usize = 1 << 10;
/// An entry has the top 16 bits of the hash above the number.
const NUMBER_BITS: u32 = 48;
const NUMBER_MASK: u64 = (1 << NUMBER_BITS) - 1;
/// Ends a search.
const EMPTY: u64 = 0;
const REMOVED: u64 = 1;
/// The lowest number of a record.
pub(crate) const FIRST: u64 = 2;

/// Open addressing with linear probing. At least one entry is always empty.
#[derive(Default)]
struct Part {
    entries: Box<[u64]>,
    /// The entries that are not empty.
    used: usize,
}

impl Part {
    #[inline]
    fn home(&self, tag: u64) -> usize {
        (tag as usize * self.entries.len()) >> (u64::BITS - NUMBER_BITS)
    }

    /// The first position from the home of a tag whose entry is empty or accepted.
    #[inline]
    fn probe(&self, tag: u64, mut accepts: impl FnMut(u64) -> bool) -> usize {
        let mut at = self.home(tag);
        while self.entries.get(at).is_some_and(|&entry| entry != EMPTY && !accepts(entry)) {
            at = if at + 1 == self.entries.len() { 0 } else { at + 1 };
        }
        at
    }

    #[inline]
    fn put(&mut self, entry: u64, oldest: u64) {
        let at = self.probe(entry >> NUMBER_BITS, |other| other & NUMBER_MASK < oldest);
        self.used += usize::from(core::mem::replace(&mut self.entries[at], entry) == EMPTY);
    }

    #[inline(never)]
    fn rebuild(&mut self, oldest: u64) {
        let mut live = core::mem::take(self).entries.into_vec();
        live.retain(|entry| entry & NUMBER_MASK >= oldest);
        self.entries = alloc::vec![EMPTY; (3 * live.len() + 1).next_multiple_of(16)].into();
        live.into_iter().for_each(|entry| self.put(entry, oldest));
    }
}

#[derive(Default)]
pub(crate) struct Numbers {
    /// Empty until the first insertion.
    parts: Vec<Part>,
}

#[inline]
fn part_and_tag(hash: u32) -> (usize, u64) {
    (hash as usize % PARTS, u64::from(hash >> 16))
}

impl Numbers {
    /// Offers the numbers that may have this hash, until `check` accepts one. They can include those of records that
    /// have left.
    #[inline]
    pub(crate) fn find<T>(&self, hash: u32, check: impl Fn(u64) -> Option<T>) -> Option<T> {
        let ((part, tag), mut found) = (part_and_tag(hash), None);
        self.parts.get(part)?.probe(tag, |entry| {
            entry >> NUMBER_BITS == tag && {
                found = check(entry & NUMBER_MASK);
                found.is_some()
            }
        });
        found
    }

    /// Prefetches what a lookup or an insertion will need. The result means nothing.
    #[inline]
    pub(crate) fn touch(&self, hash: u32) -> Option<u64> {
        let (part, tag) = part_and_tag(hash);
        let part = self.parts.get(part)?;
        let home = part.home(tag);
        Some(part.entries.get(home)? ^ part.entries.get(home + 3)?)
    }

    /// `oldest` is the lowest number that is still in use, and never falls.
    #[inline]
    pub(crate) fn insert(&mut self, hash: u32, number: u64, oldest: u64) {
        assert!(FIRST <= oldest && (oldest..=NUMBER_MASK).contains(&number), "numbers last for decades");
        if self.parts.is_empty() {
            self.parts.resize_with(PARTS, Part::default);
        }
        let (part, tag) = part_and_tag(hash);
        let part = &mut self.parts[part];
        if part.used >= part.entries.len() * 5 / 8 {
            part.rebuild(oldest);
        }
        part.put(tag << NUMBER_BITS | number, oldest);
    }

    /// Needed only for a record that leaves before an older one.
    pub(crate) fn remove(&mut self, hash: u32, number: u64) {
        let (part, tag) = part_and_tag(hash);
        let part = &mut self.parts[part];
        let at = part.probe(tag, |entry| entry & NUMBER_MASK == number);
        assert_ne!(core::mem::replace(&mut part.entries[at], REMOVED), EMPTY, "it was inserted");
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.parts);
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use palisade_types::Rng;

    use super::*;

    #[test]
    fn it_finds_every_record_and_stays_small_in_whatever_order_records_leave() {
        for out_of_order in [0, 500, 1_000] {
            let (mut numbers, mut live, mut rng) = (Numbers::default(), BTreeMap::new(), Rng::new(1));
            for number in FIRST..40_000 {
                // Two parts, with many equal tags.
                let hash = rng.below(1 << 32) as u32 & 0xff00_0001;
                live.insert(number, hash);
                numbers.insert(hash, number, *live.keys().next().unwrap());
                if live.len() > 300 {
                    let nth = if rng.per_mille(out_of_order) { rng.between(1, 299) } else { 0 };
                    let leaves = *live.keys().nth(nth as usize).unwrap();
                    let hash = live.remove(&leaves).unwrap();
                    assert!(numbers.find(hash, |it| (it == leaves).then_some(())).is_some());
                    if nth > 0 {
                        numbers.remove(hash, leaves);
                    }
                }
            }
            assert!(numbers.parts.iter().map(|part| part.entries.len()).sum::<usize>() < 4 * 300);
        }
    }
}
