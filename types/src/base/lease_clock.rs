//! The clock of leases. What a client believes and when its cluster gives up on it are measured by two
//! machines, so both count with CLOCK_MONOTONIC_RAW, which nobody slews: CLOCK_MONOTONIC and CLOCK_BOOTTIME run up to
//! a tenth too fast or too slow while the wall clock is being corrected. A holder counts two things on top: the
//! time its machine was asleep, which RAW leaves out, and whatever CLOCK_BOOTTIME says beyond that, should the
//! frequency of RAW itself be wrong, as after a virtual machine has moved to another host.
//!
//! No timer runs by RAW. Whoever sleeps until such a time sleeps for a [`nap`], and looks again.

use core::ops::{Add, Sub};
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use crate::Time;

/// How far apart the looks at the clocks that make one moment may lie.
const TIGHT: Duration = Duration::from_millis(1);
/// How often to look again until they do.
const LOOKS: usize = 8;
/// By so much one way of counting may be behind the other before it is brought level.
const BEHIND: u64 = 10_000_000;
/// So little is slept in one go: a clock that is off by a tenth makes it a millisecond longer.
const LAST_NAP: Duration = Duration::from_millis(10);

/// A clock of the system's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SystemClock {
    /// CLOCK_MONOTONIC_RAW: by the hardware alone, and not while the machine sleeps.
    Raw,
    /// CLOCK_MONOTONIC: slewed, and not while the machine sleeps.
    Monotonic,
    /// CLOCK_BOOTTIME: slewed, and also while the machine sleeps.
    Boottime,
}

/// A moment, or a deadline, in both ways of counting. Processes of one host may tell each other, unless a time
/// namespace lies between them: that shifts both by the same amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// CLOCK_MONOTONIC_RAW and the time asleep.
    pub steady: Time,
    /// CLOCK_BOOTTIME.
    pub boot: Time,
}

impl Moment {
    /// Later than every deadline.
    pub const FAR: Moment = Moment { steady: Time::FAR, boot: Time::FAR };

    /// This moment. `show` looks at a clock.
    pub fn now(mut show: impl FnMut(SystemClock) -> Time) -> Moment {
        let mut look = || {
            let before = show(SystemClock::Raw);
            // In this order: what passes between two looks is counted twice rather than not at all.
            let awake = show(SystemClock::Monotonic);
            let boot = show(SystemClock::Boottime);
            let raw = show(SystemClock::Raw);
            // Wrapping, as the origins are anywhere.
            let steady = Time(raw.0.wrapping_add(boot.0.wrapping_sub(awake.0)));
            (raw.since(before), Moment { steady, boot })
        };
        // Who was stopped between two looks would find himself in the future, and the clock would then stand
        // still until that has come.
        let mut best = look();
        for _ in 1..LOOKS {
            if best.0 <= TIGHT {
                break;
            }
            let again = look();
            if again.0 < best.0 {
                best = again;
            }
        }
        best.1
    }

    /// How long after `earlier` this is, at least: the longer of both ways to count it.
    pub fn since(self, earlier: Moment) -> Duration {
        self.steady.since(earlier.steady).max(self.boot.since(earlier.boot))
    }

    /// How much is left until a deadline, at most: nothing as soon as one way of counting has reached it.
    pub fn until(self, deadline: Moment) -> Duration {
        deadline.steady.since(self.steady).min(deadline.boot.since(self.boot))
    }

    /// Whether a deadline has passed.
    pub fn is_past(self, deadline: Moment) -> bool {
        self.until(deadline).is_zero()
    }

    /// The earlier of two deadlines, in each way of counting.
    #[must_use]
    pub fn min(self, other: Moment) -> Moment {
        Moment { steady: self.steady.min(other.steady), boot: self.boot.min(other.boot) }
    }
}

impl Add<Duration> for Moment {
    type Output = Moment;

    fn add(self, d: Duration) -> Moment {
        Moment { steady: self.steady + d, boot: self.boot + d }
    }
}

impl Sub<Duration> for Moment {
    type Output = Moment;

    fn sub(self, d: Duration) -> Moment {
        Moment { steady: self.steady - d, boot: self.boot - d }
    }
}

/// Moments as one number that never goes back, and runs at least as fast as either way of counting. It belongs to
/// one process.
#[derive(Debug, Default)]
pub struct LeaseClock {
    /// What was added to each way of counting to bring it level with the other.
    to_steady: AtomicU64,
    to_boot: AtomicU64,
    shown: AtomicU64,
}

impl LeaseClock {
    /// A clock that has shown nothing.
    pub const fn new() -> LeaseClock {
        LeaseClock { to_steady: AtomicU64::new(0), to_boot: AtomicU64::new(0), shown: AtomicU64::new(0) }
    }

