//! Changes of the cluster's limits, as plainly as the rest of the model.

use alloc::format;

use palisade_types::access::Verb;
use palisade_types::{ClusterLimit, Explain, LimitChanges, LimitsReport};

use super::*;
use crate::records::past::When;

/// How many of the oldest records go when a new one has made them so many.
pub(super) fn evictions(len: usize, limit: u32) -> usize {
    (limit as usize..len).take(2).count()
}

impl Model {
    pub(super) fn set_limits(
        &mut self,
        at: When,
        caller: &Caller,
        changes: &LimitChanges,
        expected: Revision,
    ) -> Reply {
        if let Some(refusal) = self.lacks(caller, Need::All(Verb::Access)) {
            return Reply::Refused(refusal);
        }
        let present = self.limits_changed;
        if changes.iter().all(|(limit, value)| self.limit(limit) == value) {
            return Reply::OperatorDone { action: present };
        }
        if expected != present {
            let reason = format!("the limits have revision {present}, not {expected}")
                .hint("check the current limits with `palisade limits`");
            return Reply::Refused(Refusal::BadRequest { reason });
        }
        let told =
            changes.iter().map(|(limit, value)| format!("{limit} from {} to {value}", self.limit(limit)));
        let detail = told.collect::<Vec<_>>().join(", ");
        self.record_change(at, caller, Setting::Limits, &detail);
        (self.limits, self.limits_changed) = (self.limits.with(changes), self.now);
        let lasting_keys = changes.iter().find(|(limit, _)| *limit == ClusterLimit::LastingKeys);
        self.lasting_keys = lasting_keys.map_or(self.lasting_keys, |(_, value)| value);
        Reply::OperatorDone { action: self.now }
    }

    fn limit(&self, limit: ClusterLimit) -> u64 {
        match limit {
            ClusterLimit::LastingKeys => self.lasting_keys,
            _ => self.limits.get(limit),
        }
    }

    /// See `Machine::limits`.
    pub fn limits(&self) -> LimitsReport {
        let mut report = LimitsReport::new(self.limits_changed, &self.limits, |limit| {
            let count = match limit {
                ClusterLimit::StateBytes => return Some(self.state_bytes()),
                ClusterLimit::Sessions => self.sessions.len(),
                ClusterLimit::IdleKeys => self.idle.len(),
                ClusterLimit::Claims => self.locks.values().map(|l| l.holders.len() + l.queue.len()).sum(),
                ClusterLimit::EndedSessions => self.ended.len(),
                ClusterLimit::ResourceClaims => self.registry().count(),
                ClusterLimit::LastingKeys => self.values.of(values::LASTING),
                _ => return None,
            };
            Some(count as u64)
        });
        report.rows.retain(|row| row.limit != ClusterLimit::LastingKeys || self.version.0 >= 7);
        report.rows.iter_mut().for_each(|row| row.value = self.limit(row.limit));
        report
    }
}
