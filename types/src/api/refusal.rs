//! Why requests are refused: typed, and each says whether it is final.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::api::bad_request::BadRequestKind;
use crate::api::reply::{Class, Outcome};
use crate::base::ids::{Epoch, LogIndex, NodeId, SessionId, Term, Ticket};
use crate::base::name::Name;
use crate::capacity::limit_kind::LimitKind;
use crate::cluster::members::MembersError;
use crate::cluster::version::ClusterVersion;
use crate::locks::cause::Cause;

/// The reason why the cluster refused a request. Unless a variant says otherwise, nothing was changed.
/// [`Refusal::is_final`] tells you whether a retry can succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This node is not the leader. Send the request to the leader, or to another node if the leader is unknown.
    #[error("this node is not the leader{}", Hint(*leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// This node lost leadership while the request was in progress. The request may or may not take effect. It is safe
    /// to retry the request at the new leader.
    #[error("leadership was lost while the request was in progress{}, so retry the request", Hint(*leader))]
    Interrupted {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The node is overloaded.
    #[error("the server is busy: try again in {retry_after_ms} ms")]
    Busy {
        /// How long to wait before a retry, in milliseconds.
        retry_after_ms: u32,
    },
    /// A limit was reached, such as the size of the log or of the state. Releases, renewals and reads still work.
    #[error("quota exceeded: {what} has reached its limit of {limit}{}", quota_hint(what))]
    QuotaExceeded {
        /// A human-readable description of the limit. Programs should use [`Refusal::limit_kind`].
        what: String,
        limit: u64,
    },
    /// The disk of this node is full, and no majority of nodes has free space without it. Releases, renewals and reads
    /// still work.
    #[error(
        "the disk of node {node} is full, and a majority of the voters needs free space; hint: free disk space on \
         each node whose disk is full"
    )]
    DiskFull { node: NodeId },
    /// The session has ended, and so have its locks and waits.
    #[error("session {session} {}", Gone(*cause))]
    SessionEnded { session: SessionId, cause: Cause },
    /// The session's token has not been sent on this connection.
    #[error("session {session} is not attached to this connection; hint: send the session's token first")]
    NotAttached { session: SessionId },
    /// The session has reached its limit of keys or of ticket ranges.
    #[error("the session is full: at most {limit} {what}")]
    SessionFull {
        /// A human-readable description of the limit. Programs should use [`Refusal::limit_kind`].
        what: String,
        limit: u64,
    },
    /// The key is already in use with another class.
    #[error("the key already has the class `{has}` and cannot be used with another class")]
    ClassMismatch { has: Class },
    /// The ticket was already used with different parameters.
    #[error("ticket {ticket} was already used for a different request")]
    TicketMismatch { ticket: Ticket },
    /// The ticket's request has finished. A retry changes nothing.
    #[error("ticket {ticket} is finished: {outcome}")]
    TicketFinished {
        ticket: Ticket,
        /// How the request ended.
        outcome: Outcome,
    },
    /// The grant that the operator named no longer holds the key, or never held it.
    #[error("the grant with epoch {asked} does not hold the key: the last epoch granted is {last}")]
    NotHeld {
        /// The epoch that the operator wanted to release.
        asked: Epoch,
        /// The last epoch granted. If the key has no record, the next grant will have a higher epoch than this.
        last: Epoch,
    },
    /// The ephemeral key belongs to another session. That session is alive, or has ended and its keys are about to be
    /// removed.
    #[error("the ephemeral key belongs to session {session}{}; hint: use another key, or wait until that \
        session ends", Owner(owner.as_ref()))]
    OwnedByOther {
        session: SessionId,
        /// The owner tag of that session.
        owner: Option<Name>,
    },
    /// The key cannot be retired, because it has a holder or a waiter.
    #[error("cannot retire the key, because it has a holder or a waiter")]
    InUse,
    /// The key cannot be retired at this epoch. The key has no record, or its last grant has another epoch.
    #[error("the key has no record with last epoch {asked}: the last epoch granted is {last}")]
    NotAtEpoch {
        /// The epoch that the operator expected to be the last.
        asked: Epoch,
        /// The last epoch granted. If the key has no record, the next grant will have a higher epoch than this.
        last: Epoch,
    },
    /// Leadership cannot be transferred to a node that is not a voter.
    #[error("node {node} is not a voter of this cluster")]
    NotAVoter { node: NodeId },
    /// The transfer named a term other than the current term, or its target already leads.
    #[error(
        "term {asked} has ended, or the target node is already the leader: node {leader} leads in term {term}"
    )]
    OtherTerm {
        /// The term that the request named.
        asked: Term,
        /// The current term.
        term: Term,
        /// The leader of the current term.
        leader: NodeId,
    },
    /// The leadership transfer timed out, or the successor is down, in repair, behind or out of disk space.
    #[error(
        "the leadership transfer timed out or had no able successor, and node {leader} is still the leader"
    )]
    NotHandedOver {
        /// The node that is still the leader.
        leader: NodeId,
    },
    /// The membership change is not possible.
    #[error("cannot change the members: {0}")]
    Members(MembersError),
    /// The learner cannot become a voter until it has nearly all of the log. A voter that is far behind is as bad as a
    /// voter that is down.
    #[error("node {node} is {behind} commands behind{}, so it cannot vote until it has caught up", Besides(*behind, *answers))]
    NotCaughtUp {
        node: NodeId,
        /// The number of commands that are missing from the node's disk.
        behind: u64,
        /// Whether the node responds to the leader.
        answers: bool,
    },
    /// The request needs a later cluster version. The cluster moves to that version automatically once every member
    /// runs a build that supports it.
    #[error(
        "the request needs cluster version {needed}, but the cluster is at version {present}{}",
        HeldBack(held_by)
    )]
    NotYet {
        /// The version that the request needs.
        needed: ClusterVersion,
        /// The cluster's current version.
        present: ClusterVersion,
        /// The members that have not confirmed support for the needed version. Such a member runs an older build, has
        /// `hold_version` set, or is down.
        held_by: Vec<NodeId>,
    },
    /// This node no longer has the changes after the requested revision. Ask another node, or start again from the
    /// current state.
    #[error(
        "the history after the requested revision is no longer kept: the history starts after revision {oldest}"
    )]
    Compacted {
        /// The node still has the changes after this revision.
        oldest: LogIndex,
    },
    /// The request depends on a cursor, session, epoch or earlier read from another cluster, or from this cluster
    /// before it was restored from a backup. All such state is invalid now.
    #[error(
        "the cluster was replaced or restored from a backup, so earlier sessions and cursors are invalid; \
         hint: open a new session, and start watches again without a cursor"
    )]
    ClusterReset,
    /// The request is invalid, conflicts with the state of its key, or needs a permission that the caller lacks.
    /// [`Refusal::bad_request_kind`] tells you which. Do not retry the request.
    #[error("{}{reason}{}", label(reason), BadRequestKind::of(reason).map_or("", BadRequestKind::hint))]
    BadRequest { reason: String },
}

