//! Records who has changed the access policy or the limits.

use alloc::format;
use alloc::string::String;

use palisade_types::access::Document;
use palisade_types::actions::Setting;
use palisade_types::limits::OPERATOR_ACTS_KEPT;
use palisade_types::name::NAME_BYTES_MAX;
use palisade_types::{Caller, ClusterVersion, Name};

use crate::machine::Machine;
use crate::records::changes::Change;
use crate::records::past::When;

impl Machine {
    /// Writes the audit row of a change, and keeps the change among the actions, where no client's events displace it.
    pub(crate) fn record_change(&mut self, at: When, caller: &Caller, setting: Setting, detail: String) {
        // Members of older builds keep no such record, and replicas compare their states.
        if self.version >= ClusterVersion::ACCOUNTS {
            let (by, detail) = (caller.name().clone(), shortened(&detail));
            self.changes.insert(at.revision, Change { setting, clock_ms: at.clock_ms, by, detail });
        }
        if let Some(&oldest) = self.changes.keys().next().filter(|_| self.changes.len() > OPERATOR_ACTS_KEPT)
        {
            self.changes.remove(&oldest);
        }
        self.audit(setting.verb(), caller).detail = detail;
    }
}

/// Describes a new policy by its size, by its changes of tokens, or by both.
pub(crate) fn access_detail(before: Option<&Document>, document: &Document) -> String {
    let sizes = || format!("rules: {}, limits: {}", document.rules().len(), document.limits().len());
    match document.token_changes(before) {
        Some(tokens) if before.is_some_and(|it| document.without_tokens().repeats(it)) => tokens,
        Some(tokens) => format!("{}; {tokens}", sizes()),
        None => sizes(),
    }
}

/// As much of a detail as an action's reason can have.
pub(crate) fn shortened(detail: &str) -> Name {
    Name::new(&detail[..detail.floor_char_boundary(NAME_BYTES_MAX)])
        .expect("a detail consists of words and names")
}
