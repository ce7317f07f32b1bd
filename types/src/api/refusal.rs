//! Why requests are refused: typed, and each says whether it is final.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use crate::api::bad_request::BadRequestKind;
use crate::api::reply::{Class, Outcome};
use crate::base::diagnostic::{Diagnostic, Explain};
use crate::base::ids::{Epoch, NodeId, Revision, SessionId, Term, Ticket};
use crate::base::name::Name;
use crate::capacity::limit_kind::LimitKind;
use crate::cluster::members::MembersError;
use crate::cluster::version::ClusterVersion;
use crate::explain;
use crate::locks::cause::Cause;

/// The reason why the cluster refused a request. Unless a variant says otherwise, nothing was changed.
/// [`Refusal::is_final`] tells you whether a retry can succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This node is not the leader. Send the request to the leader, or to another node if the leader is unknown.
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// This node lost leadership while the request was in progress. The request may or may not take effect. It is safe
    /// to retry the request at the new leader.
    Interrupted {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The node is overloaded.
    Busy {
        /// How long to wait before a retry, in milliseconds.
        retry_after_ms: u32,
    },
    /// A limit was reached, such as the size of the log or of the state. Releases, renewals and reads still work.
    QuotaExceeded {
        /// A human-readable description of the limit. Programs should use [`Refusal::limit_kind`].
        what: String,
        limit: u64,
    },
    /// The disk of this node is full, and no majority of nodes has free space without it. Releases, renewals and reads
    /// still work.
    DiskFull { node: NodeId },
    /// The session has ended, and so have its locks and waits.
    SessionEnded { session: SessionId, cause: Cause },
    /// The session's token has not been sent on this connection.
    NotAttached { session: SessionId },
    /// The session has reached its limit of keys or of ticket ranges.
    SessionFull {
        /// A human-readable description of the limit. Programs should use [`Refusal::limit_kind`].
        what: String,
        limit: u64,
    },
    /// The key is already in use with another class.
    ClassMismatch { has: Class },
    /// The ticket was already used with different parameters.
    TicketMismatch { ticket: Ticket },
    /// The ticket's request has finished. A retry changes nothing.
    TicketFinished {
        ticket: Ticket,
        /// How the request ended.
        outcome: Outcome,
    },
    /// The grant that the operator named no longer holds the key, or never held it.
    NotHeld {
        /// The epoch that the operator wanted to release.
        asked: Epoch,
        /// The last epoch granted. If the key has no record, the next grant will have a higher epoch than this.
        last: Epoch,
    },
    /// The ephemeral key belongs to another session. That session is alive, or has ended and its keys are about to be
    /// removed.
    OwnedByOther {
        session: SessionId,
        /// The owner tag of that session.
        owner: Option<Name>,
    },
    /// The key cannot be retired, because it has a holder or a waiter.
    InUse,
    /// The key cannot be retired at this epoch. The key has no record, or its last grant has another epoch.
    NotAtEpoch {
        /// The epoch that the operator expected to be the last.
        asked: Epoch,
        /// The last epoch granted. If the key has no record, the next grant will have a higher epoch than this.
        last: Epoch,
    },
    /// Leadership cannot be transferred to a node that is not a voter.
    NotAVoter { node: NodeId },
    /// The transfer named a term other than the current term, or its target already leads.
    OtherTerm {
        /// The term that the request named.
        asked: Term,
        /// The current term.
        term: Term,
        /// The leader of the current term.
        leader: NodeId,
    },
    /// The leadership transfer timed out, or the successor is down, in repair, behind or out of disk space.
    NotHandedOver {
        /// The node that is still the leader.
        leader: NodeId,
    },
    /// The membership change is not possible.
    Members(MembersError),
    /// The learner cannot become a voter until it has nearly all of the log. A voter that is far behind is as bad as a
    /// voter that is down.
    NotCaughtUp {
        node: NodeId,
        /// The number of commands that are missing from the node's disk.
        behind: u64,
        /// Whether the node responds to the leader.
        answers: bool,
    },
    /// The request needs a later cluster version. The cluster moves to that version automatically once every member
    /// runs a build that supports it.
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
    Compacted {
        /// The node still has the changes after this revision.
        oldest: Revision,
    },
    /// The request depends on a cursor, session, epoch or earlier read from another cluster, or from this cluster
    /// before it was restored from a backup. All such state is invalid now.
    ClusterReset,
    /// The request is invalid, conflicts with the state of its key, or needs a permission that the caller lacks.
    /// [`Refusal::bad_request_kind`] tells you which. Do not retry the request.
    BadRequest { reason: Diagnostic },
}

