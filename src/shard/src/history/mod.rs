//! Who had a key (`docs/internals/history.md`). The shard collects the grants that end, and hands them to its driver in
//! slices. The driver keeps them in [`file`]s, and runs each [`Search`] off the core. Only this file and
//! `reads.rs` run on the core.

mod catalog;
mod copy;
pub mod file;
mod gaps;
mod message;
mod reads;
mod search;
mod sieve;
mod source;
mod stream;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::{ClusterIdentity, Time};

pub use self::catalog::{Catalog, DAY_MS, FILE_BYTES, Lack};
pub use self::copy::{Copier, Giver};
use self::file::Span;
pub use self::message::Message;
pub use self::search::{Question, Search};
pub use self::sieve::Sieve;
pub use self::stream::{Kind, Stream};
use crate::action::{Actions, Note};
use crate::replica::Replica;

/// A slice is handed over when it has so many bytes, or when it is so old.
const SLICE_BYTES: usize = 128 << 10;
const SLICE_AGE: Duration = Duration::from_secs(1);

/// What the keeper of the history is to do, in this order.
#[derive(Debug)]
pub enum Job {
    /// Store these grants. A slice that is dropped becomes a gap.
    Append(Slice),
    /// Answer this read. A slice comes before each search, so the search finds all that is applied.
    Search(Box<Search>),
}

/// All grants that ended in a stretch of the log.
#[derive(Clone, Debug)]
pub struct Slice {
    pub cluster: ClusterIdentity,
    pub span: Span,
    /// As [`file::put_row`] writes them.
    pub rows: Vec<u8>,
}

/// The slice that is being collected.
pub(crate) struct Collector {
    cluster: ClusterIdentity,
    span: Span,
    rows: Vec<u8>,
    /// `None` until the keeper knows where the slices begin, and so what it has to copy.
    handed_at: Option<Time>,
    /// See [`undated`]. It is worked out once for each block.
    undated: u64,
}

/// What makes a date of the cluster clock where the log has none: this node's own wall clock.
fn undated(replica: &Replica) -> u64 {
    let (clock, now) = (&replica.clock, replica.seen);
    clock.date_ms(now).map_or(0, |date| date.saturating_sub(clock.now_ms(now)))
}

fn today_ms(replica: &Replica) -> u64 {
    replica.machine.date_or(replica.clock.now_ms(replica.seen), undated(replica))
}

impl Collector {
    /// Begins after the state that the replica has.
    pub(crate) fn new(replica: &Replica) -> Collector {
        let (cluster, span) = (replica.config.watch.cluster, Span::empty(replica.machine.revision()));
        Collector { cluster, span, rows: Vec::new(), handed_at: None, undated: 0 }
    }

    /// A block is about to be applied.
    pub(crate) fn begin_block(&mut self, replica: &Replica) {
        self.undated = undated(replica);
    }

    /// Collects the grants that the last command has ended.
    pub(crate) fn collect(&mut self, replica: &Replica) {
        replica.machine.ended_tenures(self.undated).for_each(|tenure| {
            self.span.earliest_ms = self.span.earliest_ms.min(tenure.from_ms);
            self.span.upto_ms = self.span.upto_ms.max(tenure.end.map_or(0, |end| end.at_ms));
            file::put_row(&mut self.rows, &tenure);
        });
    }

    /// A block with this reading of the cluster clock is applied.
    pub(crate) fn end_block(&mut self, replica: &Replica, clock_ms: u64, out: &mut Actions) {
        let date = replica.machine.date_or(clock_ms, self.undated);
        if self.span.is_empty() {
            self.span.after_ms = date;
        }
        (self.span.upto, self.span.upto_ms) = (replica.machine.revision(), self.span.upto_ms.max(date));
        if self.rows.len() >= SLICE_BYTES {
            self.hand_over(replica, out);
        }
    }

    /// Ends a turn. A start replays the log only from the newest snapshot on, so nothing older than that waits here.
    pub(crate) fn end_turn(&mut self, replica: &Replica, out: &mut Actions) {
        let has_snapshot = || out.notes.iter().any(|note| matches!(note, Note::SnapshotTaken(_)));
        let is_due = |at| !self.span.is_empty() && (replica.seen >= at + SLICE_AGE || has_snapshot());
        if self.handed_at.is_none_or(is_due) {
            self.hand_over(replica, out);
        }
    }

    /// The replica has installed a snapshot, and has skipped the log up to there.
    pub(crate) fn skip(&mut self, replica: &Replica, out: &mut Actions) {
        self.hand_over(replica, out);
        (self.span, self.handed_at) = (Span::empty(replica.machine.revision()), None);
    }

    fn hand_over(&mut self, replica: &Replica, out: &mut Actions) {
        let next = Span::empty(self.span.upto);
        let mut span = core::mem::replace(&mut self.span, next);
        if span.is_empty() {
            (span.after_ms, span.upto_ms) = (today_ms(replica), today_ms(replica));
        }
        // The next slice will be about as large, and then never has to grow.
        let room = Vec::with_capacity(self.rows.len() + self.rows.len() / 2);
        let rows = core::mem::replace(&mut self.rows, room);
        self.handed_at = Some(replica.seen);
        out.history.push(Job::Append(Slice { cluster: self.cluster, span, rows }));
    }
}
