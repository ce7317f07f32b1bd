//! Converts the cluster clock into dates.

use crate::machine::Machine;
use crate::records::calendar::DATE_MIN;

impl Machine {
    /// What a record would be stamped with at this reading of the cluster clock. Reads take it as their time.
    #[inline]
    pub fn stamp(&self, clock_ms: u64) -> u64 {
        clock_ms.wrapping_add(self.calendar.offset)
    }

    /// The same, if it is a date: milliseconds since 1970.
    pub fn date(&self, clock_ms: u64) -> Option<u64> {
        Some(self.stamp(clock_ms)).filter(|stamp| *stamp >= DATE_MIN)
    }

    /// Whether a wall clock that shows this is to be written into the log.
    pub fn is_news(&self, clock_ms: u64, date_ms: u64) -> bool {
        const TOLERANCE_MS: u64 = 500;
        date_ms >= DATE_MIN && self.stamp(clock_ms).abs_diff(date_ms) > TOLERANCE_MS
    }
}
