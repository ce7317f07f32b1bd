//! Changes of the cluster's limits.
//!
//! A change touches nothing but the limits. What is in use above a lowered one stays, and more of it is refused. What is
//! only remembered shrinks as new records come.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::access::{Need, Verb};
use palisade_types::{Caller, ClusterLimit, ClusterLimits, LimitChanges, LimitsReport, LogIndex, Refusal};

use crate::machine::{Applied, Machine};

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
    pub(crate) changed: LogIndex,
}

impl Machine {
    /// The limits in force, and how much of each is in use.
    pub fn limits(&self) -> LimitsReport {
        let mut report = LimitsReport::new(self.limits_past.changed, &self.limits, |limit| self.used(limit));
        report.rows.iter_mut().for_each(|row| row.value = self.limit(row.limit));
        report.in_version(self.version)
    }

    fn limit(&self, limit: ClusterLimit) -> u64 {
        if limit == ClusterLimit::LastingKeys { self.lasting_keys_max } else { self.limits.get(limit) }
    }

    /// Only the limits in force.
    pub fn limits_in_force(&self) -> ClusterLimits {
        self.limits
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

    /// Returns the revision of the last change. Values that are in force already change nothing and are no conflict, so
    /// a repetition is answered as the first was.
    pub(crate) fn set_limits(
        &mut self,
        at: Applied,
        caller: &Caller,
        changes: &LimitChanges,
        if_revision: LogIndex,
    ) -> Result<LogIndex, Refusal> {
        self.must(caller, Need::All(Verb::Access))?;
        let present = self.limits_past.changed;
        if changes.iter().all(|(limit, value)| self.limit(limit) == value) {
            return Ok(present);
        }
        if if_revision != present {
            let reason = format!(
                "the limits have revision {present}, not {if_revision}; hint: check the current limits with \
                 `palisade limits`"
            );
            return Err(Refusal::BadRequest { reason });
        }
        let told: Vec<String> = changes
            .iter()
            .map(|(limit, value)| format!("{limit} from {} to {value}", self.limit(limit)))
            .collect();
        self.audit("limits-changed", caller).detail = told.join(", ");
        let highest = self.limits_past.highest;
        let raised = LimitChanges::new(changes.iter().filter(|&(limit, value)| value > highest.get(limit)));
        self.limits_past.highest = highest.with(&raised.expect("some of those that are within bounds"));
        self.limits_past.changed = at.index;
        self.limits = self.limits.with(changes);
        if let Some((_, value)) = changes.iter().find(|(limit, _)| *limit == ClusterLimit::LastingKeys) {
            self.lasting_keys_max = value;
        }
        Ok(at.index)
    }
}
