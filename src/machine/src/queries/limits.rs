//! Reads of the limits, and of how much of each is used.

use palisade_types::{ClusterLimit, ClusterLimits, ClusterVersion, LimitsReport};

use crate::machine::Machine;

impl Machine {
    /// The limits in force, and how much of each is in use.
    pub fn limits(&self) -> LimitsReport {
        let mut report = LimitsReport::new(self.limits_past.changed, &self.limits, |limit| self.used(limit));
        report.rows.iter_mut().for_each(|row| row.value = self.limit(row.limit));
        // The snapshots of older data do not store the later limits.
        report.rows.retain(|row| row.limit.min_version() <= self.version.max(ClusterVersion::LIMITS));
        report
    }

    pub(crate) fn limit(&self, limit: ClusterLimit) -> u64 {
        match limit {
            ClusterLimit::LastingKeys => self.lasting_keys_max,
            ClusterLimit::TtlMax => self.ttl_max_ms().into(),
            _ => self.limits.get(limit),
        }
    }

    /// Only the limits in force.
    pub fn limits_in_force(&self) -> ClusterLimits {
        self.limits
    }

    /// The number of pools.
    pub fn pool_count(&self) -> u64 {
        self.pools.sizes.len() as u64
    }

    fn used(&self, limit: ClusterLimit) -> Option<u64> {
        let counts = self.counts();
        match limit {
            ClusterLimit::Sessions => Some(counts.sessions),
            ClusterLimit::IdleKeys => Some(counts.idle_keys),
            ClusterLimit::Claims => Some(counts.claims),
            ClusterLimit::EndedSessions => Some(counts.ended_sessions),
            ClusterLimit::StateBytes => Some(counts.state_bytes),
            ClusterLimit::ResourceClaims => Some(counts.resource_claims),
            ClusterLimit::LastingKeys => Some(self.lasting_counts().keys),
            _ => None,
        }
    }
}
