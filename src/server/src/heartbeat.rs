//! The heartbeat of a core: its loop stores the time at every sleep. `/healthz` and the stall metrics read it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use palisade_os::clock;
use palisade_types::Time;

/// How often the consensus core stores the time, at least.
pub(crate) const PULSE: Duration = Duration::from_millis(10);

/// Those of the socket cores, once they are started.
pub(crate) type SocketHeartbeats = Arc<OnceLock<Vec<Arc<Heartbeat>>>>;

/// The heartbeat of one core.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    pulse: Duration,
    beat: AtomicU64,
    longest_ns: AtomicU64,
}

impl Heartbeat {
    /// That of a core which beats at least so often.
    pub(crate) fn every(pulse: Duration) -> Heartbeat {
        Heartbeat { pulse, beat: AtomicU64::new(0), longest_ns: AtomicU64::new(0) }
    }

    /// Called once, before the first beat.
    pub(crate) fn start(&self) {
        self.beat.store(clock::now().0, Ordering::Relaxed);
    }

    /// Called by the core at least once a pulse.
    pub(crate) fn beat(&self, now: Time) {
        // Only the core stores it.
        let gap = now.0.saturating_sub(self.beat.load(Ordering::Relaxed));
        self.beat.store(now.0, Ordering::Relaxed);
        let late = gap.saturating_sub(self.pulse.as_nanos() as u64);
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
