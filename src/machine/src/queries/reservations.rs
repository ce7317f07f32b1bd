//! Reads of reservations. Their `now` is a [stamp](Machine::stamp).

use alloc::vec::Vec;

use palisade_types::history::{Tenure, TenureEnd, TenureRef};
use palisade_types::reservation::Reservation;
use palisade_types::{HolderInfo, Key, Mode, Name};

use crate::containers::prefix::with_prefix;
use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::queries::page::page;
use crate::records::reservations::{EndedReservation, Reserved};

impl Machine {
    /// The reservation of a key.
    pub fn reservation(&self, key: &Key, now: u64) -> Option<Reservation> {
        self.reservations.by_key.get(key).map(|record| self.reservation_row(key, record, now))
    }

    /// A page of the reservations of the keys with a prefix, from behind `after`, and whether more follow.
    pub fn list_reservations(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
        now: u64,
    ) -> (Vec<Reservation>, bool) {
        let all = with_prefix(&self.reservations.by_key, prefix, after);
        page(all, rows, |(key, record)| self.reservation_row(key, record, now))
    }

    fn reservation_row(&self, key: &Key, record: &Reserved, now: u64) -> Reservation {
        let Reserved { id, by, name, reason, epoch, revision, clock_ms, ends, .. } = record.clone();
        let (ago_ms, ends_in_ms) =
            (self.calendar.ago(now, clock_ms), ends.map(|it| self.calendar.ago(it, now)));
        Reservation { key: key.clone(), id, by, name, reason, epoch, revision, ago_ms, ends_in_ms }
    }

    /// The key of a reservation whose time is over. A sweep ends one such reservation.
    #[inline]
    pub fn expired_reservation(&self, now: u64) -> Option<&Key> {
        self.reservations
            .first_ends()
            .find(|(ends, _)| self.calendar.ago(*ends, now) == 0)
            .map(|(_, key)| key)
    }

    /// The holder that stands for a reservation. Readers see it first, ahead of the steps.
    pub(crate) fn stand_in(&self, slot: Slot, now: u64) -> Option<HolderInfo> {
        let lock = self.locks.records.get(slot).filter(|lock| lock.has_reservation())?;
        Some(self.reservation(&lock.key, now)?.holder())
    }

    /// Whether a claim waits for a reservation that has an end. Such a wait is not a sign of trouble.
    pub(crate) fn awaits_end(&self, claim: Slot) -> bool {
        let lock = &self.locks.records[self.claims.records[claim].lock];
        lock.has_reservation() && !self.is_step(claim) && self.reservations.by_key[&lock.key].ends.is_some()
    }

    /// What the history shows as the owner of a reservation.
    pub(crate) fn reservation_owner(&self, key: &Key, record: &Reserved) -> Name {
        Reservation { ends_in_ms: None, ..self.reservation_row(key, record, 0) }.summary()
    }

    /// The reservation of a key as a row of its history.
    pub(crate) fn reservation_tenure(&self, key: &Key, undated: u64) -> Option<Tenure> {
        let record = self.reservations.by_key.get(key)?;
        Some(self.tenure_of_reserved(key, record, &self.reservation_owner(key, record), undated).to_tenure())
    }

    /// The reservation that the last command has ended.
    #[inline]
    pub(crate) fn ended_reservation(&self) -> Option<&EndedReservation> {
        self.reservations.ended.as_deref().filter(|ended| ended.at.revision == self.applied)
    }

    pub(crate) fn tenure_of_ended<'a>(&'a self, ended: &'a EndedReservation, undated: u64) -> TenureRef<'a> {
        let (revision, how) = (self.applied, ended.how);
        TenureRef {
            end: Some(TenureEnd { revision, at_ms: self.calendar.date_of(ended.at.clock_ms, undated), how }),
            taken_by: self.operator_of(how, revision),
            details: Some(&ended.details),
            ..self.tenure_of_reserved(&ended.key, &ended.record, &ended.owner, undated)
        }
    }

    fn tenure_of_reserved<'a>(
        &self,
        key: &'a Key,
        record: &Reserved,
        owner: &'a Name,
        undated: u64,
    ) -> TenureRef<'a> {
        TenureRef {
            key,
            is_place: false,
            session: self.id(record.session),
            owner: Some(owner),
            trailer: &[],
            epoch: record.epoch,
            mode: Mode::Exclusive,
            from_ms: self.calendar.date_of(record.clock_ms, undated),
            end: None,
            taken_by: None,
            details: None,
        }
    }
}
