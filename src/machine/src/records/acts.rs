//! The record of recent operator actions.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use palisade_types::limits::OPERATOR_ACTS_KEPT;
use palisade_types::{Name, OperatorAct, Revision};

use crate::containers::frozen::FrozenQueue;
use crate::containers::garbage::Garbage;

/// An action that was carried out.
#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) revision: Revision,
    pub(crate) clock_ms: u64,
    pub(crate) act: OperatorAct,
    pub(crate) by: Name,
    pub(crate) reason: Name,
}

/// The last actions, oldest first.
#[derive(Default)]
pub(crate) struct Acts(pub(crate) VecDeque<Record>, Option<Box<FrozenQueue<Record>>>);

impl Acts {
    pub(crate) fn push(&mut self, record: Record) {
        if self.0.len() == OPERATOR_ACTS_KEPT {
            let oldest = self.0.pop_front();
            if let (Some(frozen), Some(oldest)) = (&mut self.1, &oldest) {
                frozen.keep(oldest);
            }
        }
        self.0.push_back(record);
    }

    pub(crate) fn freeze(&mut self) {
        self.1 = Some(Box::new(FrozenQueue::new(self.0.len())));
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        if let Some(frozen) = self.1.take() {
            frozen.discard(garbage);
        }
    }

    /// The next ones of the freeze.
    pub(crate) fn give(&mut self, bytes_max: usize) -> Option<Vec<Record>> {
        let size = |record: &Record| {
            64 + record.by.len() + record.reason.len() + record.act.key().map_or(0, |key| key.len())
        };
        self.1.as_mut()?.give(|at| self.0.get(at), bytes_max, size)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The next of a snapshot's, oldest first. False if there is no room, or it is not newer.
    pub(crate) fn restore(&mut self, record: Record) -> bool {
        let is_next = self.0.back().is_none_or(|last| last.revision < record.revision);
        let has_room = self.0.len() < OPERATOR_ACTS_KEPT;
        self.0.push_back(record);
        is_next && has_room
    }

    /// Not while a snapshot is taken.
    pub(crate) fn retain(&mut self, stays: impl Fn(&OperatorAct) -> bool) {
        self.0.retain(|record| stays(&record.act));
    }

    pub(crate) fn into_iter(self) -> impl Iterator<Item = Record> {
        self.0.into_iter()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Record> {
        self.0.iter()
    }

    pub(crate) fn at(&self, revision: Revision) -> Option<&Record> {
        self.0.get(self.0.binary_search_by_key(&revision, |record| record.revision).ok()?)
    }

    /// The same action, if it was carried out already. One that names a session, a grant or a leadership is
    /// carried out once at most.
    pub(crate) fn before(&self, act: &OperatorAct) -> Option<Revision> {
        self.0.iter().find(|record| record.act == *act).map(|record| record.revision)
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        assert!(self.0.len() <= OPERATOR_ACTS_KEPT);
        assert!(self.0.iter().is_sorted_by(|a, b| a.revision < b.revision), "one action an entry");
    }
}
