//! The records of free keys that were locked once and briefly, packed into flat pages in the order of their releases.
//!
//! Applications lock a key for each order or user, so nearly all of these records are forgotten without ever being read.
//! Here such a record costs an append and two entries in hash tables. It has no allocation, forgetting it reads neither
//! its names nor the tables, and a snapshot shares the pages. Each page is sorted once, and a listing merges the pages.
//!
//! Only the records and their order are replicated. Replicas may divide them into pages differently.

pub(crate) mod bytes;
mod page;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use foldhash::fast::FixedState;
use palisade_types::Epoch;

use crate::containers::catalog::hash_name;
use crate::containers::garbage::Garbage;
use crate::containers::numbers::{FIRST, Numbers};
use crate::containers::runs::merged;
use crate::records::locks::Lock;
use crate::records::past::History;
use page::{Page, ROWS_MAX, Row, State};

/// The names by which a record is found. Only a registered record is found by its resource.
#[derive(Clone, Copy)]
pub(crate) enum By {
    Key,
    Resource,
}

/// The hashes of a record's names, in the order of [`By`]. A record that is not registered has only the first.
pub(crate) type Hashes = [Option<u32>; 2];

/// Where a record is, until the next change.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    page: usize,
    row: usize,
}

pub(crate) struct Packed {
    hasher: FixedState,
    page_rows: usize,
    /// None is empty, and all but the last are sealed.
    pages: VecDeque<Page>,
    numbers: [Numbers; 2],
    next: u64,
    /// How many records can be found by each name.
    counts: [usize; 2],
    /// The pages at the freeze, and the first record of them that a snapshot still needs.
    frozen: (VecDeque<Page>, Position),
}

impl Packed {
    /// A page is freed as a whole, so it has at most a quarter of the `records_max` that are kept.
    pub(crate) fn new(hasher: FixedState, records_max: u32) -> Packed {
        let page_rows = (records_max as usize / 4).clamp(3, ROWS_MAX);
        let (pages, numbers, counts, frozen) = Default::default();
        Packed { hasher, page_rows, pages, numbers, next: FIRST, counts, frozen }
    }

    #[inline]
    pub(crate) fn count(&self, by: By) -> usize {
        self.counts[by as usize]
    }

    #[inline]
    pub(crate) fn find(&self, by: By, name: &[u8]) -> Option<Position> {
        self.lookup(by, hash_name(&self.hasher, name), name)
    }

    #[inline]
    pub(crate) fn lookup(&self, by: By, hash: u32, name: &[u8]) -> Option<Position> {
        self.numbers[by as usize].find(hash, |number| self.confirm(number, by, name))
    }

    #[inline]
    pub(crate) fn hashes(&self, key: &str, registered: Option<&str>) -> Hashes {
        let hash = |name: &str| hash_name(&self.hasher, name.as_bytes());
        [Some(hash(key)), registered.map(hash)]
    }

    /// The position of a record, if it is still there and has this name.
    #[inline(never)]
    fn confirm(&self, number: u64, by: By, name: &[u8]) -> Option<Position> {
        let page = self.pages.partition_point(|page| page.rows()[0].number <= number).checked_sub(1)?;
        let row = self.pages[page].rows().binary_search_by_key(&number, |row| row.number).ok()?;
        Some(Position { page, row }).filter(|&at| self.pages[page].has(row, by) && self.name(at, by) == name)
    }

    /// See [`Numbers::touch`].
    #[inline]
    pub(crate) fn touch(&self, by: By, hash: u32) -> Option<u64> {
        self.numbers[by as usize].touch(hash)
    }

    pub(crate) fn name(&self, at: Position, by: By) -> &[u8] {
        self.pages[at.page].name(at.row, by)
    }

    /// An unpacked copy.
    pub(crate) fn get(&self, at: Position) -> (Lock, History) {
        let page = &self.pages[at.page];
        bytes::decode(page.record(at.row), page.has(at.row, By::Resource)).expect("it was encoded here")
    }

    /// Adds the newest record. Its key is not here, and neither is its resource if that is registered.
    pub(crate) fn push(&mut self, lock: &Lock, history: &History) {
        let hashes = self.hashes(&lock.key, lock.registered());
        self.append(hashes, lock.epoch, lock.name_bytes(), |out| bytes::encode(lock, history, out));
    }

    /// The same for a record from a snapshot, whose bytes are kept as they are.
    pub(crate) fn restore(&mut self, record: &bytes::Record<'_>, hashes: Hashes) {
        self.append(hashes, record.epoch, record.name_bytes(), |out| out.extend_from_slice(record.bytes));
    }

