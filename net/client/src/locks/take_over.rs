//! The takeover that follows a grant, and the option that asks for it.

use std::sync::{MutexGuard, PoisonError};

use crate::errors::error::CallError;
use crate::locks::guard::Guard;
use crate::takeover::fence_at::FenceAt;

impl Guard {
    /// Takes over at a resource with this guard's fence, unless the guard has already done so. Use it after a
    /// [downgrade](Guard::downgrade). For a new lock, use [`fence_at`](crate::FencedRequest::fence_at).
    ///
    /// # Errors
    /// Returns [`CallError::SessionLost`] if the lock is lost, and [`CallError::TakeOver`] if the takeover fails. The
    /// guard keeps the lock.
    pub async fn take_over(&self, at: impl Into<FenceAt>) -> Result<(), CallError> {
        self.take_over_at(&[at.into()]).await
    }

    pub(crate) async fn take_over_at(&self, resources: &[FenceAt]) -> Result<(), CallError> {
        for at in resources {
            if self.taken().iter().any(|done| done.is(at)) {
                continue;
            }
            // The box keeps the futures of all requests small.
            let call = Box::pin(at.take_over(&self.handle().shared, &self.shown, self.cluster()));
            let taken = tokio::select! {
                biased;
                reason = self.lost() => Err(CallError::SessionLost(reason)),
                taken = call => taken,
            };
            self.loss().map_or(taken, |reason| Err(CallError::SessionLost(reason)))?;
            self.taken().push(at.clone());
        }
        Ok(())
    }

    pub(crate) fn taken(&self) -> MutexGuard<'_, Vec<FenceAt>> {
        self.taken_over.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Declares `fence_at` for a request that keeps its resources in this field.
macro_rules! fence_at_method {
    ($name:ident: $($field:tt).+) => {
        impl $name {
            /// Takes over at a [resource](crate::FenceAt) after each grant, so that the resource rejects earlier
            /// holders and accepts this holder's writes. For several resources, call it once for each.
            ///
            /// Your code gets the grant only after the takeover. If the takeover fails, the grant is given up, and the
            /// error is [`CallError::TakeOver`](crate::CallError::TakeOver).
            pub fn fence_at(mut self, resource: impl Into<$crate::takeover::fence_at::FenceAt>) -> $name {
                self.$($field).+.push(resource.into());
                self
            }
        }
    };
}
pub(crate) use fence_at_method;
