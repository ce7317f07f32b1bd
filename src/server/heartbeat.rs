//! The heartbeat of a core: its loop stores the time at every sleep. `/healthz` and the stall metrics read it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use palisade_types::Time;

use crate::clock;

/// How often a core stores the time, at least.
pub(crate) const PULSE: Duration = Duration::from_millis(10);

/// The heartbeat of one core.
#[derive(Debug, Default)]
pub(crate) struct Heartbeat {
    beat: AtomicU64,
    longest_ns: AtomicU64,
}

impl Heartbeat {
    /// Called once by the thread of the core.
    pub(crate) fn start(&self) {
        self.beat.store(clock::now().0, Ordering::Relaxed);
    }

    /// Called by the core at least every [`PULSE`].
    pub(crate) fn beat(&self, now: Time) {
        // Only the core stores it.
        let gap = now.0.saturating_sub(self.beat.load(Ordering::Relaxed));
        self.beat.store(now.0, Ordering::Relaxed);
        let late = gap.saturating_sub(PULSE.as_nanos() as u64);
        if late > self.longest_ns.load(Ordering::Relaxed) {
            self.longest_ns.store(late, Ordering::Relaxed);
        }
    }

    /// How long ago the core was last seen alive; `None` before it started.
    pub(crate) fn age(&self) -> Option<Duration> {
        let beat = self.beat.load(Ordering::Relaxed);
        (beat > 0).then(|| clock::now().since(Time(beat)))
    }

    /// The longest delay of its beat.
    pub(crate) fn longest_stall(&self) -> Duration {
        Duration::from_nanos(self.longest_ns.load(Ordering::Relaxed))
    }
}
