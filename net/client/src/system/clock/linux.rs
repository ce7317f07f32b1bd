//! The clocks of Linux, and a timer that keeps running while the machine is suspended.

use std::io;
use std::os::fd::OwnedFd;
use std::task::{Context, Poll};
use std::time::Duration;

use palisade_types::{Moment, SystemClock, Time};
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};
use tokio::io::unix::AsyncFd;

use super::ORIGIN;

fn nanos(clock: ClockId) -> i64 {
    let time = clock_gettime(clock);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

pub(super) fn moment() -> Moment {
    Moment::now(|clock| {
        Time(ORIGIN.wrapping_add_signed(nanos(match clock {
            SystemClock::Raw => ClockId::MonotonicRaw,
            SystemClock::Monotonic => ClockId::Monotonic,
            SystemClock::Boottime => ClockId::Boottime,
        })))
    })
}

pub(super) fn since_boot() -> Time {
    Time(nanos(ClockId::Boottime).unsigned_abs())
}

pub(super) struct Timer(AsyncFd<OwnedFd>);

impl Timer {
    pub(super) fn new() -> io::Result<Timer> {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        #[allow(
            deprecated,
            reason = "it is sound for an OwnedFd, and older versions of tokio lack its successor"
        )]
        AsyncFd::new(timer).map(Timer)
    }

    /// Makes the timer fire once after this time. `None` switches the timer off.
    pub(super) fn set(&mut self, after: Option<Duration>) -> io::Result<()> {
        // For the kernel, zero means off.
        let left = after.map_or(Duration::ZERO, |after| after.max(Duration::from_nanos(1)));
        let it_value = Timespec {
            tv_sec: i64::try_from(left.as_secs()).unwrap_or(i64::MAX),
            tv_nsec: left.subsec_nanos().into(),
        };
        let it_interval = Timespec { tv_sec: 0, tv_nsec: 0 };
        timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &Itimerspec { it_interval, it_value })?;
        Ok(())
    }

    /// The timer can fire early, so the caller must read the clock.
    pub(super) fn poll_fired(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The descriptor need not be read, because setting the timer clears it.
        self.0.poll_read_ready(context).map_ok(|mut ready| ready.clear_ready())
    }
}
