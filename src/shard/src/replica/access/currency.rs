//! How old this node's access document may be. A node that is cut off would not hear of a revocation.

use alloc::sync::Arc;
use core::time::Duration;

use palisade_machine::{CommandRef, Deed, Named};
use palisade_raft::Message;
use palisade_types::access::Document;
use palisade_types::{Block, LogIndex, Time};

use crate::replica::Replica;

/// Under an access document, a node serves stale reads and watches only if it has applied all that a leader told
/// it was committed this long ago.
pub const REVOKED_WITHIN: Duration = Duration::from_secs(10);

/// See the module.
pub(crate) struct Currency {
    /// Until then the applied state is new enough.
    until: Time,
    /// What a leader had committed, and when it said so.
    goal: Option<(LogIndex, Time)>,
    /// The last document in the log at the start, until this node has caught up. Without it, a node that restarts would
    /// take itself for one without a document.
    unapplied: Option<Arc<Document>>,
}

impl Currency {
    pub(crate) fn new(log: &[Block]) -> Currency {
        let document = |command| match CommandRef::decode(command).ok()? {
            CommandRef::Named { bytes }
                if let Deed::SetAccess { document, .. } = Named::decode(bytes).ok()?.deed =>
            {
                Some(document)
            }
            _ => None,
        };
        let unapplied = log.iter().rev().find_map(|block| block.commands().filter_map(document).last());
        Currency { until: Time::ZERO, goal: None, unapplied }
    }

    pub(super) fn unapplied(&self) -> Option<&Arc<Document>> {
        self.unapplied.as_ref()
    }
}

impl Replica {
    /// Notes what a leader says it has committed.
    pub(crate) fn hear_commit(&mut self, now: Time, message: &Message) {
        if let Message::Append(append) = message
            && append.term >= self.raft.term()
        {
            self.currency.goal.get_or_insert((append.commit, now));
        }
    }

    /// Notes how new the applied state is. A leader's commit index is whole only with an entry of its own term.
    pub(crate) fn note_currency(&mut self, now: Time, leads: bool) {
        let reached = self.currency.goal.take_if(|(commit, _)| *commit <= self.applied).map(|(_, said)| said);
        if let Some(at) = leads.then_some(now).or(reached).filter(|_| self.applied_term == self.raft.term()) {
            (self.currency.until, self.currency.unapplied) = (at + REVOKED_WITHIN, None);
        }
    }

    /// Whether rights may have been revoked long ago without this node knowing.
    pub(crate) fn has_old_rights(&self) -> bool {
        self.seen >= self.currency.until
            && (self.machine.access().is_some() || self.currency.unapplied.is_some())
    }
}
