//! Blocking versions of lock sets.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use super::{Guard, Holder, Session, Thread, Watchers};
use crate::errors::error::{CallError, LostReason};
use crate::locks::locked::{Ended, LockedError};
use crate::locks::reentry::Level;
use crate::locks::set::SetError;

/// A request for several locks that acquires all of them or none. Created by [`Session::set`]. See
/// [`crate::SetRequest`].
#[must_use = "this does nothing until `acquire` is called"]
#[derive(Debug)]
pub struct SetRequest {
    pub(super) inner: crate::SetRequest,
    pub(super) thread: Thread,
}

impl Session {
    builders! { Session:
        fn set(&Self) -> SetRequest;
        fn lock_all(&Self, keys: impl IntoIterator<Item = impl Into<String>>) -> SetRequest;
        fn lock_all_fenced(&Self, locks: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> SetRequest;
    }
}

impl SetRequest {
    setters! { SetRequest:
        fn fenced(key: impl Into<String>, resource: impl Into<String>);
        fn advisory(key: impl Into<String>);
        fn shared();
        fn wait(time: Duration);
        fn no_wait();
        fn max_hold(time: Duration);
    }

    /// Blocks until every lock of the set is held.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::SetRequest::acquire`].
    pub fn acquire(self) -> Result<SetGuard, SetError> {
        let inner = self.thread.block_on(self.inner.acquire())?;
        Ok(SetGuard { inner, thread: self.thread })
    }

    /// Acquires all the locks, runs `work`, and releases the locks. See [`super::FencedRequest::locked`].
    ///
    /// # Errors
    /// Returns a [`LockedError`], which says whether the work ran.
    pub fn locked<T, E>(mut self, work: impl FnOnce(&SetGuard) -> Result<T, E>) -> Result<T, LockedError<E>> {
        self.inner.has_closure = true;
        let set = self.acquire()?;
        let ended = Ended::call(&set.inner, || work(&set))?;
        set.thread.block_on(ended.release(set.inner))
    }

    /// Acquires the locks that `holder` does not hold yet, and adds a level to the others.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::SetRequest::acquire_reentrant`].
    pub fn acquire_reentrant(self, holder: &mut Holder) -> Result<SetGuard<Arc<Guard>>, SetError> {
        let wrap = |inner| Guard { watchers: Watchers::default(), inner, thread: self.thread.clone() };
        let inner = self.thread.block_on(self.inner.acquire_levels(&mut holder.0, wrap))?;
        Ok(SetGuard { inner, thread: self.thread })
    }
}

/// A set of held locks. Dropping this value releases all of them. Dereferences to [`crate::SetGuard`].
#[must_use = "a set releases its locks when it is dropped"]
#[derive(Debug)]
pub struct SetGuard<L = crate::Guard> {
    inner: crate::SetGuard<L>,
    thread: Thread,
}

impl<L> Deref for SetGuard<L> {
    type Target = crate::SetGuard<L>;

    fn deref(&self) -> &crate::SetGuard<L> {
        &self.inner
    }
}

impl<L: Level> SetGuard<L> {
    /// Waits up to `time` for any lock to be lost, and returns its key and the reason. Returns `None` if all locks are
    /// still held. Use it instead of sleeping between rounds of work.
    pub fn lost_within(&self, time: Duration) -> Option<(String, LostReason)> {
        if self.thread.is_missing() {
            let first = self.inner.fences().next().map(|fence| fence.key().to_string());
            return Some((first.unwrap_or_default(), LostReason::Stopped));
        }
        self.thread.block_on(async { tokio::time::timeout(time, self.inner.lost()).await.ok() })
    }

    /// Releases all locks and waits for the cluster to confirm each release.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::SetGuard::release`].
    pub fn release(self) -> Result<(), CallError> {
        self.thread.block_on(self.inner.release())
    }
}