    #[inline]
    fn append(&mut self, hashes: Hashes, epoch: Epoch, name_bytes: u64, write: impl FnOnce(&mut Vec<u8>)) {
        let (number, name_bytes) = (self.next, name_bytes as u32);
        let oldest = self.pages.front().map_or(number, |page| page.rows()[page.first].number);
        self.next += 1;
        for (by, hash) in hashes.into_iter().enumerate() {
            if let Some(hash) = hash {
                self.numbers[by].insert(hash, number, oldest);
                self.counts[by] += 1;
            }
        }
        if self.pages.back().is_none_or(Page::is_sealed) {
            self.pages.push_back(self.pages.back().map_or_else(Page::default, Page::alike));
        }
        let (last, row) = (self.pages.len() - 1, Row { number, epoch, name_bytes, start: 0 });
        let state = if hashes[By::Resource as usize].is_some() { State::Registered } else { State::Plain };
        self.pages[last].push(row, state, write);
        if self.pages[last].states.len() == self.page_rows {
            self.pages[last].seal();
            self.tidy(last);
        }
    }

    /// Forgets the oldest record.
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Row> {
        let page = self.pages.front_mut()?;
        let row = page.rows()[page.first];
        self.counts[By::Resource as usize] -= usize::from(page.remove(page.first) == State::Registered);
        self.counts[By::Key as usize] -= 1;
        if page.live == 0 {
            self.pages.pop_front();
        }
        Some(row)
    }

    /// Takes any record out.
    pub(crate) fn take(&mut self, at: Position) -> (Lock, History) {
        let (lock, history) = self.get(at);
        if lock.is_registered() {
            self.unindex(at, By::Resource);
        }
        self.unindex(at, By::Key);
        self.pages[at.page].remove(at.row);
        self.tidy(at.page);
        (lock, history)
    }

    pub(crate) fn unregister(&mut self, at: Position) {
        self.unindex(at, By::Resource);
        self.pages[at.page].states[at.row] = State::Plain;
    }

    fn unindex(&mut self, at: Position, by: By) {
        let hash = hash_name(&self.hasher, self.name(at, by));
        self.numbers[by as usize].remove(hash, self.pages[at.page].rows()[at.row].number);
        self.counts[by as usize] -= 1;
    }

    /// Rewrites a page that is more than half empty, together with the neighbors that fit. Otherwise a few old records
    /// could keep any number of pages.
    fn tidy(&mut self, at: usize) {
        let page = &self.pages[at];
        if page.live == 0 {
            self.pages.remove(at);
        } else if page.is_sealed() && 2 * page.live < page.states.len() {
            let mut room = self.page_rows - page.live;
            let [before, after] = [at.wrapping_sub(1), at + 1].map(|neighbor| {
                let fitting = self.pages.get(neighbor).filter(|page| page.is_sealed() && page.live <= room);
                room -= fitting.map_or(0, |page| page.live);
                usize::from(fitting.is_some())
            });
            let merged = Page::merge(self.pages.drain(at - before..=at + after));
            self.pages.insert(at - before, merged);
        }
    }

    /// All records, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Position> {
        let pages = self.pages.iter().enumerate();
        pages.flat_map(|(page, it)| it.positions(By::Key).map(move |row| Position { page, row }))
    }

    /// The names that have this prefix and are above `after`, in order.
    pub(crate) fn walk<'a>(
        &'a self,
        by: By,
        prefix: &[u8],
        after: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], Position)> {
        let runs = self.pages.iter().enumerate().map(move |(page, it)| {
            it.walk(by, prefix, after).map(move |(name, row)| (name, Position { page, row }))
        });
        merged(runs.collect())
    }

    pub(crate) fn freeze(&mut self) {
        self.frozen = (self.pages.clone(), Position::default());
    }

    /// The next records of the freeze, until they have so many bytes or are so many. Each says whether it is registered.
    pub(crate) fn give(&mut self, bytes_max: usize, count_max: usize) -> Option<Vec<(&[u8], bool)>> {
        let (pages, next) = &mut self.frozen;
        pages.drain(..core::mem::take(&mut next.page));
        let (mut given, mut bytes) = (Vec::new(), 0);
        while let Some(page) = pages.get(next.page).filter(|_| bytes < bytes_max && given.len() < count_max) {
            if page.has(next.row, By::Key) {
                given.push((page.record(next.row), page.has(next.row, By::Resource)));
                bytes += page.record(next.row).len();
            }
            next.row += 1;
            if next.row == page.states.len() {
                *next = Position { page: next.page + 1, row: 0 };
            }
        }
        (!given.is_empty()).then_some(given)
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        let (pages, _) = core::mem::take(&mut self.frozen);
        if !pages.is_empty() {
            garbage.add(pages);
        }
    }

    pub(crate) fn discard(mut self, garbage: &mut Garbage) {
        self.thaw(garbage);
        garbage.add(self.pages);
        self.numbers.into_iter().for_each(|numbers| numbers.discard(garbage));
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        for (at, page) in self.pages.iter().enumerate() {
            assert!(page.has(page.first, By::Key) && page.live == page.positions(By::Key).count());
            let is_dense = at == 0 || 2 * page.live >= page.states.len();
            assert!(if page.is_sealed() { is_dense } else { at + 1 == self.pages.len() });
        }
        for by in [By::Key, By::Resource] {
            let all = || self.walk(by, &[], &[]);
            assert!(all().is_sorted() && all().all(|(name, at)| self.find(by, name) == Some(at)));
            assert_eq!(all().count(), self.count(by));
        }
    }
}
