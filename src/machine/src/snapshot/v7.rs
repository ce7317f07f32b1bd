//! What format 7 adds to format 6: the packed records of keys, with the bytes that they have in memory.

use alloc::vec::Vec;

use rkyv::with::InlineAsBox;
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::section;
use crate::machine::Machine;
use crate::records::locks::Lock;
use crate::records::packed::bytes;
use crate::records::past::History;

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

    /// False if the key or its registered resource has another record.
    pub(super) fn restore_packed(&mut self, (lock, history): (Lock, History)) -> bool {
        let registered = lock.resource.as_ref().filter(|_| lock.is_registered());
        registered.is_none_or(|resource| self.resources.keys_len(resource) == 0)
            && self.locks.restore_packed(&lock, &history)
    }
}

pub(super) fn packed(archived: &ArchivedPackedKey<'static>) -> Option<(Lock, History)> {
    bytes::decode(&archived.bytes, archived.is_registered)
}
