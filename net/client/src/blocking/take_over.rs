//! Blocking versions of the takeover.

use super::{CampaignRequest, Candidate, FencedRequest, Guard, JobRequest, Member, SetRequest};
use crate::{CallError, FenceAt};

macro_rules! fence_at_methods {
    ($($name:ident),*) => {$(
        impl $name {
            /// Takes over at a resource after each grant. See [`crate::FencedRequest::fence_at`].
            pub fn fence_at(self, resource: impl Into<FenceAt>) -> $name {
                $name { inner: self.inner.fence_at(resource), ..self }
            }
        }
    )*};
}

fence_at_methods!(FencedRequest, SetRequest, CampaignRequest, Candidate, JobRequest, Member);

impl Guard {
    /// Takes over at a resource with this guard's fence. See [`crate::Guard::take_over`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Guard::take_over`].
    pub fn take_over(&self, at: impl Into<FenceAt>) -> Result<(), CallError> {
        self.thread.block_on(self.inner.take_over(at))
    }
}
