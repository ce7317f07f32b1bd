//! How fast a snapshot is written and read back (`docs/internals/storage.md`, "The pace of a snapshot").
//!
//! The log stays in memory until the snapshot is finished, so the growth of the log sets the lowest speed. All nodes take
//! a routine snapshot together, so no quorum would be spared a burst. Such a snapshot therefore also has a highest speed.

use core::time::Duration;

use palisade_types::Time;

/// A snapshot must move at most so many bytes for each byte by which the log has grown. The log then grows by about half
/// of the snapshot's size until the snapshot is finished.
const MOVED_PER_LOGGED_MAX: u64 = 4;
/// So much growth of the log makes no snapshot late.
const LOGGED_FREELY: u64 = 2 << 20;
/// The bytes a second of a routine snapshot that is not late, beside a busy log.
const ROUTINE_SPEED: u64 = 4 << 20;
/// The first bytes are not slowed down, so that a small snapshot never waits.
const MOVED_FREELY: u64 = 256 << 10;
/// The log is idle once it has not grown for so long.
const IDLE_AFTER: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct SnapshotPace {
    /// Of a routine snapshot: the bytes that it must move for each byte of the log.
    routine: Option<u64>,
    /// The growth of the log since the snapshot began.
    pub(crate) logged: u64,
    /// The bytes that were logged and moved at the last look.
    seen: (u64, u64),
    busy_until: Time,
    resting_until: Option<Time>,
}

impl SnapshotPace {
    /// A snapshot of about `bytes` that should be finished before the log has grown by `growth`.
    pub(crate) fn routine(bytes: u64, growth: u64) -> SnapshotPace {
        let moved_per_logged = (2 * bytes).div_ceil(growth.max(1)).clamp(1, MOVED_PER_LOGGED_MAX);
        SnapshotPace { routine: Some(moved_per_logged), seen: (0, MOVED_FREELY), ..SnapshotPace::default() }
    }

    /// Lifts the highest speed.
    pub(crate) fn hurry(&mut self) {
        (self.routine, self.resting_until) = (None, None);
    }

    /// The bytes that the snapshot must have moved by now. With fewer it is *late*.
    pub(crate) fn due(&self) -> u64 {
        self.logged.saturating_sub(LOGGED_FREELY) * self.routine.unwrap_or(MOVED_PER_LOGGED_MAX)
    }

    /// Whether a snapshot that has moved so many bytes must wait until [`SnapshotPace::deadline`].
    pub(crate) fn rests(&mut self, now: Time, moved: u64) -> bool {
        if self.logged > self.seen.0 {
            self.busy_until = now + IDLE_AFTER;
        }
        let earned = Duration::from_micros(moved.saturating_sub(self.seen.1) * 1_000_000 / ROUTINE_SPEED);
        self.seen = (self.logged, moved.max(self.seen.1));
        let until = (self.resting_until.map_or(now, |until| until.max(now)) + earned).min(self.busy_until);
        self.resting_until = (self.routine.is_some() && moved >= self.due() && now < until).then_some(until);
        self.resting_until.is_some()
    }

    pub(crate) fn deadline(&self) -> Time {
        self.resting_until.unwrap_or(Time::FAR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The milliseconds until 40 MiB are moved, if the disk takes 128 KiB a millisecond and the log grows by so much.
    fn takes(mut pace: SnapshotPace, logged_per_ms: u64) -> u64 {
        let mut moved = 0;
        let is_finished = |ms: &u64| {
            let now = Time::from_millis(*ms);
            pace.logged += logged_per_ms;
            let rests = pace.rests(now, moved);
            assert_eq!(rests, now < pace.deadline() && pace.deadline() < Time::FAR);
            moved += if rests { 0 } else { MIB / 8 };
            moved >= 40 * MIB
        };
        (1..).find(is_finished).unwrap()
    }

    #[test]
    fn only_a_routine_snapshot_beside_a_busy_log_is_spread_out() {
        let routine = || SnapshotPace::routine(20 * MIB, 32 * MIB);
        assert_eq!((takes(routine(), 0), takes(SnapshotPace::default(), 100)), (320, 320));
        assert!((9_500..11_000).contains(&takes(routine(), 100)));
    }

    #[test]
    fn a_routine_snapshot_ends_within_its_share_of_the_log_at_any_load() {
        for (growth, logged_per_ms) in [(10, 2_000), (10, 20_000), (32, 9_000), (40, 100_000)] {
            let logged = takes(SnapshotPace::routine(20 * MIB, growth * MIB), logged_per_ms) * logged_per_ms;
            assert!(logged <= growth * MIB + LOGGED_FREELY, "{growth} MiB at {logged_per_ms}");
        }
    }
}
