//! Reads whose index is known, and which wait only until this node has applied it.
//!
//! However the index was learnt, it was the commit index at some moment after the read arrived. That stays true when
//! the leader changes, so this queue outlives leaderships.

use alloc::collections::VecDeque;
use alloc::vec::{IntoIter, Vec};
use core::time::Duration;

use palisade_types::{LogIndex, Time};

use crate::replica::queries::Read;

/// Reads answered in one turn. All others wait for the next.
const ANSWERS_PER_TURN: usize = 4_000;

/// How the index of a read was learnt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    /// A quorum confirmed that this node leads.
    Round,
    /// This node held the leader's lease.
    Lease,
    /// Another node, which leads, said it. This node may never get that far, so such reads can time out.
    Leader,
}

/// Reads that share an index, the oldest first. Never empty.
#[derive(Debug)]
struct Batch {
    index: LogIndex,
    via: Via,
    reads: IntoIter<Read>,
}

impl Batch {
    fn deadline(&self, patience: Duration) -> Time {
        match (self.via, self.reads.as_slice().first()) {
            (Via::Leader, Some(oldest)) => oldest.arrived + patience,
            _ => Time::FAR,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ReadQueue {
    /// By rising index.
    batches: VecDeque<Batch>,
    len: usize,
    answered_in_turn: usize,
}

impl ReadQueue {
    /// These reads may be answered once `index` is applied.
    pub(crate) fn push(&mut self, index: LogIndex, via: Via, reads: Vec<Read>) {
        if !reads.is_empty() {
            self.len += reads.len();
            let at = self.batches.partition_point(|batch| batch.index <= index);
            self.batches.insert(at, Batch { index, via, reads: reads.into_iter() });
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn begin_turn(&mut self) {
        self.answered_in_turn = 0;
    }

    /// Whether a read waits for nothing but its turn.
    pub(crate) fn is_ready(&self, applied: LogIndex) -> bool {
        self.batches.front().is_some_and(|batch| batch.index <= applied)
    }

    /// The next read to answer in this turn.
    pub(crate) fn pop(&mut self, applied: LogIndex) -> Option<(Via, Read)> {
        if self.answered_in_turn >= ANSWERS_PER_TURN || !self.is_ready(applied) {
            return None;
        }
        let batch = self.batches.front_mut()?;
        let next = (batch.via, batch.reads.next()?);
        if batch.reads.len() == 0 {
            self.batches.pop_front();
        }
        self.len -= 1;
        self.answered_in_turn += 1;
        Some(next)
    }

    /// Takes out the reads for which this node has not caught up with the leader in time.
    pub(crate) fn take_overdue(&mut self, now: Time, patience: Duration) -> Vec<Read> {
        let mut overdue = Vec::new();
        self.batches.retain_mut(|batch| {
            while batch.deadline(patience) <= now {
                overdue.extend(batch.reads.next());
            }
            batch.reads.len() > 0
        });
        self.len -= overdue.len();
        overdue
    }

    /// When the next read is overdue.
    pub(crate) fn next(&self, patience: Duration) -> Time {
        self.batches.iter().map(|batch| batch.deadline(patience)).min().unwrap_or(Time::FAR)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::reads::samples::{PATIENCE, at, ids, read};

    fn answered(queue: &mut ReadQueue, applied: u64) -> Vec<u64> {
        ids(core::iter::from_fn(|| queue.pop(LogIndex(applied))).map(|(_, read)| read))
    }

    #[test]
    fn a_read_waits_for_its_own_index_and_for_no_higher_one() {
        let mut queue = ReadQueue::default();
        queue.push(LogIndex(9), Via::Lease, vec![read(3, 0)]);
        queue.push(LogIndex(7), Via::Round, vec![read(1, 0), read(2, 0)]);
        assert!(answered(&mut queue, 6).is_empty());
        assert_eq!(answered(&mut queue, 8), [1, 2]);
        assert_eq!(answered(&mut queue, 9), [3]);
        assert_eq!(queue.len(), 0);
    }

    #[test]
    fn a_turn_answers_a_bounded_number() {
        let mut queue = ReadQueue::default();
        queue.push(LogIndex(1), Via::Leader, vec![read(1, 0); ANSWERS_PER_TURN + 1]);
        assert_eq!(answered(&mut queue, 1).len(), ANSWERS_PER_TURN);
        assert!(queue.is_ready(LogIndex(1)));
        queue.begin_turn();
        assert_eq!(answered(&mut queue, 1), [1]);
    }

    #[test]
    fn only_reads_that_wait_for_another_node_s_index_time_out_each_at_its_own_time() {
        let mut queue = ReadQueue::default();
        queue.push(LogIndex(5), Via::Round, vec![read(1, 0)]);
        queue.push(LogIndex(50), Via::Leader, vec![read(2, 0), read(3, 100)]);
        assert!(queue.take_overdue(at(999), PATIENCE).is_empty());
        assert_eq!(ids(queue.take_overdue(at(1_000), PATIENCE)), [2]);
        assert_eq!(queue.next(PATIENCE), at(1_100));
        assert_eq!(ids(queue.take_overdue(at(9_000), PATIENCE)), [3]);
        assert_eq!((queue.len(), queue.next(PATIENCE)), (1, Time::FAR));
    }
}
