//! What the state remembers about earlier limits.

use palisade_types::{ClusterLimits, Revision};

/// The most old records that one new record pushes out. More than one, so that a lowered limit is reached in time.
pub(crate) const EVICTIONS_MAX: usize = 2;

/// What is known of the limits besides those in force.
#[derive(Clone, Copy)]
pub(crate) struct LimitsPast {
    /// Those of the charter, by which a snapshot is known to be of this cluster.
    pub(crate) formatted: ClusterLimits,
    /// The highest value that each ever had: the state is within these.
    pub(crate) highest: ClusterLimits,
    /// Of the last change; 0 before the first.
    pub(crate) changed: Revision,
}
