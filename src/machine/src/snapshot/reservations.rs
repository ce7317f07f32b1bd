//! The records of [`section::RESERVATIONS`], which format 9 has.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::{Key, Reader, Writer};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::taker::Taker;
use super::{SnapshotFault, restore, section};
use crate::machine::Machine;
use crate::records::reservations::Reserved;

#[derive(Archive, Serialize)]
pub(crate) struct Reservation {
    key: String,
    /// In the layout of [`Reserved`].
    record: Vec<u8>,
}

impl Machine {
    pub(super) fn reservation_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let all = self.reservations.by_key.give(bytes_max, |key, it| key.len() + it.bytes() as usize)?;
        let records = all.into_iter().map(|(key, it)| {
            let mut record = Vec::new();
            it.encode(&mut Writer(&mut record));
            Reservation { key: key.as_str().into(), record }
        });
        Some(chunk(section::RESERVATIONS, &records.collect()))
    }

    pub(super) fn take_reservations(&mut self, mut to: Taker<'_>) -> Result<usize, SnapshotFault> {
        to.all("a reservation does not match its key", record, |it| self.restore_reservation(it))
    }

    /// False if the reservation does not follow the last, is newer than the snapshot, or does not fit its key.
    fn restore_reservation(&mut self, (key, record): (Key, Reserved)) -> bool {
        let follows = self.reservations.by_key.last_key_value().is_none_or(|(last, _)| *last < key);
        let Some(slot) = self.locks.find_slot(key.as_bytes()) else { return false };
        let lock = &self.locks.records[slot];
        follows
            && (record.revision <= self.applied && record.epoch <= lock.epoch)
            && (self.can_be_reserved(lock) && !lock.is_idle())
            && self.mark_reserved(slot, record)
    }
}

fn record(archived: &ArchivedReservation) -> Option<(Key, Reserved)> {
    let mut reader = Reader::new(&archived.record);
    let record = Reserved::decode(&mut reader).ok()?;
    reader.finish().ok()?;
    Some((restore::name(&archived.key)?, record))
}
