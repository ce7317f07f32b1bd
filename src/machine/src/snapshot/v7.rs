//! What format 7 adds to format 6: the packed records of keys, with the bytes that they have in memory.

use alloc::vec::Vec;

use rkyv::with::InlineAsBox;
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::section;
use crate::machine::Machine;
use crate::records::packed::bytes::{self, Record};

/// A chunk ends at so many bytes of records, or at so many records.
const BYTES: usize = 96 << 10;
const RECORDS: usize = 2_048;

#[derive(Archive, Serialize)]
pub(crate) struct PackedKey<'a> {
    #[rkyv(with = InlineAsBox)]
    bytes: &'a [u8],
    is_registered: bool,
}

impl Machine {
    pub(super) fn packed_chunk(&mut self) -> Option<Vec<u8>> {
        let records = self.locks.packed.give(BYTES, RECORDS)?.into_iter();
        let records = records.map(|(bytes, is_registered)| PackedKey { bytes, is_registered });
        Some(chunk(section::PACKED, &records.collect()))
    }

    /// False if a key or a registered resource has another record.
    pub(super) fn restore_packed(&mut self, records: &[Record<'_>]) -> bool {
        let is_unclaimed = |resource| self.resources.keys_len(resource) == 0;
        (self.resources.len() == 0 || records.iter().filter_map(|it| it.registered).all(is_unclaimed))
            && self.locks.restore_packed(records)
    }
}

/// The one record of a section that counts those of the next.
pub(super) fn count(count: &rkyv::Archived<u32>) -> Option<u32> {
    Some(count.to_native())
}

pub(super) fn packed<'a>(archived: &'a ArchivedPackedKey<'static>) -> Option<Record<'a>> {
    bytes::read(&archived.bytes, archived.is_registered, drop)
}
