//! A client's memory of the cutoffs that [`crate::Operator::as_of`] has returned as sums over several shards.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use palisade_types::{Revision, ShardId};

const CUTOFFS_KEPT: usize = 1_024;

/// A revision of each shard that is meant. Those of two shards say nothing about each other.
pub(crate) type Revisions = Vec<(ShardId, Revision)>;

/// A number that names these revisions, and changes when any of them rises.
pub(crate) fn sum(revisions: &Revisions) -> Revision {
    revisions.iter().fold(Revision(0), |sum, (_, revision)| sum.plus(*revision))
}

/// The revisions behind the sums that a client has handed out, the oldest first.
#[derive(Default)]
pub(crate) struct Cutoffs(Mutex<VecDeque<Revisions>>);

impl Cutoffs {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Revisions>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn keep(&self, revisions: Revisions) {
        let mut kept = self.lock();
        if !kept.contains(&revisions) {
            if kept.len() == CUTOFFS_KEPT {
                kept.pop_front();
            }
            kept.push_back(revisions);
        }
    }

    /// Two calls may have had the same sum. The lower revision then spares the successors of both.
    pub(crate) fn find(&self, as_of: Revision, shard: ShardId) -> Option<Revision> {
        let kept = self.lock();
        let all = kept.iter().filter(|revisions| sum(revisions) == as_of).flatten();
        all.filter(|(of, _)| *of == shard).map(|(_, revision)| *revision).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cutoffs_of_many_shards_fit_a_double_and_keep_the_revision_of_each_shard() {
        const TODAY: u64 = 1_800_000_000 << 20;
        let (cutoffs, last) = (Cutoffs::default(), ShardId(63));
        let with_last =
            |revision| (0..63).map(|n| (ShardId(n), Revision(TODAY + 9))).chain([(last, revision)]);
        let all = [TODAY, TODAY + 1].map(|revision| Revisions::from_iter(with_last(Revision(revision))));
        all.iter().for_each(|revisions| cutoffs.keep(revisions.clone()));
        for revisions in all {
            assert!(sum(&revisions).0 < 1 << 53);
            assert_eq!(cutoffs.find(sum(&revisions), last), Some(revisions[63].1));
        }
    }
}
