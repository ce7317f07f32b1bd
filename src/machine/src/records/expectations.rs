//! The schedules of jobs and the remarks on their slots. No grant depends on them.

use palisade_types::Key;
use palisade_types::limits::EXPECTATION_BYTES_MAX;
use palisade_types::schedules::{Expectation, Remark, RemarkKind};

use crate::containers::frozen::FreezableMap;
use crate::records::locks::bytes_of;

const RECORD_COST: u64 = 192;
const REMARK_COST: u64 = 96;
/// A job keeps so many of the slots that nobody has started, and the latest remark of each other kind.
const NOT_STARTED_KEPT: usize = 5;

/// Their times are stamps. They have a budget of their own, so that they never take the room of a lock.
#[derive(Default)]
pub(crate) struct Expectations {
    pub(crate) by_key: FreezableMap<Key, Expectation>,
    bytes: u64,
}

/// A record with nothing in it is not stored.
pub(crate) fn bytes(key: &Key, record: &Expectation) -> u64 {
    if record.schedule.is_none() && !record.is_declared && record.remarks.is_empty() {
        return 0;
    }
    let schedule = record.schedule.iter().map(|it| it.expression.len() as u64 + bytes_of(it.zone.as_ref()));
    let remarks =
        record.remarks.iter().map(|it| REMARK_COST + it.slot.len() as u64 + bytes_of(it.processes.as_ref()));
    RECORD_COST + key.len() as u64 + schedule.chain(remarks).sum::<u64>()
}

impl Expectations {
    /// Changes the record of a key. False if the change does not fit the budget, and so was not made.
    pub(crate) fn change(&mut self, key: &Key, change: impl FnOnce(&mut Expectation)) -> bool {
        let mut record = self.by_key.get(key).cloned().unwrap_or_default();
        let others = self.bytes - bytes(key, &record);
        change(&mut record);
        match bytes(key, &record) {
            own if others + own > EXPECTATION_BYTES_MAX => return false,
            0 if others == self.bytes => {}
            0 => drop(self.by_key.remove(key)),
            _ => drop(self.by_key.insert(key.clone(), record.clone())),
        }
        self.bytes = others + bytes(key, &record);
        true
    }

    /// A remark that is repeated keeps its time.
    pub(crate) fn remark(&mut self, key: &Key, remark: Remark) -> bool {
        self.change(key, |Expectation { remarks, .. }| {
            let kind = remark.kind;
            if !remarks.iter().any(|it| it.kind == kind && it.slot == remark.slot) {
                let kept = if kind == RemarkKind::NotStarted { NOT_STARTED_KEPT } else { 1 };
                let alike = || remarks.iter().enumerate().filter(|(_, it)| it.kind == kind);
                if let Some((oldest, _)) = alike().next().filter(|_| alike().count() >= kept) {
                    remarks.remove(oldest);
                }
                remarks.push(remark);
            }
        })
    }

    pub(crate) fn remove(&mut self, key: &Key) {
        self.change(key, |record| *record = Expectation::default());
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        assert!(self.by_key.iter().all(|(key, record)| bytes(key, record) > 0));
        assert_eq!(self.bytes, self.by_key.iter().map(|(key, record)| bytes(key, record)).sum::<u64>());
    }
}
