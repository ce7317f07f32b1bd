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
        let told = changes.iter().map(|(limit, value)| {
            format!("{limit} from {} to {}", limit.spell(self.limit(limit)), limit.spell(value))
        });
        let detail = told.collect::<Vec<_>>().join(", ");
        self.record_change(at, caller, Setting::Limits, &detail);
        (self.limits, self.limits_changed) = (self.limits.with(changes), self.now);
        self.most_keys = self.most_keys.max(self.limits.keys_per_session);
        let lasting_keys = changes.iter().find(|(limit, _)| *limit == ClusterLimit::LastingKeys);
        self.lasting_keys = lasting_keys.map_or(self.lasting_keys, |(_, value)| value);
        let ttl_max = changes.iter().find(|(limit, _)| *limit == ClusterLimit::TtlMax);
        self.ttl_max = ttl_max.map(|(_, value)| value).or(self.ttl_max);
        Reply::OperatorDone { action: self.now }
    }

    pub(super) fn ttl_too_long(&self, ttl_ms: u32) -> Option<Refusal> {
        let (ttl_ms, limit) = (u64::from(ttl_ms), self.limit(ClusterLimit::TtlMax));
        let [asked, most] = [ttl_ms, limit].map(|ms| ClusterLimit::TtlMax.spell(ms));
        let reason = format!("a TTL of {asked} is longer than the cluster's limit of {most}").hint(format!(
            "use a shorter TTL, or raise the limit with `palisade limits set ttl-max={asked}`"
        ));
        (ttl_ms > limit).then_some(Refusal::BadRequest { reason })
    }

    fn limit(&self, limit: ClusterLimit) -> u64 {
        match limit {
            ClusterLimit::LastingKeys => self.lasting_keys,
            ClusterLimit::TtlMax if self.version.0 < 12 => 3_600_000,
            ClusterLimit::TtlMax => {
                self.ttl_max.unwrap_or(self.seen_ttls.iter().fold(300_000, |a, b| a.max(u64::from(*b))))
            }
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
        report.rows.retain(|row| row.limit != ClusterLimit::TtlMax || self.version.0 >= 12);
        report.rows.iter_mut().for_each(|row| row.value = self.limit(row.limit));
        report
    }
}
