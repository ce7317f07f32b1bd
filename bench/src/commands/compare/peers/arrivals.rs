//! Operations that are due on a schedule, for tasks. tokio's timers have steps of a millisecond, which would count
//! against the peers. So a thread looks at the schedule, as often as Palisade's generator does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::clock::{Clock, Schedule};
use crate::driver::Pace;

pub(super) struct Arrivals {
    clock: Clock,
    schedule: Schedule,
    /// A permit for each operation that is due and not begun.
    waiting: Semaphore,
    taken: AtomicU64,
}

impl Arrivals {
    pub(super) fn start(per_second: u64, end: Instant) -> Arc<Arrivals> {
        let (clock, schedule) = (Clock::start(), Schedule { start: 0, per_second });
        let arrivals = Arc::new(Arrivals { clock, schedule, waiting: Semaphore::new(0), taken: 0.into() });
        let shared = arrivals.clone();
        thread::spawn(move || {
            let mut before = 0;
            while Instant::now() < end {
                let due = schedule.due(clock.now());
                shared.waiting.add_permits((due - before) as usize);
                before = due;
                thread::sleep(Duration::from_micros(Pace::TICK_US - clock.now() / 1_000 % Pace::TICK_US));
            }
            shared.waiting.close();
        });
        arrivals
    }

    /// Waits for the next operation, and returns when it was due.
    pub(super) async fn next(&self) -> Option<Instant> {
        self.waiting.acquire().await.ok().map(|permit| self.take(permit))
    }

    pub(super) fn try_next(&self) -> Option<Instant> {
        self.waiting.try_acquire().ok().map(|permit| self.take(permit))
    }

    fn take(&self, permit: SemaphorePermit<'_>) -> Instant {
        permit.forget();
        self.clock.instant(self.schedule.at(self.taken.fetch_add(1, Ordering::Relaxed)))
    }
}