explain!(Refusal {
    Self::NotLeader { leader } => format!("this node is not the leader{}", Leader(*leader)),
    Self::Interrupted { leader } =>
        format!("leadership was lost while the request was in progress{}, so retry the request", Leader(*leader)),
    Self::Busy { retry_after_ms } => format!("the server is busy: try again in {retry_after_ms} ms"),
    Self::QuotaExceeded { what, limit } =>
        format!("quota exceeded: {what} has reached its limit of {limit}").with_hints(quota_hint(what)),
    Self::DiskFull { node } =>
        format!("the disk of node {node} is full, and a majority of the voters needs free space")
        .hint("free disk space on each node whose disk is full"),
    Self::SessionEnded { session, cause } => format!("session {session} {}", Gone(*cause)),
    Self::NotAttached { session } => format!("session {session} is not attached to this connection")
        .hint("send the session's token first"),
    Self::SessionFull { what, limit } => format!("the session is full: at most {limit} {what}"),
    Self::ClassMismatch { has } =>
        format!("the key already has the class `{has}` and cannot be used with another class"),
    Self::TicketMismatch { ticket } => format!("ticket {ticket} was already used for a different request"),
    Self::TicketFinished { ticket, outcome } => format!("ticket {ticket} is finished: {outcome}"),
    Self::NotHeld { asked, last } =>
        format!("the grant with epoch {asked} does not hold the key: the last epoch granted is {last}"),
    Self::OwnedByOther { session, owner } =>
        format!("the ephemeral key belongs to session {session}{}", Owner(owner.as_ref()))
        .hint("use another key, or wait until that session ends"),
    Self::InUse => "cannot retire the key, because it has a holder or a waiter",
    Self::NotAtEpoch { asked, last } =>
        format!("the key has no record with last epoch {asked}: the last epoch granted is {last}"),
    Self::NotAVoter { node } => format!("node {node} is not a voter of this cluster"),
    Self::OtherTerm { asked, term, leader } =>
        format!("term {asked} has ended, or the target node is already the leader: node {leader} leads in term \
         {term}"),
    Self::NotHandedOver { leader } =>
        format!("the leadership transfer timed out or had no able successor, and node {leader} is still the leader"),
    Self::Members(error) => error.context("cannot change the members"),
    Self::NotCaughtUp { node, behind, answers } =>
        format!("node {node} is {behind} commands behind{}, so it cannot vote until it has caught up",
            Besides(*behind, *answers)),
    Self::NotYet { needed, present, held_by } =>
        format!("the request needs cluster version {needed}, but the cluster is at version {present}")
        .append(held_back(held_by)),
    Self::Compacted { oldest } =>
        format!("the history after the requested revision is no longer kept: the history starts after revision \
         {oldest}"),
    Self::ClusterReset =>
        "the cluster was replaced or restored from a backup, so earlier sessions and cursors are invalid"
        .hint("open a new session, and start watches again without a cursor"),
    Self::BadRequest { reason } =>
        label(reason).append(reason).with_hints(BadRequestKind::of(reason).and_then(BadRequestKind::hint)),
});

/// The text that goes before the reason of a bad request, unless the reason has a label of its own.
fn label(reason: &Diagnostic) -> &'static str {
    match BadRequestKind::of(reason) {
        Some(BadRequestKind::NotAllowed | BadRequestKind::Paused | BadRequestKind::Disruptive) => "",
        Some(BadRequestKind::NotReserved) => "",
        _ => "bad request: ",
    }
}

/// The hint for a limit on lasting keys. Unlike locks and sessions, lasting keys never free their space automatically.
fn quota_hint(what: &str) -> Option<&'static str> {
    Some(match LimitKind::of_label(what) {
        LimitKind::StateBytes => "delete unused keys, or raise `state-bytes` with `palisade limits`",
        LimitKind::LastingKeys => {
            "delete unused lasting keys, or raise `lasting-keys` with `palisade limits`"
        }
        LimitKind::LastingBytes => {
            "delete unused lasting keys, or raise `state-bytes` with `palisade limits`"
        }
        _ => return None,
    })
}

struct Leader(Option<NodeId>);

impl fmt::Display for Leader {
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

fn held_back(nodes: &[NodeId]) -> Diagnostic {
    if nodes.is_empty() {
        return "".hint("every member now supports the needed version, so try again");
    }
    let nodes: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    format!(" and is held back by node {}", nodes.join(", ")).hint(
        "make sure that each of these nodes is up, runs a build that supports the needed version, and has \
         no lower `hold_version`",
    )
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