    /// What it shows at a moment.
    pub fn show(&self, at: Moment) -> Time {
        let steady = at.steady.0 + self.to_steady.load(Ordering::Relaxed);
        let boot = at.boot.0 + self.to_boot.load(Ordering::Relaxed);
        let now = steady.max(boot);
        // Only what is clearly behind: else the little that lies between two looks would add up.
        if now - steady > BEHIND {
            self.to_steady.fetch_max(now - at.steady.0, Ordering::Relaxed);
        }
        if now - boot > BEHIND {
            self.to_boot.fetch_max(now - at.boot.0, Ordering::Relaxed);
        }
        Time(self.shown.fetch_max(now, Ordering::Relaxed).max(now))
    }
}

/// How long to sleep at the most before the clock is asked again, with so much left until a deadline. Timers run by
/// clocks that may be slewed: an eighth is more than they can be late by.
pub fn nap(left: Duration) -> Duration {
    if left <= LAST_NAP { left } else { left / 8 * 7 }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    /// A machine whose clocks are slewed and that sleeps.
    #[derive(Clone, Copy, Default)]
    struct Machine {
        raw: Duration,
        slewed: Duration,
        asleep: Duration,
    }

    impl Machine {
        /// Awake for so long, while the slewed clocks run so much per mille too fast.
        fn runs(&mut self, time: Duration, per_mille: i32) {
            self.raw += time;
            self.slewed += time * 1_000_u32.saturating_add_signed(per_mille) / 1_000;
        }

        fn shows(&self, clock: SystemClock) -> Time {
            let origin = Time(1 << 60);
            match clock {
                SystemClock::Raw => origin + self.raw,
                SystemClock::Monotonic => origin + 5 * S + self.slewed,
                SystemClock::Boottime => origin + 3 * S + self.slewed + self.asleep,
            }
        }

        fn now(&self) -> Moment {
            Moment::now(|clock| self.shows(clock))
        }
    }

    #[test]
    fn a_lease_counts_what_was_slewed_away_and_what_was_slept_through() {
        let (mut m, clock) = (Machine::default(), LeaseClock::new());
        let (began, shown) = (m.now(), clock.show(m.now()));
        m.runs(24 * S, -100);
        m.asleep += 6 * S;
        assert_eq!(m.now().since(began), 30 * S, "RAW says 24 s, BOOTTIME 27.6 s");
        assert_eq!(clock.show(m.now()).since(shown), 30 * S);
        assert!(m.now().is_past(began + 30 * S) && !m.now().is_past(began + 31 * S));
        assert_eq!(m.now().until(began + 31 * S), S);
    }

    #[test]
    fn boottime_counts_where_it_says_more_whatever_it_said_before() {
        let (mut m, clock) = (Machine::default(), LeaseClock::new());
        clock.show(m.now());
        m.runs(600 * S, -100);
        let (began, shown) = (m.now(), clock.show(m.now()));
        m.runs(30 * S, 100);
        assert_eq!(m.now().since(began), 33 * S);
        assert_eq!(clock.show(m.now()).since(shown), 33 * S);
        assert!(m.now().is_past(began + 33 * S));
    }

    #[test]
    fn the_clock_never_goes_back_nor_runs_ahead_by_being_looked_at() {
        let (mut m, clock) = (Machine::default(), LeaseClock::new());
        let began = clock.show(m.now());
        let mut before = began;
        for n in 0..100_000 {
            m.runs(Duration::from_micros(10), 0);
            let mut late = m.now();
            // The looks at the clocks lie apart by a little, now this way and now that.
            late.steady = late.steady + Duration::from_micros(n % 3 * 50);
            let now = clock.show(late);
            assert!(now >= before);
            before = now;
        }
        assert!(before.since(began) <= S + Duration::from_millis(1), "{:?}", before.since(began));
    }

    #[test]
    fn who_is_stopped_between_two_looks_looks_again() {
        let (mut m, mut looks) = (Machine::default(), 0);
        let seen = Moment::now(|clock| {
            looks += 1;
            if looks == 3 {
                m.runs(20 * S, 0);
            }
            m.shows(clock)
        });
        assert_eq!(seen, m.now(), "and not 20 s ahead");
    }

    #[test]
    fn naps_end_in_time_by_timers_that_are_off_by_a_tenth() {
        for per_mille in [900, 1_000, 1_100] {
            let (mut left, mut naps) = (3_600 * S, 0);
            while !left.is_zero() {
                let slept = nap(left) * 1_000 / per_mille;
                assert!(slept <= left + Duration::from_millis(2), "{slept:?} of {left:?}");
                left = left.saturating_sub(slept.max(Duration::from_micros(1)));
                naps += 1;
            }
            assert!(naps < 20, "{naps}");
        }
    }

    #[test]
    fn the_earlier_of_two_deadlines_is_so_in_each_way_of_counting() {
        let at = |steady, boot| Moment { steady: Time(steady), boot: Time(boot) };
        assert_eq!(at(1, 9).min(at(5, 2)), at(1, 2));
        assert!(!at(4, 4).is_past(Moment::FAR) && Moment::FAR + S == Moment::FAR);
    }
}
