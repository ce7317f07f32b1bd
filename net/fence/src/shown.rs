//! The fence that a writer presents, either unverified or with a verified signature.

use palisade_types::Fence;

/// A [`Fence`] or a [`VerifiedFence`](crate::VerifiedFence). Use this sealed trait as a bound in code that takes either
/// kind of [`FenceGate`](crate::FenceGate) or [`FencedFile`](crate::FencedFile).
pub trait Shown: sealed::Sealed {
    /// Returns the underlying fence.
    fn as_fence(&self) -> &Fence;
}

impl Shown for Fence {
    fn as_fence(&self) -> &Fence {
        self
    }
}

#[cfg(feature = "signed")]
impl Shown for crate::VerifiedFence {
    fn as_fence(&self) -> &Fence {
        self.fence()
    }
}

mod sealed {
    pub trait Sealed {}
    impl Sealed for palisade_types::Fence {}
    #[cfg(feature = "signed")]
    impl Sealed for crate::VerifiedFence {}
}
