//! Running a closure under a lock.

use std::pin::pin;

use crate::caller::enclose_async;
use crate::client::Client;
use crate::error::{AcquireError, CallError, LostReason};
use crate::guard::Guard;
use crate::lock::{AdvisoryRequest, FencedRequest};

/// The error returned by [`FencedRequest::locked`]. Match on it to learn whether the work ran.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockedError<E> {
    /// The work did not run, because the lock was not acquired.
    #[error(transparent)]
    NotStarted(#[from] AcquireError),
    /// The work ran, and returned this error.
    #[error("{0}")]
    Failed(E),
    /// The lock was lost before it was released. Some or all of the work may have run without it.
    #[error("the lock was lost during the work: {0}")]
    Lost(LostReason),
}

impl<E> From<CallError> for LockedError<E> {
    fn from(error: CallError) -> LockedError<E> {
        LockedError::NotStarted(error.into())
    }
}

impl Guard {
    async fn run<T, E>(self, work: impl AsyncFnOnce(&Guard) -> Result<T, E>) -> Result<T, LockedError<E>> {
        let result = {
            let (claim, work) = (self.lend(), pin!(work(&self)));
            tokio::select! {
                // Work must not go on, or begin, under a lock that is known to be lost.
                biased;
                reason = self.lost() => return Err(LockedError::Lost(reason)),
                result = enclose_async(claim.as_slice(), work) => result,
            }
        };
        self.conclude(result).await
    }

    /// Releases after work that has this result. An error of the work goes before a loss.
    pub(crate) async fn conclude<T, E>(self, result: Result<T, E>) -> Result<T, LockedError<E>> {
        let lost = self.release_after_work().await;
        let value = result.map_err(LockedError::Failed)?;
        lost.map_or(Ok(value), |reason| Err(LockedError::Lost(reason)))
    }
}

macro_rules! locked_methods {
    ($($name:ident),*) => {$(
        impl $name {
            /// Acquires the lock, runs `work`, and releases the lock.
            ///
            /// If the lock is lost, the future of `work` is dropped. Dropping the future of this method drops `work`
            /// and releases the lock.
            ///
            /// Work that finishes under a valid lease succeeds, even if the cluster does not confirm the release. The
            /// call waits at most 10 s for that confirmation.
            ///
            /// # Errors
            /// Returns a [`LockedError`], which says whether the work ran.
            pub async fn locked<T, E>(
                self,
                work: impl AsyncFnOnce(&Guard) -> Result<T, E>,
            ) -> Result<T, LockedError<E>> {
                self.acquire().await?.run(work).await
            }

            /// Runs `work` under the lock if the lock is available, and otherwise returns `None` without waiting. See
            /// [`Self::locked`].
            ///
            /// # Errors
            /// Returns a [`LockedError`], which says whether the work ran.
            pub async fn try_locked<T, E>(
                self,
                work: impl AsyncFnOnce(&Guard) -> Result<T, E>,
            ) -> Result<Option<T>, LockedError<E>> {
                let Some(guard) = self.try_acquire().await? else { return Ok(None) };
                guard.run(work).await.map(Some)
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
