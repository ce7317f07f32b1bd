//! Changes of the cluster's limits, as plainly as the rest of the model.

use alloc::format;

use palisade_types::access::Verb;
use palisade_types::{ClusterLimit, LimitChanges, LimitsReport};

use super::*;

/// How many of the oldest records go when a new one has made them so many.
pub(super) fn evictions(len: usize, limit: u32) -> usize {
    (limit as usize..len).take(2).count()
}

impl Model {
    pub(super) fn set_limits(
        &mut self,
        caller: &Caller,
        changes: &LimitChanges,
        expected: LogIndex,
    ) -> Reply {
        if let Some(refusal) = self.lacks(caller, Need::All(Verb::Access)) {
            return Reply::Refused(refusal);
        }
        let present = self.limits_changed;
        if changes.iter().all(|(limit, value)| self.limits.get(limit) == value) {
            return Reply::OperatorDone { action: present };
        }
        if expected != present {
            let reason = format!(
                "the limits have revision {present}, not {expected}: look at them with `palisade limits`"
            );
            return Reply::Refused(Refusal::BadRequest { reason });
        }
        (self.limits, self.limits_changed) = (self.limits.with(changes), self.now);
        Reply::OperatorDone { action: self.now }
    }

    /// See `Machine::limits`.
    pub fn limits(&self) -> LimitsReport {
        LimitsReport::new(self.limits_changed, &self.limits, |limit| {
            let count = match limit {
                ClusterLimit::StateBytes => return Some(self.state_bytes()),
                ClusterLimit::Sessions => self.sessions.len(),
                ClusterLimit::IdleKeys => self.idle.len(),
                ClusterLimit::Claims => self.locks.values().map(|l| l.holders.len() + l.queue.len()).sum(),
                ClusterLimit::EndedSessions => self.ended.len(),
                ClusterLimit::ResourceClaims => self.resources.len(),
                _ => return None,
            };
            Some(count as u64)
        })
    }
}
