//! The rule that every resource applies: only a takeover raises a floor, and a write only checks.

use palisade_types::{ClusterIdentity, Fence, Floor};

use crate::error::Failed;

/// What a resource knows about one key. You need this type only to implement a [`Ledger`](crate::Ledger).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FenceState {
    /// The cluster that the resource belongs to, or `None` until a takeover has named one.
    pub cluster: Option<ClusterIdentity>,
    /// The lowest epoch that is still accepted, or 0 before the key's first takeover.
    pub floor: u64,
}

impl FenceState {
    /// Returns the state after a takeover. Store that state durably before the holder reads anything.
    ///
    /// # Errors
    /// Returns [`Failed::NoCluster`], [`Failed::OtherCluster`] or [`Failed::Refused`].
    pub fn take_over<E: std::error::Error>(self, fence: &Fence) -> Result<FenceState, Failed<E>> {
        let cluster = fence.cluster().ok_or(Failed::NoCluster)?;
        Ok(FenceState { cluster: Some(cluster), floor: self.floor_after(fence)? })
    }

    /// Checks that the holder has taken over and is not superseded: `barrier <= floor <= epoch`.
    ///
    /// # Errors
    /// Returns [`Failed::OtherCluster`], [`Failed::Refused`] or [`Failed::NoTakeover`].
    pub fn check<E: std::error::Error>(self, fence: &Fence) -> Result<(), Failed<E>> {
        if self.floor_after(fence)? == self.floor { Ok(()) } else { Err(Failed::NoTakeover) }
    }

    /// The cluster comes first, because the epochs of two clusters cannot be compared.
    fn floor_after<E: std::error::Error>(self, fence: &Fence) -> Result<u64, Failed<E>> {
        match self.cluster.zip(fence.cluster()) {
            Some((owner, shown)) if owner != shown => Err(Failed::OtherCluster { owner, shown }),
            _ => Ok(Floor(self.floor).admit(fence)?.0),
        }
    }
}
