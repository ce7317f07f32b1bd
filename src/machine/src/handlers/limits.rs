//! Changes of the cluster's limits.
//!
//! A change touches nothing but the limits. What is in use above a lowered one stays, and more of it is refused. What is
//! only remembered shrinks as new records come.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::access::{Need, Verb};
use palisade_types::actions::Setting;
use palisade_types::{Caller, ClusterLimit, Explain, LimitChanges, Refusal, Revision};

use crate::machine::Machine;
use crate::records::past::When;

impl Machine {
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
