//! How old this node's access document may be. A node that is cut off would not hear of a revocation.

use alloc::sync::Arc;
use core::time::Duration;

use palisade_machine::{CommandRef, Deed, Named};
use palisade_types::access::{Document, StoredTokens};
use palisade_types::{Block, LogIndex, Time};

use crate::replica::Replica;

/// Under an access document, a node serves stale reads and watches only if it has applied all that a leader told
/// it was committed this long ago.
pub const REVOKED_WITHIN: Duration = Duration::from_secs(10);

pub(crate) struct Staleness {
    /// Until then the applied state is new enough.
    until: Time,
    /// What a leader had committed, and when it said so.
    goal: Option<(LogIndex, Time)>,
    /// The last document in the log at the start, until this node has caught up. Without it, a node that restarts would
    /// take itself for one without a document.
    unapplied: Option<Arc<Document>>,
    /// The same for the last document with tokens of its own.
    unapplied_tokens: Option<Arc<StoredTokens>>,
    /// Until this node has caught up, it cannot tell whether the cluster has a document.
    lacks_history: bool,
    /// No read index is asked for before.
    asks_at: Time,
}

impl Staleness {
    pub(crate) fn new(log: &[Block]) -> Staleness {
        let document = |command| match CommandRef::decode(command).ok()? {
            CommandRef::Named { bytes }
                if let Deed::SetAccess { document, .. } = Named::decode(bytes).ok()?.deed =>
            {
                Some(document)
            }
            _ => None,
        };
        let (mut unapplied, mut unapplied_tokens) = (None, None);
        for document in log.iter().flat_map(|block| block.commands().filter_map(document)) {
            unapplied_tokens = document.tokens().cloned().or(unapplied_tokens);
            unapplied = Some(document);
        }
        Staleness {
            until: Time::ZERO,
            goal: None,
            unapplied,
            unapplied_tokens,
            lacks_history: false,
            asks_at: Time::ZERO,
        }
    }

    pub(super) fn unapplied(&self) -> Option<&Arc<Document>> {
        self.unapplied.as_ref()
    }
}

impl Replica {
    /// A node that has joined and lacks its own addition, or has lost its log, may also lack the first document.
    pub(crate) fn note_missing_history(&mut self) {
        let is_listed = self.raft.members().is_some_and(|members| members.get(self.config.node).is_some());
        self.staleness.lacks_history = self.shows_nothing() || (self.has_joined() && !is_listed);
    }

    fn has_joined(&self) -> bool {
        self.config.raft.voters.is_empty()
    }

    /// The leader has just said what is committed. A released one says no more than it has sent, so this keeps a node
    /// current, but cannot make one current that is far behind.
    pub(crate) fn hear_commit(&mut self, now: Time) {
        if !self.has_old_rights_at(now) {
            self.staleness.goal.get_or_insert((self.raft.leader_commit(), now));
        }
    }

    /// Whether the leader is to be asked for a read index, which does say all that is committed.
    pub(crate) fn wants_read_index(&self, now: Time) -> bool {
        self.has_old_rights()
            && self.staleness.goal.is_none()
            && now >= self.staleness.asks_at
            && self.raft.leader().is_some()
    }

    /// Notes that it was asked, and returns when the question is given up.
    pub(crate) fn note_question(&mut self, now: Time) -> Time {
        self.staleness.asks_at = now + self.config.raft.election_min;
        self.staleness.asks_at
    }

    pub(crate) fn hear_read_index(&mut self, index: LogIndex) {
        self.staleness.goal.get_or_insert((index, self.seen));
    }

    /// Notes how new the applied state is. A leader's commit index is whole only with an entry of its own term.
    pub(crate) fn update_staleness(&mut self, now: Time, leads: bool) {
        let reached =
            self.staleness.goal.take_if(|(commit, _)| *commit <= self.applied).map(|(_, said)| said);
        if let Some(at) = leads.then_some(now).or(reached).filter(|_| self.applied_term == self.raft.term())
            && now < at + REVOKED_WITHIN
        {
            let staleness = &mut self.staleness;
            (staleness.until, staleness.unapplied, staleness.lacks_history) =
                (at + REVOKED_WITHIN, None, false);
            staleness.unapplied_tokens = None;
        }
    }

    /// Whether rights may have been revoked long ago without this node knowing.
    pub(crate) fn has_old_rights(&self) -> bool {
        self.has_old_rights_at(self.seen)
    }

    fn has_old_rights_at(&self, now: Time) -> bool {
        let Staleness { until, unapplied, lacks_history, .. } = &self.staleness;
        let has_document = self.machine.access().is_some() || unapplied.is_some() || *lacks_history;
        has_document && (now >= *until || self.is_left_behind())
    }

    /// Whether this node has been level with a leader since its start.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.staleness.until > Time::ZERO
    }

    /// See [`crate::Shard::stored_tokens`].
    pub(crate) fn stored_tokens(&self) -> Option<&Arc<StoredTokens>> {
        self.staleness.unapplied_tokens.as_ref().or_else(|| self.machine.access()?.document.tokens())
    }

    /// See [`crate::Shard::knows_policy`].
    pub(crate) fn knows_policy(&self) -> bool {
        let is_cut_off = self.machine.access().is_some() && self.raft.leader().is_none();
        self.has_caught_up() && !self.has_old_rights() && !is_cut_off
    }

    /// See [`crate::Shard::is_joining`].
    pub(crate) fn is_joining(&self) -> bool {
        self.staleness.lacks_history && self.has_joined()
    }
}
