//! The lease clock, and an alarm based on it. The clock keeps running while the machine is suspended, so a laptop wakes
//! up knowing that its lease has expired. Corrections to the wall clock do not change its rate.

#[cfg(all(target_os = "linux", not(feature = "portable-clock")))]
mod linux;
#[cfg(any(test, not(target_os = "linux"), feature = "portable-clock"))]
mod portable;

use std::io;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use palisade_types::lease_clock::nap;
use palisade_types::{LeaseClock, Time};

#[cfg(all(target_os = "linux", not(feature = "portable-clock")))]
use linux::{Timer, moment, since_boot};
#[cfg(any(not(target_os = "linux"), feature = "portable-clock"))]
use portable::{Timer, moment, since_boot};

/// Added to every reading. In a container whose clocks begin at zero, a clock can show a slightly negative time.
const ORIGIN: u64 = 1 << 60;

/// Reads the lease clock. The result has no meaning in another process.
pub(crate) fn now() -> Time {
    static CLOCK: LeaseClock = LeaseClock::new();
    CLOCK.show(moment())
}

/// The time of day. It names slots, and no lease depends on it.
pub(crate) fn wall() -> SystemTime {
    SystemTime::now()
}

/// Converts a time of the lease clock to the host's time since boot, assuming that no time daemon slews that clock.
pub(crate) fn as_boottime(at: Time) -> Time {
    let (boot, now) = (since_boot(), now());
    boot + at.since(now) - now.since(at)
}

/// An alarm on the lease clock. The system's timer may be slewed, so the alarm can be late by a fraction of its sleep.
/// It is not late for an expiry, which it approaches in several shorter sleeps.
pub(crate) struct Alarm {
    timer: Timer,
    wanted: Times,
    /// What the timer was set for. That may be earlier: then it is set again when it rings.
    wound: Times,
    /// The timer was set to a later time since it last rang.
    is_postponed: bool,
}

#[derive(Clone, Copy)]
struct Times {
    at: Time,
    /// It must not ring later than this.
    expiry: Time,
}

impl Times {
    const OFF: Times = Times { at: Time::FAR, expiry: Time::FAR };

    fn sleep(self, now: Time) -> Duration {
        self.at.since(now).min(nap(self.expiry.since(now)))
    }
}

impl Alarm {
    /// An alarm that is not set. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// When the kernel gives no timer.
    pub(crate) fn new() -> io::Result<Alarm> {
        Ok(Alarm { timer: Timer::new()?, wanted: Times::OFF, wound: Times::OFF, is_postponed: false })
    }

    /// Sets the alarm of somebody whose first lease ends at `expiry`, which is not before `at`. [`Time::FAR`] is never.
    ///
    /// # Errors
    /// When the kernel refuses, which it has no reason to.
    pub(crate) fn set_before(&mut self, at: Time, expiry: Time) -> io::Result<()> {
        self.wanted = Times { at, expiry };
        // An idle client postpones once between two rings, when its renewal is answered: that saves it a wake-up. A busy
        // one does with every answer, and is better off with a few needless rings than with a system call for each.
        let postpones = at > self.wound.at && !std::mem::replace(&mut self.is_postponed, true);
        if postpones || at < self.wound.at || expiry < self.wound.expiry { self.wind() } else { Ok(()) }
    }

    fn wind(&mut self) -> io::Result<()> {
        self.wound = self.wanted;
        self.timer.set((self.wanted.at != Time::FAR).then(|| self.wanted.sleep(now())))
    }

    /// Ready when the time has come; the alarm is then off.
    pub(crate) fn poll_rung(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            std::task::ready!(self.timer.poll_fired(cx))?;
            self.is_postponed = false;
            if now() >= self.wanted.at {
                (self.wanted, self.wound) = (Times::OFF, Times::OFF);
                return Poll::Ready(Ok(()));
            }
            self.wind()?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Alarm {
        fn set(&mut self, at: Time) -> io::Result<()> {
            self.set_before(at, Time::FAR)
        }

        async fn rung(&mut self) -> io::Result<()> {
            std::future::poll_fn(|cx| self.poll_rung(cx)).await
        }
    }

    fn on_runtime<F: Future>(f: impl FnOnce() -> F) -> F::Output {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { f().await })
    }

    #[test]
    fn an_alarm_rings_not_before_its_time_and_can_be_set_again() {
        on_runtime(|| async {
            let mut alarm = Alarm::new().unwrap();
            // The longest takes two naps.
            for delay in [3, 0, 25, 1] {
                let at = now() + Duration::from_millis(delay);
                alarm.set_before(at, at).unwrap();
                alarm.rung().await.unwrap();
                assert!(now() >= at);
            }
            alarm.set(Time::ZERO).unwrap();
            alarm.rung().await.unwrap();
        });
    }

    #[test]
    fn an_alarm_switched_off_or_postponed_does_not_ring_at_the_old_time() {
        on_runtime(|| async {
            let mut alarm = Alarm::new().unwrap();
            alarm.set(now()).unwrap();
            let later = now() + Duration::from_millis(5);
            alarm.set(later).unwrap();
            alarm.rung().await.unwrap();
            assert!(now() >= later);
            alarm.set(now() + Duration::from_millis(1)).unwrap();
            alarm.set(Time::FAR).unwrap();
            let other = tokio::time::timeout(Duration::from_millis(20), alarm.rung()).await;
            assert!(other.is_err(), "an alarm that is off does not ring");
        });
    }

    #[test]
    fn an_alarm_that_is_postponed_again_and_again_sets_its_timer_once_and_rings_at_the_last_time() {
        on_runtime(|| async {
            let (mut alarm, began) = (Alarm::new().unwrap(), now());
            let after = |ms| began + Duration::from_millis(ms);
            (1..=20).for_each(|ms| alarm.set(after(ms)).unwrap());
            assert_eq!(alarm.wound.at, after(2));
            alarm.rung().await.unwrap();
            assert!(now() >= after(20));
            alarm.set(after(3_600_000)).unwrap();
            alarm.set_before(after(3_600_000), after(3_600_001)).unwrap();
            assert_eq!(alarm.wound.expiry, after(3_600_001), "an earlier expiry counts at once");
            alarm.set(after(21)).unwrap();
            alarm.rung().await.unwrap();
        });
    }

    #[test]
    fn under_a_slow_clock_a_renewal_takes_one_sleep_and_no_expiry_is_missed() {
        // How many sleeps it takes, each a ninth longer than asked, and when the last ends.
        let ring = |at, expiry| {
            let times = Times { at: Time::from_millis(at), expiry: Time::from_millis(expiry) };
            let (mut sleeps, mut now) = (0, Time::ZERO);
            while now < times.at {
                (sleeps, now) = (sleeps + 1, now + times.sleep(now) * 10 / 9);
            }
            (sleeps, now.as_millis())
        };
        assert_eq!(ring(10_000, 29_000).0, 1);
        for at in (0..=29_000).step_by(100) {
            assert!(ring(at, 29_000).1 <= 29_001, "{at}");
        }
    }

    #[test]
    fn the_clock_does_not_go_back() {
        let a = now();
        assert!(now() >= a && a > Time::ZERO);
    }
}
