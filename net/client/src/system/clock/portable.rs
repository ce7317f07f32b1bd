//! The clock and timer of macOS and Windows. Each system has one counter that includes suspended time. The runtime's
//! timers may leave that time out, so the timer here never sleeps for long.

mod sys;

use std::io;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use palisade_types::{Moment, Time};
use tokio::runtime::Handle;
use tokio::time::Sleep;

use super::ORIGIN;
use sys::Rate;

/// The longest time for which an alarm can be overdue after the machine has resumed.
const SLEEP_MAX: Duration = Duration::from_millis(100);

impl Rate {
    fn time(self, count: u64) -> Time {
        Time((u128::from(count) * u128::from(self.nanos) / u128::from(self.ticks)) as u64)
    }
}

pub(super) fn since_boot() -> Time {
    static RATE: LazyLock<Rate> = LazyLock::new(sys::rate);
    RATE.time(sys::count())
}

pub(super) fn moment() -> Moment {
    let now = Time(ORIGIN + since_boot().0);
    Moment { steady: now, boot: now }
}

pub(super) struct Timer {
    /// The runtime in which the timer was created. A caller's runtime may have paused its time.
    runtime: Handle,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl Timer {
    pub(super) fn new() -> io::Result<Timer> {
        Ok(Timer { runtime: Handle::try_current().map_err(io::Error::other)?, sleep: None })
    }

    /// Makes the timer fire once after this time. `None` switches the timer off. Poll the timer afterward.
    pub(super) fn set(&mut self, after: Option<Duration>) -> io::Result<()> {
        let _inside = self.runtime.enter();
        self.sleep = after.map(|after| Box::pin(tokio::time::sleep(after.min(SLEEP_MAX))));
        Ok(())
    }

    /// The timer can fire early, so the caller must read the clock.
    pub(super) fn poll_fired(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(sleep) = &mut self.sleep else { return Poll::Pending };
        ready!(sleep.as_mut().poll(context));
        self.sleep = None;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use super::*;

    #[test]
    fn ten_years_of_ticks_convert_exactly() {
        const SECONDS: u64 = 10 * 365 * 86_400;
        for (hertz, ticks, nanos) in [(24_000_000, 3, 125), (3_579_545, 3_579_545, 1_000_000_000)] {
            assert_eq!(Rate { ticks, nanos }.time(SECONDS * hertz), Time::from_millis(SECONDS * 1_000));
        }
    }

    #[tokio::test]
    async fn a_long_sleep_ends_early_so_that_the_alarm_notices_a_suspension() {
        let (mut timer, began) = (Timer::new().unwrap(), moment());
        timer.set(Some(Duration::from_secs(3_600))).unwrap();
        let fired = poll_fn(|context| timer.poll_fired(context));
        tokio::time::timeout(Duration::from_secs(60), fired).await.unwrap().unwrap();
        assert!(moment().boot > began.boot);
        assert!(timer.poll_fired(&mut Context::from_waker(Waker::noop())).is_pending(), "it fires once");
    }
}
