//! Dates in the naive machine: the first one is written into all that is older.

use super::*;
use crate::records::past::When;

impl Model {
    /// See `Machine::stamp`.
    pub fn stamp(&self, clock_ms: u64) -> u64 {
        clock_ms.wrapping_add_signed(self.to_date.unwrap_or(0))
    }

    pub(super) fn set_date(&mut self, at: When, date_ms: u64) {
        if date_ms < 1_000_000_000_000 {
            return;
        }
        let step = date_ms.wrapping_sub(at.clock_ms) as i64;
        if self.to_date.is_none() {
            let mut stamps: Vec<&mut u64> = self.operators.iter_mut().map(|row| &mut row.ago_ms).collect();
            stamps.extend(self.service_acts.iter_mut().chain(&mut self.changes).map(|row| &mut row.ago_ms));
            for lock in self.locks.values_mut() {
                stamps.extend(lock.holders.iter_mut().chain(&mut lock.queue).map(|claim| &mut claim.since.1));
                stamps.extend(lock.tenures.iter_mut().flat_map(|it| [&mut it.granted.1, &mut it.ended.1]));
                stamps.extend(lock.runs.iter_mut().map(|run| &mut run.ago_ms));
                let reserved = lock.reservation.iter_mut();
                stamps.extend(reserved.flat_map(|(_, it)| it.ends_in_ms.iter_mut().chain([&mut it.ago_ms])));
                stamps.extend(
                    lock.out
                        .values_mut()
                        .map(|(_, out)| &mut out.ago_ms)
                        .chain(lock.first_runs.iter_mut().map(|it| &mut it.1)),
                );
            }
            stamps.into_iter().for_each(|stamp| *stamp = stamp.wrapping_add_signed(step));
        }
        self.to_date = Some(self.to_date.unwrap_or(0).wrapping_add(step));
    }
}
