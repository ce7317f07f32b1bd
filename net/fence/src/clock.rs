//! The clocks. They determine only the age of a recorded operation, and when to retry a file after a failure.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Seconds since 1970.
pub(crate) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// The time that only goes on.
pub(crate) fn now() -> Instant {
    Instant::now()
}
