//! Changes of the cluster's limits.
//!
//! A change touches nothing but the limits. What is in use above a lowered one stays, and more of it is refused. What is
//! only remembered shrinks as new records come.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::access::{Need, Verb};
use palisade_types::actions::Setting;
use palisade_types::limits::{KEYS_PER_SESSION_FORMATTED, KEYS_PER_SESSION_MAX};
use palisade_types::{Caller, ClusterLimit, Explain, LimitChanges, Refusal, Revision};

use crate::machine::Machine;
use crate::records::past::When;

impl Machine {
    /// The most claims of a session that were released by force, and are kept until it releases them too. A session holds
    /// no more keys than this, so all of them may be taken between two renewals.
    pub(crate) fn lost_kept(&self) -> usize {
        self.limits_past.highest.keys_per_session.max(KEYS_PER_SESSION_FORMATTED) as usize
    }

    /// The most ranges of finished tickets plus open tickets of a session. Each open ticket can begin a range.
    pub(crate) fn ticket_ranges_max(&self) -> usize {
        2 * self.lost_kept()
    }

    /// The formatted limit is part of the cluster's identity, so the log raises it. An operator's own value stays.
    pub(crate) fn begin_large_sessions(&mut self) {
        if self.limits.keys_per_session == KEYS_PER_SESSION_FORMATTED {
            self.limits.keys_per_session = KEYS_PER_SESSION_MAX;
            self.limits_past.highest.keys_per_session = KEYS_PER_SESSION_MAX;
        }
    }

    /// Returns the revision of the last change. Values that are in force already change nothing and are no conflict, so
    /// a repetition is answered as the first was.
    pub(crate) fn set_limits(
        &mut self,
        at: When,
        caller: &Caller,
        changes: &LimitChanges,
        if_revision: Revision,
    ) -> Result<Revision, Refusal> {
        self.must(caller, Need::All(Verb::Access))?;
        let present = self.limits_past.changed;
        if changes.iter().all(|(limit, value)| self.limit(limit) == value) {
            return Ok(present);
        }
        if if_revision != present {
            let reason = format!("the limits have revision {present}, not {if_revision}")
                .hint("check the current limits with `palisade limits`");
            return Err(Refusal::BadRequest { reason });
        }
        let told: Vec<String> = changes
            .iter()
            .map(|(limit, value)| {
                format!("{limit} from {} to {}", limit.spell(self.limit(limit)), limit.spell(value))
            })
            .collect();
        self.record_change(at, caller, Setting::Limits, told.join(", "));
        let highest = self.limits_past.highest;
        let raised = LimitChanges::new(changes.iter().filter(|&(limit, value)| value > highest.get(limit)));
        self.limits_past.highest = highest.with(&raised.expect("some of those that are within bounds"));
        self.limits_past.changed = at.revision;
        self.limits = self.limits.with(changes);
        for (limit, value) in changes.iter() {
            match limit {
                ClusterLimit::LastingKeys => self.lasting_keys_max = value,
                ClusterLimit::TtlMax => self.ttl_max_set_ms = Some(value as u32),
                _ => {}
            }
        }
        Ok(at.revision)
    }
}
