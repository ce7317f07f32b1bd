//! Lock sets for programs without an executor.

use std::ops::Deref;
use std::time::Duration;

use super::{Session, Thread};
use crate::error::{CallError, LostReason};
use crate::set::SetError;

/// Collects several locks and acquires all or none. Made by [`Session::set`]; see [`crate::SetRequest`].
#[must_use = "nothing is asked before `acquire` is called"]
pub struct SetRequest {
    inner: crate::SetRequest,
    thread: Thread,
}

impl Session {
    /// Starts a [`SetRequest`]. Use it when work needs several locks: it orders them to avoid deadlock.
    pub fn set(&self) -> SetRequest {
        SetRequest { inner: self.inner.set(), thread: self.thread.clone() }
    }

    /// Prepares advisory locks on all these keys, or none. See [`crate::Session::lock_all`].
    pub fn lock_all(&self, keys: impl IntoIterator<Item = impl Into<String>>) -> SetRequest {
        SetRequest { inner: self.inner.lock_all(keys), thread: self.thread.clone() }
    }

    /// Prepares fenced locks from pairs of a key and its resource. See [`crate::Session::lock_all_fenced`].
    pub fn lock_all_fenced(
        &self,
        locks: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> SetRequest {
        SetRequest { inner: self.inner.lock_all_fenced(locks), thread: self.thread.clone() }
    }
}

impl SetRequest {
    /// Adds a fenced lock, for data that two writers would corrupt. See [`crate::SetRequest::fenced`].
    pub fn fenced(self, key: impl Into<String>, resource: impl Into<String>) -> SetRequest {
        SetRequest { inner: self.inner.fenced(key, resource), ..self }
    }

    /// Adds an advisory lock, for work that may safely run twice. See [`crate::SetRequest::advisory`].
    pub fn advisory(self, key: impl Into<String>) -> SetRequest {
        SetRequest { inner: self.inner.advisory(key), ..self }
    }

    /// Requests every lock in shared mode, for readers. See [`crate::SetRequest::shared`].
    pub fn shared(self) -> SetRequest {
        SetRequest { inner: self.inner.shared(), ..self }
    }

    /// Limits the total wait for all locks. See [`crate::SetRequest::wait`].
    pub fn wait(self, time: Duration) -> SetRequest {
        SetRequest { inner: self.inner.wait(time), ..self }
    }

    /// Fails instead of waiting, for work that you can skip. See [`crate::SetRequest::no_wait`].
    pub fn no_wait(self) -> SetRequest {
        SetRequest { inner: self.inner.no_wait(), ..self }
    }

    /// Gives all locks up this long after the last grant. See [`crate::SetRequest::max_hold`].
    pub fn max_hold(self, time: Duration) -> SetRequest {
        SetRequest { inner: self.inner.max_hold(time), ..self }
    }

    /// Blocks until every lock of the set is held.
    ///
    /// # Errors
    /// As [`crate::SetRequest::acquire`].
    pub fn acquire(self) -> Result<SetGuard, SetError> {
        let inner = self.thread.block_on(self.inner.acquire())?;
        Ok(SetGuard { inner, thread: self.thread })
    }
}

/// A held set of locks, released when it is dropped: see [`crate::SetGuard`], whose methods it also has.
#[must_use = "a set releases its locks when it is dropped"]
#[derive(Debug)]
pub struct SetGuard {
    inner: crate::SetGuard,
    thread: Thread,
}

impl Deref for SetGuard {
    type Target = crate::SetGuard;

    fn deref(&self) -> &crate::SetGuard {
        &self.inner
    }
}

impl SetGuard {
    /// Waits up to `time` for a lock to be lost; `None` if all are still held. Use it in place of a sleep.
    pub fn lost_within(&self, time: Duration) -> Option<(String, LostReason)> {
        if self.thread.is_missing() {
            let first = self.inner.fences().next().map(|fence| fence.key().to_string());
            return Some((first.unwrap_or_default(), LostReason::Stopped));
        }
        self.thread.block_on(async { tokio::time::timeout(time, self.inner.lost()).await.ok() })
    }

    /// Releases all and waits until the cluster has confirmed each.
    ///
    /// # Errors
    /// As [`crate::SetGuard::release`].
    pub fn release(self) -> Result<(), CallError> {
        self.thread.block_on(self.inner.release())
    }
}
