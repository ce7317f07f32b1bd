//! The cluster that a client without a cluster ID has chosen, shared by all tasks of that client or proxy.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use palisade_types::{ClusterId, ClusterIdentity, Diagnostic};
use tokio::sync::watch;

/// Both IDs of a cluster, as a hello has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterIds {
    pub(crate) format: ClusterId,
    /// `None` until the cluster is formed.
    pub(crate) identity: Option<ClusterIdentity>,
}

impl ClusterIds {
    /// Whether these are certainly two clusters. Two clusters can have the same format ID.
    pub(crate) fn differ(self, other: ClusterIds) -> bool {
        self.format != other.format || self.identity.zip(other.identity).is_some_and(|(a, b)| a != b)
    }
}

#[derive(Debug)]
pub(crate) struct Chosen {
    pub(crate) ids: ClusterIds,
    /// An address at which the cluster has answered, for messages.
    pub(crate) place: String,
    /// The configured endpoints that are not known to belong to the cluster.
    pub(crate) unproven: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Choice {
    chosen: Mutex<Option<Chosen>>,
    /// The last mixture of clusters that any task has found.
    pub(crate) mixture: watch::Sender<Option<Diagnostic>>,
}

impl Choice {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Option<Chosen>> {
        self.chosen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
