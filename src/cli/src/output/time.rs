//! Times of day. They are for people, and decide nothing.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use palisade_os::clock;

/// A second of the calendar.
#[derive(Clone, Copy)]
pub(crate) struct TimeOfDay(Timestamp);

impl TimeOfDay {
    pub(crate) fn of_seconds(since_1970: u64) -> TimeOfDay {
        TimeOfDay(Timestamp::from_second(since_1970.cast_signed()).unwrap_or_default())
    }

    /// By this host's clock.
    pub(crate) fn ago(ms: u64) -> TimeOfDay {
        TimeOfDay::of_seconds(clock::wall_ms().saturating_sub(ms) / 1_000)
    }

    /// For programs: RFC 3339, in UTC.
    pub(crate) fn utc(self) -> String {
        self.0.to_string()
    }

    /// For people: in this host's zone or else in UTC, with the name of the one that it is.
    pub(crate) fn local(self) -> String {
        self.0
            .to_zoned_datetime(TimeZone::try_system().unwrap_or(TimeZone::UTC))
            .strftime("%F %T %Z")
            .to_string()
    }
}
