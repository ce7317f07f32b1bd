//! Reads of drained places and paused jobs.

use palisade_types::{OutOfService, PoolRow};

use crate::machine::Machine;
use crate::records::service::{Mark, Service};

/// How much is out of service or reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ServiceCounts {
    pub drained_places: u64,
    pub paused_jobs: u64,
    /// The age of the oldest of them.
    pub longest_ms: u64,
    pub reservations: u64,
    /// The age of the oldest reservation that has no end.
    pub oldest_reservation_ms: u64,
}

impl Machine {
    pub(crate) fn out_of_service(&self, mark: &Mark, now: u64) -> OutOfService {
        OutOfService::new(mark.by.clone(), mark.reason.clone(), self.calendar.ago(now, mark.clock_ms))
    }

    /// Adds its drained places to the row of a pool.
    pub fn with_drained(&self, mut row: PoolRow, now: u64) -> PoolRow {
        let places = self.service.of_key(&row.key);
        row.drained = places
            .filter_map(|((_, place), mark)| Some(((*place)?, self.out_of_service(mark, now))))
            .collect();
        row
    }

    /// How much is out of service.
    pub fn service_counts(&self, now: u64) -> ServiceCounts {
        let Service { marks, by_age, places, .. } = &self.service;
        ServiceCounts {
            drained_places: *places as u64,
            paused_jobs: (marks.len() - places) as u64,
            longest_ms: by_age.values().next().map_or(0, |since| self.calendar.ago(now, *since)),
            reservations: self.reservations.by_key.len() as u64,
            oldest_reservation_ms: self
                .reservations
                .oldest_without_end()
                .map_or(0, |it| self.calendar.ago(now, it.clock_ms)),
        }
    }
}
