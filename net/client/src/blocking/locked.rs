//! Blocking versions of `locked` and of reentrant locking.

use std::sync::Arc;

use super::{AdvisoryRequest, FencedRequest, Guard, Watchers};
use crate::locks::locked::Ended;
use crate::locks::reentry::{self, Grants, Level};
use crate::{AcquireError, CallError, LockedError};

/// The identity of a caller for reentrant locking. See [`crate::Holder`].
#[derive(Debug, Default)]
pub struct Holder(pub(super) Grants<Guard>);

impl Holder {
    /// Creates a holder that holds no locks.
    pub fn new() -> Holder {
        Holder::default()
    }

    /// Returns `true` if this holder has a valid grant of the key. See [`crate::Holder::holds`].
    pub fn holds(&self, key: &str) -> bool {
        self.0.holds(key)
    }
}

impl Level for Guard {
    fn guard(&self) -> &crate::Guard {
        &self.inner
    }

    fn end(self) -> Option<crate::Guard> {
        Some(self.inner)
    }
}

impl Guard {
    /// Ends one level of a reentrant lock. See [`crate::Guard::release_level`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Guard::release`].
    pub fn release_level(self: Arc<Self>) -> Result<(), CallError> {
        self.thread.clone().block_on(reentry::release(self))
    }

    fn run<T, E>(self, work: impl FnOnce(&Guard) -> Result<T, E>) -> Result<T, LockedError<E>> {
        let ended = Ended::call(&self.inner, || work(&self))?;
        drop(self.watchers);
        self.thread.block_on(ended.release(self.inner))
    }
}

macro_rules! locked_methods {
    ($($name:ident),*) => {$(
        impl $name {
            /// Acquires the lock, runs `work`, and releases the lock.
            ///
            /// The client cannot interrupt `work` when the lock is lost. Long-running work must check `is_valid` or use
            /// [`Guard::on_lost`].
            ///
            /// # Errors
            /// Returns a [`LockedError`], which says whether the work ran.
            pub fn locked<T, E>(mut self, work: impl FnOnce(&Guard) -> Result<T, E>) -> Result<T, LockedError<E>> {
                self.inner.0.has_closure = true;
                self.acquire()?.run(work)
            }

            /// Runs `work` under the lock if the lock is available, and otherwise returns `None` without waiting. See
            /// [`Self::locked`].
            ///
            /// # Errors
            /// Returns a [`LockedError`], which says whether the work ran.
            pub fn try_locked<T, E>(
                mut self,
                work: impl FnOnce(&Guard) -> Result<T, E>,
            ) -> Result<Option<T>, LockedError<E>> {
                self.inner.0.has_closure = true;
                self.try_acquire()?.map(|guard| guard.run(work)).transpose()
            }

            /// Acquires the lock, or returns the existing guard if `holder` already holds the key.
            ///
            /// # Errors
            /// Fails for the same reasons as [`crate::FencedRequest::acquire_reentrant`].
            pub fn acquire_reentrant(self, holder: &mut Holder) -> Result<Arc<Guard>, AcquireError> {
                let wrap = |inner| Guard { watchers: Watchers::default(), inner, thread: self.thread.clone() };
                self.thread.block_on(holder.0.acquire(self.inner.0, wrap))
            }
        }
    )*};
}

locked_methods!(FencedRequest, AdvisoryRequest);
