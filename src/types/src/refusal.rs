//! Why requests are refused: typed, and each says whether it is final.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::cause::Cause;
use crate::ids::{Epoch, LogIndex, NodeId, SessionId, Term, Ticket};
use crate::members::MembersError;
use crate::name::Name;
use crate::reply::{Class, Outcome};
use crate::version::ClusterVersion;

/// Why a request was refused. Nothing was changed. [`Refusal::is_final`] says whether the same
/// request can succeed later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This node does not lead; go to that one, or ask another.
    #[error("this node is not the leader{}", Hint(*leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// This node lost the leadership while the request was under way. It may take effect or not:
    /// repeat it at the leader, which is harmless.
    #[error("leadership was lost while the request was under way{}: repeat it", Hint(*leader))]
    Interrupted {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The server has enough to do.
    #[error("the server is busy: try again in {retry_after_ms} ms")]
    Busy {
        /// When to come back, in milliseconds.
        retry_after_ms: u32,
    },
    /// The log or the state has reached its limit; releases, renewals and reads still pass.
    #[error("quota exceeded: {what} has reached its limit of {limit}")]
    QuotaExceeded {
        /// Of what, for people. Programs ask [`Refusal::limit_kind`].
        what: String,
        limit: u64,
    },
    /// The disk of that node is full, and without it no majority of nodes has room for more; releases, renewals
    /// and reads still pass.
    #[error("the disk of node {node} is full: make room there")]
    DiskFull { node: NodeId },
    /// The session has ended; so have its locks and waits.
    #[error("session {session} {}", Gone(*cause))]
    SessionEnded { session: SessionId, cause: Cause },
    /// This connection has not presented the session's token.
    #[error("session {session} is not attached to this connection: present its token first")]
    NotAttached { session: SessionId },
    /// The session holds and awaits as many keys, or as many ranges of tickets, as it may.
    #[error("the session is full: at most {limit} {what}")]
    SessionFull {
        /// Of what, for people. Programs ask [`Refusal::limit_kind`].
        what: String,
        limit: u64,
    },
    /// The key lives under another class.
    #[error("the key is {has}: a key has one class while its record lives")]
    ClassMismatch { has: Class },
    /// The ticket is known with other parameters.
    #[error("ticket {ticket} was used for something else")]
    TicketMismatch { ticket: Ticket },
    /// The ticket is finished; repeating it changes nothing.
    #[error("ticket {ticket} is finished: {outcome}")]
    TicketFinished {
        ticket: Ticket,
        /// How it ended.
        outcome: Outcome,
    },
    /// The grant that an operator meant does not hold the key any more, or never did.
    #[error("the grant with epoch {asked} does not hold the key: the last epoch granted is {last}")]
    NotHeld {
        /// The epoch that was to be released.
        asked: Epoch,
        /// The last one granted; without a record, the floor the next grant starts above.
        last: Epoch,
    },
    /// The ephemeral key is another session's, which lives or whose keys are about to be removed.
    #[error("the ephemeral key belongs to session {session}{}", Owner(owner.as_ref()))]
    OwnedByOther {
        session: SessionId,
        /// The owner tag of that session.
        owner: Option<Name>,
    },
    /// The key cannot be retired: it is held or awaited.
    #[error("the key is in use: only one that nobody holds or awaits can be retired")]
    InUse,
    /// The record that was to be retired is gone, or has been granted since, or never was.
    #[error("the key has no record whose last grant is epoch {asked}: the last epoch granted is {last}")]
    NotAtEpoch {
        /// The epoch that was to be the last one.
        asked: Epoch,
        /// The last one granted; without a record, the floor the next grant starts above.
        last: Epoch,
    },
    /// Leadership cannot be handed to a node that does not vote.
    #[error("node {node} is not a voter of this cluster")]
    NotAVoter { node: NodeId },
    /// The leadership that was to be handed over is not that of the present term.
    #[error(
        "the leadership of term {asked} is over, or already where it was to go: node {leader} leads in term {term}"
    )]
    OtherTerm {
        /// The term that was named.
        asked: Term,
        /// The present one.
        term: Term,
        /// Who leads in it.
        leader: NodeId,
    },
    /// Leadership was to be handed over, and nobody took it in time.
    #[error("nobody has taken the leadership over in time: node {leader} leads on")]
    NotHandedOver {
        /// Who leads as before.
        leader: NodeId,
    },
    /// The members cannot be changed so.
    #[error("the members are left as they are: {0}")]
    Members(MembersError),
    /// A learner cannot vote before it has nearly all of the log: a voter that lacks much is one that is missing.
    #[error("node {node} is {behind} commands behind{}: it can vote once it has caught up", Silent(*answers))]
    NotCaughtUp {
        node: NodeId,
        /// How many commands its disk lacks.
        behind: u64,
        /// Whether it answers the leader.
        answers: bool,
    },
    /// This needs a later version of the cluster: once every member runs a build that supports it, the
    /// cluster gets there by itself.
    #[error("this needs cluster version {needed}, and the cluster is at {present}{}", HeldBack(held_by))]
    NotYet {
        /// The version it needs.
        needed: ClusterVersion,
        /// That of the cluster.
        present: ClusterVersion,
        /// Members that have not said that they support it: older builds, held ones, and those that are
        /// not there.
        held_by: Vec<NodeId>,
    },
    /// What followed that revision is no longer kept here: ask another node, or begin anew from the
    /// present state.
    #[error("the history after that revision is no longer kept: it goes back to revision {oldest}")]
    Compacted {
        /// What happened after this one is kept.
        oldest: LogIndex,
    },
    /// What the request rests on (a cursor, a session, an epoch, what was read before) belongs to another
    /// cluster, or to this one before it was restored from a backup. Nothing of it holds any more.
    #[error(
        "the cluster is another one than before, or was restored from a backup: its sessions have ended and its \
         cursors are void; begin anew"
    )]
    ClusterReset,
    /// The request breaks a rule, or the caller lacks a right ([`Refusal::is_not_allowed`]). Sending it again is useless.
    #[error("{}{reason}", if reason.starts_with(NOT_ALLOWED) || reason.starts_with(PAUSED) { "" } else { "bad request: " })]
    BadRequest { reason: String },
}

