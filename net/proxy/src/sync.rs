//! What the threads of a proxy use to share state.
//!
//! The locks ignore poisoning. They guard counts and caches, which are still usable after a panic.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use tokio::time::Instant;

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn read<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    lock.read().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn write<T>(lock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    lock.write().unwrap_or_else(PoisonError::into_inner)
}

/// A time that only moves forward, and that threads can move without a lock.
pub(crate) struct AtomicInstant {
    start: Instant,
    nanos: AtomicU64,
}

impl AtomicInstant {
    pub(crate) fn new(start: Instant) -> AtomicInstant {
        AtomicInstant { start, nanos: AtomicU64::new(0) }
    }

    pub(crate) fn get(&self) -> Instant {
        self.start + Duration::from_nanos(self.nanos.load(Relaxed))
    }

    pub(crate) fn raise(&self, to: Instant) {
        self.nanos.fetch_max(self.nanos_at(to), Relaxed);
    }

    /// Raises the time to `now` and adds `step`, unless the result is more than `lead_max` after `now`. The error is
    /// the excess.
    pub(crate) fn advance(&self, now: Instant, step: Duration, lead_max: Duration) -> Result<(), Duration> {
        let now = self.nanos_at(now);
        let (next, limit) =
            (|old: u64| old.max(now) + step.as_nanos() as u64, now + lead_max.as_nanos() as u64);
        let moved =
            self.nanos.try_update(Relaxed, Relaxed, |old| Some(next(old)).filter(|new| *new <= limit));
        moved.map(drop).map_err(|old| Duration::from_nanos(next(old) - limit))
    }

    fn nanos_at(&self, time: Instant) -> u64 {
        time.saturating_duration_since(self.start).as_nanos() as u64
    }
}
