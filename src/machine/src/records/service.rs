//! The records of drained places and paused jobs.

use alloc::collections::BTreeMap;

use palisade_types::limits::OUT_OF_SERVICE_COST;
use palisade_types::{Key, Name, Revision};

use crate::containers::frozen::FreezableMap;
use crate::containers::garbage::Garbage;

/// A pool and one of its places, or a job.
pub(crate) type Target = (Key, Option<u16>);

/// When an order was given, by whom and why. What is out of service is marked with its order.
#[derive(Clone)]
pub(crate) struct Mark {
    pub(crate) revision: Revision,
    pub(crate) clock_ms: u64,
    pub(crate) by: Name,
    pub(crate) reason: Name,
}

impl Mark {
    pub(crate) fn bytes(&self) -> u64 {
        OUT_OF_SERVICE_COST + (self.by.len() + self.reason.len()) as u64
    }
}

/// All that is out of service.
#[derive(Default)]
pub(crate) struct Service {
    pub(crate) marks: FreezableMap<Target, Mark>,
    /// The last orders, by revision.
    pub(crate) acts: FreezableMap<Revision, ServiceAct>,
    /// When a mark was last removed. One revision for all keys tells a delayed order as well as a record of each
    /// would, and does not grow.
    pub(crate) returned: Revision,
    /// The clock of each mark, by its revision.
    pub(crate) by_age: BTreeMap<Revision, u64>,
    pub(crate) places: usize,
    pub(crate) bytes: u64,
}

impl Service {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn pause_of(&self, job: &Key) -> Option<&Mark> {
        if self.marks.is_empty() { None } else { self.marks.get(&(job.clone(), None)) }
    }

    /// The mark of a job, or those of a pool's places in their order.
    pub(crate) fn of_key(&self, key: &Key) -> impl Iterator<Item = (&Target, &Mark)> + use<'_> {
        self.marks.range((key.clone(), None)..=(key.clone(), Some(u16::MAX)))
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.marks.discard(garbage);
        self.acts.discard(garbage);
        garbage.add(self.by_age);
    }
}

/// An order that changed whether something is in service.
#[derive(Clone)]
pub(crate) struct ServiceAct {
    pub(crate) target: Target,
    pub(crate) in_service: bool,
    pub(crate) order: Mark,
}
