//! What format 8 adds to format 7: the schedules of jobs, the changes of the access policy and the limits, and a chunk
//! that marks a restored state as provisional. Only release 0.1.5 wrote that chunk. It comes first, and all other chunks
//! have the format of the cluster's version.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::actions::Setting;
use palisade_types::limits::OPERATOR_ACTS_KEPT;
use palisade_types::schedules::Expectation;
use palisade_types::{Key, Reader, Revision, Writer};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::{SnapshotFault, restore, section};
use crate::machine::Machine;
use crate::records::{changes, expectations};

const FORMAT: u16 = 8;

/// Reads the time from the frame of the chunk of a provisional state.
pub(super) fn provisional_since(format: u16, count: u32, payload: &[u8]) -> Result<u64, SnapshotFault> {
    match (format, count, payload.try_into()) {
        (FORMAT, 1, Ok(bytes)) => Ok(u64::from_le_bytes(bytes)),
        _ => Err(SnapshotFault::Damaged { chunk: 0, what: "it must contain exactly one time" }),
    }
}

/// The one record of [`section::V8_COUNTS`], which counts the records of the next two sections.
#[derive(Archive, Serialize)]
pub(crate) struct Counts {
    expectations: u32,
    changes: u32,
}

pub(super) fn counts(archived: &ArchivedCounts) -> Option<(u32, u32)> {
    let (expectations, changes) = (archived.expectations.to_native(), archived.changes.to_native());
    (changes as usize <= OPERATOR_ACTS_KEPT).then_some((expectations, changes))
}

#[derive(Archive, Serialize)]
pub(crate) struct Expected {
    key: String,
    /// An [`Expectation`], with the bytes that it has in the protocol.
    record: Vec<u8>,
}

impl Machine {
    pub(super) fn v8_counts(&self) -> Counts {
        Counts { expectations: self.expectations.by_key.len() as u32, changes: self.changes.len() as u32 }
    }

    pub(super) fn expectation_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let all =
            self.expectations.by_key.give(bytes_max, |key, it| expectations::bytes(key, it) as usize)?;
        let records = all.into_iter().map(|(key, expectation)| {
            let mut record = Vec::new();
            expectation.encode(&mut Writer(&mut record));
            Expected { key: key.as_str().into(), record }
        });
        Some(chunk(section::EXPECTATIONS, &records.collect()))
    }

    /// False if the record is empty, does not follow the last, or exceeds the budget.
    pub(super) fn restore_expectation(&mut self, (key, record): (Key, Expectation)) -> bool {
        let follows = self.expectations.by_key.last_key_value().is_none_or(|(last, _)| *last < key);
        let is_stored = follows
            && expectations::bytes(&key, &record) > 0
            && self.expectations.change(&key, |it| *it = record);
        self.fail_if_unkillable(&key);
        is_stored
    }
}

pub(super) fn expectation(archived: &ArchivedExpected) -> Option<(Key, Expectation)> {
    let mut reader = Reader::new(&archived.record);
    let record = Expectation::decode(&mut reader).ok()?;
    reader.finish().ok()?;
    Some((restore::name(&archived.key)?, record))
}

#[derive(Archive, Serialize)]
pub(crate) struct Change {
    revision: u64,
    clock_ms: u64,
    by: String,
    detail: String,
    /// Otherwise the limits were changed.
    is_access: bool,
}

impl Machine {
    pub(super) fn change_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let all = self.changes.give(bytes_max, |_, it| 40 + it.by.len() + it.detail.len())?;
        let records = all.into_iter().map(|(revision, it)| Change {
            revision: revision.0,
            clock_ms: it.clock_ms,
            by: it.by.as_str().into(),
            detail: it.detail.as_str().into(),
            is_access: it.setting == Setting::Access,
        });
        Some(chunk(section::CHANGES, &records.collect()))
    }

    /// False if the change does not follow the last, or is newer than the snapshot.
    pub(super) fn restore_change(&mut self, (revision, change): (Revision, changes::Change)) -> bool {
        let follows = self.changes.last_key_value().is_none_or(|(last, _)| *last < revision);
        self.changes.insert(revision, change);
        follows && revision <= self.applied
    }
}

pub(super) fn change(archived: &ArchivedChange) -> Option<(Revision, changes::Change)> {
    let change = changes::Change {
        setting: if archived.is_access { Setting::Access } else { Setting::Limits },
        clock_ms: archived.clock_ms.to_native(),
        by: restore::name(&archived.by)?,
        detail: restore::name(&archived.detail)?,
    };
    Some((Revision(archived.revision.to_native()), change))
}
