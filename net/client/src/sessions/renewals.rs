//! Reports a session's acknowledged renewals, so that a watchdog process can enforce the lease when this process
//! cannot.

use std::sync::Arc;

use palisade_types::Time;

use crate::state::command::Lease;
use crate::system::clock::as_boottime;

/// The deadlines of a lease, in a form that you can pass to a watchdog process on this host.
///
/// Both times are nanoseconds of `CLOCK_BOOTTIME`, and are meaningless on another host or in another time namespace.
/// That clock can be slewed, so sleep in several steps and call [`Renewals::now`] after each step.
/// On macOS the clock is `mach_continuous_time`, and on Windows the performance counter, converted to nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTimes {
    /// The time until which you can rely on the session and its locks. Stop the work by this time.
    pub deadline: Time,
    /// The earliest time at which the cluster can expire the session and grant its locks to other clients. This is a
    /// tenth of the TTL (at most 1 s) after `deadline`.
    pub end: Time,
}

impl LeaseTimes {
    fn of((deadline, end): (Time, Time)) -> LeaseTimes {
        LeaseTimes { deadline: as_boottime(deadline), end: as_boottime(end) }
    }
}

/// A stream of a lease's deadlines, updated after each renewal, for use with a watchdog. Created by
/// [`crate::Session::renewals`] and [`crate::Guard::renewals`]. This value does not keep the session alive.
#[derive(Debug)]
pub struct Renewals {
    lease: Arc<Lease>,
    /// What was told last, on the clock of leases.
    told: Option<(Time, Time)>,
}

impl Renewals {
    pub(crate) fn of(lease: Arc<Lease>) -> Renewals {
        Renewals { lease, told: None }
    }

    /// Returns the current deadlines, or `None` if the lease is lost. Use it to arm a watchdog.
    pub fn now(&self) -> Option<LeaseTimes> {
        self.lease.times().map(LeaseTimes::of)
    }

    /// Waits until the deadlines change, and returns the latest deadlines. The first call returns immediately.
    ///
    /// The future never completes once the session is lost, so also await [`crate::Session::lost`]. This method is
    /// cancel safe: dropping the future loses no update.
    pub async fn next(&mut self) -> LeaseTimes {
        loop {
            // From here on no renewal is missed.
            let renewed = self.lease.renewed.notified();
            match self.lease.times() {
                Some(times) if self.told != Some(times) => {
                    self.told = Some(times);
                    return LeaseTimes::of(times);
                }
                _ => renewed.await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::clock::now;
    use std::task::{Context, Poll, Waker};
    use std::time::Duration;

    fn poll(renewals: &mut Renewals) -> Poll<LeaseTimes> {
        std::pin::pin!(renewals.next()).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn each_reach_is_told_once_as_boottime_and_none_after_the_loss() {
        let lease = Arc::new(Lease::new(Default::default()));
        let mut renewals = Renewals::of(lease.clone());
        assert!(poll(&mut renewals).is_pending(), "it is not open");
        let began = now();
        // What is told is so much ahead of what CLOCK_BOOTTIME shows.
        let mut reaches = |seconds: &[u64]| {
            let before = as_boottime(now());
            for n in seconds {
                let deadline = began + Duration::from_secs(1_000 * n);
                lease.extend(deadline, deadline + Duration::from_secs(1));
            }
            let Poll::Ready(told) = poll(&mut renewals) else { panic!("nothing is told") };
            assert!(poll(&mut renewals).is_pending(), "it was told");
            (told.deadline.since(before).as_secs() + 500) / 1_000
        };
        assert_eq!([reaches(&[1]), reaches(&[2]), reaches(&[3, 4])], [1, 2, 4], "the newest alone");
        lease.miss(crate::errors::error::LostReason::DeadlinePassed);
        assert!(poll(&mut renewals).is_pending() && renewals.now().is_none());
    }

    #[test]
    fn whoever_waits_is_woken_by_a_renewal() {
        let lease = Arc::new(Lease::new(Default::default()));
        let mut renewals = Renewals::of(lease.clone());
        let mut waiting = std::pin::pin!(renewals.next());
        let mut cx = Context::from_waker(Waker::noop());
        assert!(waiting.as_mut().poll(&mut cx).is_pending());
        lease.extend(Time(100), Time(110));
        assert!(waiting.as_mut().poll(&mut cx).is_ready());
    }
}
