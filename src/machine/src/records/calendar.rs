//! Dates of records. The cluster clock stands still while no node runs, so a leader writes into the log how it relates to
//! its wall clock, and records are stamped with the sum. Only the lead of a restore and the ends of reservations depend
//! on it.

/// A stamp below this, which is in 2001, is a reading of the cluster clock from before the first date.
pub(crate) const DATE_MIN: u64 = 1_000_000_000_000;

/// What is added to the cluster clock. Both are 0 until a leader has told the date.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Calendar {
    /// To readings from before the first date.
    pub(crate) first: u64,
    /// To those from now on.
    pub(crate) offset: u64,
}

impl Calendar {
    /// What would have been stamped so is this date.
    pub(crate) fn set(&mut self, stamp: u64, date_ms: u64) {
        if date_ms >= DATE_MIN {
            self.offset = self.offset.wrapping_add(date_ms.wrapping_sub(stamp));
            self.first = if self.first == 0 { self.offset } else { self.first };
        }
    }

    /// The time between two stamps.
    pub(crate) fn ago(self, now: u64, since: u64) -> u64 {
        self.date_of(now, 0).saturating_sub(self.date_of(since, 0))
    }

    /// The date of a stamp, if a leader has told the date.
    pub(crate) fn known_date_of(self, stamp: u64) -> Option<u64> {
        Some(self.date_of(stamp, 0)).filter(|date| *date >= DATE_MIN)
    }

    /// The date of a stamp. `undated` is added to it while no leader has told the date.
    pub(crate) fn date_of(self, stamp: u64, undated: u64) -> u64 {
        match self.first {
            _ if stamp >= DATE_MIN => stamp,
            0 => stamp.wrapping_add(undated),
            first => stamp.wrapping_add(first),
        }
    }
}
