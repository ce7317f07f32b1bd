//! The events that a feed keeps, numbered from its first on.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use palisade_types::{Cursor, Revision, SHARDS_MAX, ShardId, shard_of};

/// A revision in one shard.
pub(super) type Point = (ShardId, Revision);

/// A cursor, which an event shares with all who have read it. Two feeds tell the changes of several shards in different
/// orders, so of two positions neither need reach the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position(Arc<Cursor>);

impl Position {
    /// None for what no watch hands out.
    pub(super) fn of(cursor: &Cursor) -> Option<Position> {
        let is_sound = (1..=SHARDS_MAX as usize).contains(&cursor.revisions.len())
            && cursor.revisions.is_sorted_by(|(before, _), (behind, _)| before < behind);
        is_sound.then(|| Position(Arc::new(cursor.clone())))
    }

    pub(super) fn cursor(&self) -> &Cursor {
        &self.0
    }

    pub(super) fn points(&self) -> impl ExactSizeIterator<Item = Point> {
        self.0.revisions.iter().copied()
    }

    fn index_of(&self, shard: ShardId) -> Option<usize> {
        self.0.revisions.binary_search_by_key(&shard, |(of, _)| *of).ok()
    }

    pub(super) fn revision(&self, shard: ShardId) -> Option<Revision> {
        self.index_of(shard).map(|at| self.0.revisions[at].1)
    }

    /// The shard of a key of its watch, which is of one shard or of all.
    pub(super) fn shard_of(&self, key: &str) -> ShardId {
        self.0.revisions[shard_of(key, self.0.revisions.len() as u32).0 as usize].0
    }

    pub(super) fn has(&self, (shard, revision): Point) -> bool {
        self.revision(shard) >= Some(revision)
    }

    /// Whether it is at least as far in every shard of the other.
    pub(super) fn reaches(&self, other: &Position) -> bool {
        self.0.cluster == other.0.cluster && other.points().all(|point| self.has(point))
    }

    /// Moves on to those of these points that lie ahead of it in its own shards.
    pub(super) fn raise(&mut self, points: impl IntoIterator<Item = Point>) {
        for (shard, revision) in points {
            if let Some(at) = self.index_of(shard).filter(|at| self.0.revisions[*at].1 < revision) {
                Arc::make_mut(&mut self.0).revisions[at].1 = revision;
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A row, a change among the rows, or their end.
    Listing,
    Change,
    Progress,
}

/// One event, as it is sent.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) bytes: Bytes,
    pub(super) kind: Kind,
    /// Of a change; of a row, if its feed knew the shards before.
    pub(super) point: Option<Point>,
    /// Its `id`: all is known up to there once it is read.
    pub(super) upto: Option<Position>,
    /// Who knows all up to there needs neither this nor any entry before it. Rows have none.
    pub(super) reach: Option<Position>,
}

impl Entry {
    /// With about what its place in the buffer and its allocations take.
    fn weight(&self) -> usize {
        let shards = self.reach.as_ref().map_or(1, |reach| reach.points().len());
        self.bytes.len() + 112 + shards * size_of::<Point>()
    }
}

#[derive(Debug, Default)]
pub(super) struct EventBuffer {
    /// Their reach never falls.
    entries: VecDeque<Entry>,
    first: u64,
    weight: usize,
}

impl EventBuffer {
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
        if let Some((reach, last)) = entry.reach.as_mut().zip(self.entries.back()) {
            reach.raise(last.reach.iter().flat_map(Position::points));
        }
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
        *self = EventBuffer { first: self.end(), ..EventBuffer::default() };
    }

    /// The number of the first entry that may be news to who knows all up to there.
    pub(super) fn after(&self, known: &Position) -> u64 {
        let is_known = |entry: &Entry| entry.reach.as_ref().is_none_or(|reach| known.reaches(reach));
        self.first + self.entries.partition_point(is_known) as u64
    }

    pub(super) fn get(&self, number: u64) -> Option<&Entry> {
        self.entries.get(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }
}