/// Begins the reason of a refusal for lack of a right, which has no variant of its own because programs match on all
/// variants. It never changes: before version 7 of the protocol nothing else tells of a missing right.
const NOT_ALLOWED: &str = "not allowed: ";

/// Begins the reason of [`Refusal::other_kind`], and never changes either.
const OTHER_KIND: &str = "a key keeps its kind, and ";

/// Begins the reason of [`Refusal::paused`], and never changes either.
const PAUSED: &str = "the job is paused by ";

struct Hint(Option<NodeId>);

impl fmt::Display for Hint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(node) => write!(f, ", node {node} is"),
            None => f.write_str(" and knows none"),
        }
    }
}

struct Silent(bool);

impl fmt::Display for Silent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0 { "" } else { " and does not answer (is it started?)" })
    }
}

struct HeldBack<'a>(&'a [NodeId]);

impl fmt::Display for HeldBack<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((first, others)) = self.0.split_first() else {
            return f.write_str(", which every member supports by now: try again");
        };
        write!(f, ": it is held back by node {first}")?;
        others.iter().try_for_each(|node| write!(f, ", {node}"))?;
        f.write_str(
            ", which must be there, run a build that supports it, and have no `hold_version` below it",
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
            Cause::Forgotten => write!(f, "is {}", self.0),
            cause => write!(f, "has ended: {cause}"),
        }
    }
}

impl Refusal {
    /// The refusal of a write that would turn an ephemeral key into a lasting key, or the reverse.
    pub fn other_kind(key: &str, is_lasting: bool) -> Refusal {
        let kind = if is_lasting { "lasting" } else { "ephemeral" };
        Refusal::BadRequest { reason: alloc::format!("{OTHER_KIND}{key} is {kind}") }
    }

    /// Whether it is [`Refusal::other_kind`].
    pub fn is_other_kind(&self) -> bool {
        matches!(self, Refusal::BadRequest { reason } if reason.starts_with(OTHER_KIND))
    }

    /// The refusal of a request to run a job that an operator has paused.
    pub fn paused(by: &str, reason: &str) -> Refusal {
        Refusal::BadRequest { reason: alloc::format!("{PAUSED}{by}: {reason}") }
    }

    /// Whether it is [`Refusal::paused`]. The slot has not run, and has used no attempt.
    pub fn is_paused(&self) -> bool {
        matches!(self, Refusal::BadRequest { reason } if reason.starts_with(PAUSED))
    }

    /// The refusal of a caller that lacks a right.
    pub fn not_allowed(why: &str) -> Refusal {
        Refusal::BadRequest { reason: [NOT_ALLOWED, why].concat() }
    }

    /// Whether the caller lacks a right. Only other credentials or another access document help.
    pub fn is_not_allowed(&self) -> bool {
        self.why_not_allowed().is_some()
    }

    /// Which right the caller lacks, for people, if it lacks one.
    pub fn why_not_allowed(&self) -> Option<&str> {
        match self {
            Refusal::BadRequest { reason } => reason.strip_prefix(NOT_ALLOWED),
            _ => None,
        }
    }

    /// Whether sending the same request again, here or elsewhere, can never succeed.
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