/// The text that goes before the reason of a bad request, unless the reason has a label of its own.
fn label(reason: &str) -> &'static str {
    match BadRequestKind::of(reason) {
        Some(BadRequestKind::NotAllowed | BadRequestKind::Paused | BadRequestKind::Disruptive) => "",
        _ => "bad request: ",
    }
}

/// The hint for a limit on lasting keys. Unlike locks and sessions, lasting keys never free their space automatically.
fn quota_hint(what: &str) -> &'static str {
    match LimitKind::of_label(what) {
        LimitKind::StateBytes => "; hint: delete unused keys, or raise `state-bytes` with `palisade limits`",
        LimitKind::LastingKeys => {
            "; hint: delete unused lasting keys, or raise `lasting-keys` with `palisade limits`"
        }
        LimitKind::LastingBytes => {
            "; hint: delete unused lasting keys, or raise `state-bytes` with `palisade limits`"
        }
        _ => "",
    }
}

struct Hint(Option<NodeId>);

impl fmt::Display for Hint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(node) => write!(f, " (the leader is node {node})"),
            None => f.write_str(" (no leader is known)"),
        }
    }
}

/// What else keeps a learner from voting, by how far it is behind and whether it answers.
struct Besides(u64, bool);

impl fmt::Display for Besides {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Besides(_, false) => " and does not respond (is it running?)",
            Besides(..=crate::capacity::limits::BEHIND_MAX, true) => {
                " (if this persists, check whether its disk is full or stalled)"
            }
            Besides(..) => "",
        })
    }
}

struct HeldBack<'a>(&'a [NodeId]);

impl fmt::Display for HeldBack<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((first, others)) = self.0.split_first() else {
            return f.write_str("; hint: every member now supports the needed version, so try again");
        };
        write!(f, " and is held back by node {first}")?;
        others.iter().try_for_each(|node| write!(f, ", {node}"))?;
        f.write_str(
            "; hint: make sure that each of these nodes is up, runs a build that supports the needed \
             version, and has no lower `hold_version`",
        )
    }
}

struct Owner<'a>(Option<&'a Name>);

impl fmt::Display for Owner<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(owner) => write!(f, " of {owner}"),
            None => Ok(()),
        }
    }
}

/// Of an id that nobody remembers it is not certain that there ever was such a session.
struct Gone(Cause);

impl fmt::Display for Gone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Cause::Forgotten => f.write_str("is unknown: it never existed, or ended too long ago"),
            cause => write!(f, "has ended: {cause}"),
        }
    }
}

impl Refusal {
    /// Whether a retry of the same request can never succeed, at this node or at any other.
    pub fn is_final(&self) -> bool {
        !matches!(
            self,
            Refusal::NotLeader { .. }
                | Refusal::Interrupted { .. }
                | Refusal::Busy { .. }
                | Refusal::QuotaExceeded { .. }
                | Refusal::DiskFull { .. }
                | Refusal::NotAttached { .. }
                | Refusal::SessionFull { .. }
                | Refusal::Members(MembersError::UnderWay)
                | Refusal::NotCaughtUp { .. }
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn refusals_of_writes_end_with_a_hint_that_names_no_flag() {
        for refusal in [
            Refusal::other_kind("k", true),
            Refusal::OwnedByOther { session: SessionId::default(), owner: None },
            LimitKind::LastingKeys.exceeded(1u64),
            LimitKind::LastingBytes.exceeded(1u64),
        ] {
            let text = refusal.to_string();
            assert!(text.matches("; hint: ").count() == 1 && !text.contains("--"), "{text}");
        }
    }
}
