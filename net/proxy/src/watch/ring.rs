//! The events that a feed keeps, numbered from its first on.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_types::{ClusterIdentity, Cursor, LogIndex, ShardId};

/// A cursor of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) origin: (ClusterIdentity, ShardId),
    pub(super) revision: LogIndex,
}

impl Place {
    pub(super) fn of(cursor: &Cursor) -> Option<Place> {
        let &(shard, revision) = cursor.revisions.first()?;
        Some(Place { origin: (cursor.cluster, shard), revision })
    }

    pub(super) fn cursor(self) -> Cursor {
        Cursor::new(self.origin.0, self.origin.1, self.revision)
    }
}

/// One event, as it is sent.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) bytes: Bytes,
    pub(super) revision: LogIndex,
    /// Its `id`: all is known up to there once it is read.
    pub(super) upto: Option<Place>,
    pub(super) is_progress: bool,
}

impl Entry {
    /// With about what its place in the ring and its allocations take.
    fn weight(&self) -> usize {
        self.bytes.len() + 128
    }
}

#[derive(Debug, Default)]
pub(super) struct Ring {
    /// Their revisions never fall.
    entries: VecDeque<Entry>,
    first: u64,
    weight: usize,
}

impl Ring {
    /// The number of the oldest entry that is kept.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// The number of the next entry to come.
    pub(super) fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// About the bytes that it takes.
    pub(super) fn weight(&self) -> usize {
        self.weight
    }

    pub(super) fn push(&mut self, mut entry: Entry) {
        // Progress may be marked in the midst of a revision, and names the one before it.
        entry.revision = self.entries.back().map_or(entry.revision, |last| last.revision.max(entry.revision));
        self.weight += entry.weight();
        self.entries.push_back(entry);
    }

    pub(super) fn pop(&mut self) -> Option<Entry> {
        let entry = self.entries.pop_front()?;
        self.first += 1;
        self.weight -= entry.weight();
        if self.entries.capacity() > 4 * self.entries.len() + 8 {
            self.entries.shrink_to(2 * self.entries.len());
        }
        Some(entry)
    }

    pub(super) fn clear(&mut self) {
        *self = Ring { first: self.end(), ..Ring::default() };
    }

    /// The number of the first entry behind a revision.
    pub(super) fn after(&self, revision: LogIndex) -> u64 {
        self.first + self.entries.partition_point(|entry| entry.revision <= revision) as u64
    }

    pub(super) fn get(&self, number: u64) -> Option<&Entry> {
        self.entries.get(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }
}
