//! Running a closure under a lock.

use std::slice;

use futures_util::future::join_all;
use palisade_types::explain;

use crate::cluster::client::Client;
use crate::errors::error::{AcquireError, CallError, LostReason};
use crate::errors::work_error::boxed_method;
use crate::locks::block::{Block, on_thread};
use crate::locks::guard::Guard;
use crate::locks::lock::{AdvisoryRequest, FencedRequest};
use crate::locks::set::{SetError, SetGuard, SetRequest};

/// The error returned by [`FencedRequest::locked`]. Match on it to learn whether the work ran.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockedError<E> {
    /// The work did not run, because the lock was not acquired.
    #[error(transparent)]
    NotStarted(#[from] AcquireError),
    /// The work did not run, because a set of locks was not acquired.
    #[error(transparent)]
    SetNotAcquired(#[from] SetError),
    /// The work ran, and returned this error. To keep its sources, use [`LockedError::boxed`].
    Failed(E),
    /// The lock was lost before it was released. Some or all of the work may have run without it.
    Lost(LostReason),
}

explain!(LockedError<E: std::fmt::Display> {
    Self::NotStarted(error) => error,
    Self::SetNotAcquired(error) => error,
    Self::Failed(error) => format!("{error:#}"),
    Self::Lost(reason) => reason.context("the lock was lost during the work"),
});

impl<E> From<CallError> for LockedError<E> {
    fn from(error: CallError) -> LockedError<E> {
        LockedError::NotStarted(error.into())
    }
}

boxed_method!(LockedError: NotStarted, SetNotAcquired, Lost);

impl<E> LockedError<E> {
    /// Returns `true` if the same call can never succeed in the same session. An error of the work counts as final,
    /// because the client cannot inspect it.
    pub fn is_final(&self) -> bool {
        match self {
            LockedError::NotStarted(error) => error.is_final(),
            LockedError::SetNotAcquired(error) => error.is_final(),
            LockedError::Failed(_) => true,
            LockedError::Lost(reason) => !reason.spares_session(),
        }
    }
}

/// A lock, or a set of locks.
pub(crate) trait Locks: Send + 'static {
    fn guards(&self) -> &[Guard];

    /// See [`Guard::release_after_work`].
    fn give_back(self) -> impl Future<Output = Option<LostReason>> + Send;
}

impl Locks for Guard {
    fn guards(&self) -> &[Guard] {
        slice::from_ref(self)
    }

    fn give_back(self) -> impl Future<Output = Option<LostReason>> + Send {
        self.release_after_work()
    }
}

impl Locks for SetGuard {
    fn guards(&self) -> &[Guard] {
        &self.guards
    }

    async fn give_back(self) -> Option<LostReason> {
        join_all(self.guards.into_iter().rev().map(Guard::release_after_work))
            .await
            .into_iter()
            .flatten()
            .next()
    }
}

/// Work that has ended, and whose locks are not released yet.
pub(crate) struct Ended<T, E> {
    result: Result<T, E>,
    lost: Option<LostReason>,
}

impl<T, E> Ended<T, E> {
    /// Runs blocking work on this thread.
    pub(crate) fn call(
        locks: &impl Locks,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<Self, LockedError<E>> {
        let block = Block::open(locks.guards());
        Ok(Ended { result: block.call(work).map_err(LockedError::Lost)?, lost: block.reason_to_stop() })
    }

    /// An error of the work takes precedence over a loss.
    pub(crate) async fn release(self, locks: impl Locks) -> Result<T, LockedError<E>> {
        let lost = self.lost.or(locks.give_back().await);
        let value = self.result.map_err(LockedError::Failed)?;
        lost.map_or(Ok(value), |reason| Err(LockedError::Lost(reason)))
    }
}

async fn run<L: Locks, T, E>(
    locks: L,
    work: impl AsyncFnOnce(&L) -> Result<T, E>,
) -> Result<T, LockedError<E>> {
    let block = Block::open(locks.guards());
    let result = block.drive(async { work(&locks).await }).await.map_err(LockedError::Lost)?;
    Ended { result, lost: block.reason_to_stop() }.release(locks).await
}

async fn run_blocking<L: Locks, T: Send + 'static, E: Send + 'static>(
    locks: L,
    work: impl FnOnce(&L) -> Result<T, E> + Send + 'static,
) -> Result<T, LockedError<E>> {
    // The thread owns the locks, so nothing that happens to the caller can release them.
    let (ended, locks) = on_thread(move || (Ended::call(&locks, || work(&locks)), locks)).await?;
    ended?.release(locks).await
}

impl SetRequest {
    /// Acquires all the locks, runs `work`, and releases the locks. See [`FencedRequest::locked`].
    ///
    /// # Errors
    /// Returns a [`LockedError`], which says whether the work ran.
    pub async fn locked<T, E>(
        mut self,
        work: impl AsyncFnOnce(&SetGuard) -> Result<T, E>,
    ) -> Result<T, LockedError<E>> {
        self.has_closure = true;
        run(self.acquire().await?, work).await
    }

