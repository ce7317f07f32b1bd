//! The cluster information that all upstreams of a proxy share.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use palisade_client_core::Layout;
use palisade_types::{ClusterId, ClusterIdentity};

use crate::settings::pin::ClusterPin;

/// The cluster's layout, as reported in the last handshake. The upstreams of a proxy share this value, so that they all
/// use the same cluster.
#[derive(Clone, Default)]
pub struct KnownLayout(Arc<(AtomicU32, RwLock<Option<Hello>>)>);

pub(super) struct Hello {
    pub(super) layout: Layout,
    identity: Option<ClusterIdentity>,
}

impl KnownLayout {
    pub(super) fn hello(&self) -> RwLockReadGuard<'_, Option<Hello>> {
        self.0.1.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the layout, unless another thread has replaced the cluster `seen` first. Returns whether it did.
    pub(super) fn replace(
        &self,
        seen: Option<ClusterId>,
        layout: Layout,
        identity: Option<ClusterIdentity>,
    ) -> bool {
        let mut known = self.0.1.write().unwrap_or_else(PoisonError::into_inner);
        if known.as_ref().map(|hello| hello.layout.cluster) != seen {
            return false;
        }
        self.0.0.store(layout.shards, Ordering::Relaxed);
        *known = Some(Hello { layout, identity });
        true
    }

    /// Returns the cluster ID, if the last handshake included one.
    pub fn identity(&self) -> Option<ClusterIdentity> {
        self.hello().as_ref()?.identity
    }

    /// Returns whether `pin` identifies this cluster, or `None` if that is not known.
    pub fn fits(&self, pin: ClusterPin) -> Option<bool> {
        self.hello().as_ref().and_then(|hello| pin.fits(hello.layout.cluster, hello.identity))
    }

    /// Returns the number of shards, or `None` before the first handshake.
    pub fn shards(&self) -> Option<u32> {
        Some(self.0.0.load(Ordering::Relaxed)).filter(|shards| *shards > 0)
    }
}
