//! Closures under a lock, and re-entrance, on the caller's thread.

use std::sync::Arc;

use super::{AdvisoryRequest, FencedRequest, Guard, Watchers};
use crate::reentrant::{AnyGuard, Grants};
use crate::{AcquireError, LockedError};

/// One caller that may acquire a key again while it holds that key. See [`crate::Holder`].
#[derive(Debug, Default)]
pub struct Holder(Grants<Guard>);

impl Holder {
    /// A caller that holds nothing.
    pub fn new() -> Holder {
        Holder::default()
    }

    /// Whether this caller has a valid grant of the key. See [`crate::Holder::holds`].
    pub fn holds(&self, key: &str) -> bool {
        self.0.holds(key)
    }
}

impl AnyGuard for Guard {
    fn guard(&self) -> &crate::Guard {
        &self.inner
    }
}

impl Guard {
    fn run<T, E>(self, work: impl FnOnce(&Guard) -> Result<T, E>) -> Result<T, LockedError<E>> {
        let result = work(&self);
        drop(self.watchers);
        self.thread.block_on(self.inner.conclude(result))
    }
}

macro_rules! locked_methods {
    ($($name:ident),*) => {$(
        impl $name {
            /// Acquires the lock, runs `work`, and releases the lock. Nothing can interrupt `work` when the lock is lost,
            /// so long work checks `is_valid`, or uses [`Guard::on_lost`].
            ///
            /// # Errors
            /// [`LockedError`].
            pub fn locked<T, E>(self, work: impl FnOnce(&Guard) -> Result<T, E>) -> Result<T, LockedError<E>> {
                self.acquire()?.run(work)
            }

            /// As [`Self::locked`], but skips `work` and returns `None` if the lock is busy.
            ///
            /// # Errors
            /// [`LockedError`].
            pub fn try_locked<T, E>(
                self,
                work: impl FnOnce(&Guard) -> Result<T, E>,
            ) -> Result<Option<T>, LockedError<E>> {
                self.try_acquire()?.map(|guard| guard.run(work)).transpose()
            }

            /// As [`Self::acquire`], but returns the same guard again if `holder` already has the key.
            ///
            /// # Errors
            /// As [`crate::FencedRequest::acquire_reentrant`].
            pub fn acquire_reentrant(self, holder: &mut Holder) -> Result<Arc<Guard>, AcquireError> {
                let wrap = |inner| Guard { watchers: Watchers::default(), inner, thread: self.thread.clone() };
                self.thread.block_on(holder.0.acquire(self.inner.0, wrap))
            }
        }
    )*};
}

locked_methods!(FencedRequest, AdvisoryRequest);