    /// Acquires all the locks, and holds them until the blocking `work` has ended. See
    /// [`FencedRequest::locked_blocking`].
    ///
    /// # Errors
    /// Returns a [`LockedError`], which says whether the work ran.
    pub async fn locked_blocking<T: Send + 'static, E: Send + 'static>(
        mut self,
        work: impl FnOnce(&SetGuard) -> Result<T, E> + Send + 'static,
    ) -> Result<T, LockedError<E>> {
        self.has_closure = true;
        run_blocking(self.acquire().await?, work).await
    }
}

macro_rules! locked_methods {
    ($($name:ident),*) => {$(
        impl $name {
            /// Acquires the lock, runs `work`, and releases the lock.
            ///
            /// If the lock is lost, the future of `work` is dropped without being polled again. Dropping the future of
            /// this method drops `work` and releases the lock. Neither stops a task or thread that `work` has started,
            /// so use [`Self::locked_blocking`] instead of `spawn_blocking` or `tokio::fs`.
            ///
            /// Work that finishes under a valid lease succeeds, even if the cluster does not confirm the release. The
            /// call waits at most 10 s for that confirmation.
            ///
            /// # Errors
            /// Returns a [`LockedError`], which says whether the work ran.
            pub async fn locked<T, E>(
                mut self,
                work: impl AsyncFnOnce(&Guard) -> Result<T, E>,
            ) -> Result<T, LockedError<E>> {
                self.0.has_closure = true;
                run(self.acquire().await?, work).await
            }

            /// Acquires the lock, runs `work` with [`tokio::task::spawn_blocking`], and releases the lock.
            ///
            /// The lock stays held until `work` has returned, even if the future of this method is dropped. The client
            /// cannot interrupt `work`, so long-running work must check [`Guard::is_valid`].
            ///
            /// # Errors
            /// Returns a [`LockedError`], which says whether the work ran.
            ///
            /// # Panics
            /// Panics if `work` panics, or if it is polled outside a tokio runtime.
            pub async fn locked_blocking<T: Send + 'static, E: Send + 'static>(
                mut self,
                work: impl FnOnce(&Guard) -> Result<T, E> + Send + 'static,
            ) -> Result<T, LockedError<E>> {
                self.0.has_closure = true;
                run_blocking(self.acquire().await?, work).await
            }

            /// Runs `work` under the lock if the lock is available, and otherwise returns `None` without waiting. See
            /// [`Self::locked`].
            ///
            /// # Errors
            /// Returns a [`LockedError`], which says whether the work ran.
            pub async fn try_locked<T, E>(
                mut self,
                work: impl AsyncFnOnce(&Guard) -> Result<T, E>,
            ) -> Result<Option<T>, LockedError<E>> {
                self.0.has_closure = true;
                let Some(guard) = self.try_acquire().await? else { return Ok(None) };
                run(guard, work).await.map(Some)
            }
        }
    )*};
}

locked_methods!(FencedRequest, AdvisoryRequest);

impl Client {
    /// Returns `true` if any session holds the key, or if the key is in quarantine. The read is linearizable.
    ///
    /// The result can be outdated by the time it arrives. Use it to display state, and take the lock to decide who does
    /// the work.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn is_locked(&self, key: &str) -> Result<bool, CallError> {
        Ok(self.describe(key).await?.value.holding > 0)
    }
}
