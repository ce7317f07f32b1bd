//! What operators do to other people's sessions and keys, and to the cluster.

use core::fmt;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{Epoch, Incarnation, NodeId, Revision, SessionId, Term};
use crate::base::name::{Key, NAME_BYTES_MAX, Name, NameError};

const REPORT_DEAD: u8 = 1;
const EVICT: u8 = 2;
const FORCE_RELEASE: u8 = 3;
const RETIRE: u8 = 4;
const TRANSFER: u8 = 5;
const RESTORE: u8 = 6;
const ADD_MEMBER: u8 = 7;
const CHANGE_VOTERS: u8 = 8;

/// An operator action. Each action identifies its target exactly: a session by ID, a grant by epoch, or a leadership by
/// term. A retry therefore never affects a successor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorAct {
    /// Reports that the session's owner is known to be dead, so the cluster does not wait for the TTL.
    ReportDead { session: SessionId },
    /// Ends a session whose owner may still be alive.
    Evict { session: SessionId },
    /// Takes a key away from its holder. The holder's session stays alive. This action is safe *only with fencing*: the
    /// old holder can use an unfenced resource until it notices the loss.
    ForceRelease {
        key: Key,
        /// The key is released only if the grant with this epoch still holds it.
        epoch: Epoch,
    },
    /// Deletes the record of a key that nobody holds or waits for, including the key's class.
    Retire {
        key: Key,
        /// The record is deleted only if its last grant had this epoch.
        epoch: Epoch,
    },
    /// Transfers leadership to another voter. The audit log records only that the transfer was started.
    Transfer {
        /// The term whose leader should step down.
        term: Term,
        /// The new leader. If `None`, a voter that is up to date is chosen.
        to: Option<NodeId>,
    },
    /// Records that this cluster was restored from another cluster's backup. You cannot request this action. It appears
    /// only in the initial state of a restored cluster.
    Restore {
        /// All epochs granted before the restore are at most this value, and all later epochs are higher.
        floor: Epoch,
    },
    /// Adds a learner, which is a member that receives the log but does not vote.
    AddMember {
        /// The new member's node ID, which must never have been used before.
        node: NodeId,
        /// The incarnation of the new member's data directory.
        incarnation: Incarnation,
        /// The new member's address, as `host:port`.
        address: Name,
    },
    /// Changes the voters: promotes a learner, permanently removes a member, or does both in one step.
    ChangeVoters {
        come: Option<NodeId>,
        /// The member to remove.
        go: Option<NodeId>,
    },
}

impl OperatorAct {
    /// Returns a borrowed view of the action.
    pub fn as_ref(&self) -> ActRef<'_> {
        match self {
            OperatorAct::ReportDead { session } => ActRef::ReportDead(*session),
            OperatorAct::Evict { session } => ActRef::Evict(*session),
            OperatorAct::ForceRelease { key, epoch } => ActRef::ForceRelease(key, *epoch),
            OperatorAct::Retire { key, epoch } => ActRef::Retire(key, *epoch),
            OperatorAct::Transfer { term, to } => ActRef::Transfer(*term, *to),
            OperatorAct::Restore { floor } => ActRef::Restore(*floor),
            OperatorAct::AddMember { node, incarnation, address } => {
                ActRef::AddMember(*node, *incarnation, address)
            }
            OperatorAct::ChangeVoters { come, go } => ActRef::ChangeVoters(*come, *go),
        }
    }

    /// The key that the action affects, if any.
    pub fn key(&self) -> Option<&Key> {
        match self {
            OperatorAct::ForceRelease { key, .. } | OperatorAct::Retire { key, .. } => Some(key),
            OperatorAct::ReportDead { .. }
            | OperatorAct::Evict { .. }
            | OperatorAct::Transfer { .. }
            | OperatorAct::Restore { .. }
            | OperatorAct::AddMember { .. }
            | OperatorAct::ChangeVoters { .. } => None,
        }
    }

    /// The session that the action ends, if any.
    pub fn ends(&self) -> Option<SessionId> {
        self.as_ref().ends()
    }

    /// Whether the action changes the cluster's members.
    pub fn is_of_members(&self) -> bool {
        matches!(self, OperatorAct::AddMember { .. } | OperatorAct::ChangeVoters { .. })
    }

    /// Reads an action.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    pub fn decode(r: &mut Reader<'_>) -> Result<OperatorAct, DecodeError> {
        Ok(ActRef::decode(r)?.to_act()?)
    }

    /// The action's name in one word, as the command line shows it.
    pub fn verb(&self) -> &'static str {
        match self {
            OperatorAct::ReportDead { .. } => "report-dead",
            OperatorAct::Evict { .. } => "evict",
            OperatorAct::ForceRelease { .. } => "force-release",
            OperatorAct::Retire { .. } => "retire",
            OperatorAct::Transfer { .. } => "transfer",
            OperatorAct::Restore { .. } => "restore",
            OperatorAct::AddMember { .. } => "add-member",
            OperatorAct::ChangeVoters { .. } => "change-voters",
        }
    }
}

impl fmt::Display for OperatorAct {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = self.verb();
        match self {
            OperatorAct::ReportDead { session } | OperatorAct::Evict { session } => {
                write!(f, "{verb} {session}")
            }
            OperatorAct::ForceRelease { key, epoch } | OperatorAct::Retire { key, epoch } => {
                write!(f, "{verb} {key}@{epoch}")
            }
            OperatorAct::Transfer { term, to: Some(to) } => write!(f, "{verb} of term {term} to node {to}"),
            OperatorAct::Transfer { term, to: None } => write!(f, "{verb} of term {term}"),
            OperatorAct::Restore { floor } => write!(f, "{verb} above epoch {floor}"),
            OperatorAct::AddMember { node, address, .. } => write!(f, "{verb} {node} at {address}"),
            OperatorAct::ChangeVoters { come, go } => write!(f, "{verb}{}", Change(*come, *go)),
        }
    }
}

/// Who comes and who goes, in words.
struct Change(Option<NodeId>, Option<NodeId>);

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(come) = self.0 {
            write!(f, ": node {come} comes in")?;
        }
        if let Some(go) = self.1 {
            write!(f, ": node {go} goes")?;
        }
        Ok(())
    }
}

/// An [`OperatorAct`] whose names are borrowed. Its bytes are the same in the protocol and in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActRef<'a> {
    /// See [`OperatorAct::ReportDead`].
    ReportDead(SessionId),
    /// See [`OperatorAct::Evict`].
    Evict(SessionId),
    /// See [`OperatorAct::ForceRelease`].
    ForceRelease(&'a str, Epoch),
    /// See [`OperatorAct::Retire`].
    Retire(&'a str, Epoch),
    /// See [`OperatorAct::Transfer`].
    Transfer(Term, Option<NodeId>),
    /// See [`OperatorAct::Restore`].
    Restore(Epoch),
    /// See [`OperatorAct::AddMember`].
    AddMember(NodeId, Incarnation, &'a str),
    /// See [`OperatorAct::ChangeVoters`].
    ChangeVoters(Option<NodeId>, Option<NodeId>),
}

impl<'a> ActRef<'a> {
    /// No action has more bytes: the longest is the one that names a node and its address.
    pub const BYTES_MAX: usize = 1 + 4 + 16 + 2 + NAME_BYTES_MAX;

    /// The session it ends, if that is what it does.
    pub fn ends(self) -> Option<SessionId> {
        match self {
            ActRef::ReportDead(session) | ActRef::Evict(session) => Some(session),
            ActRef::ForceRelease(..)
            | ActRef::Retire(..)
            | ActRef::Transfer(..)
            | ActRef::Restore(..)
            | ActRef::AddMember(..)
            | ActRef::ChangeVoters(..) => None,
        }
    }

    /// Appends the action: one byte that says which, then what it names.
    pub fn encode(self, w: &mut Writer<'_>) {
        match self {
            ActRef::ReportDead(session) => {
                w.u8(REPORT_DEAD);
                w.session(session);
            }
            ActRef::Evict(session) => {
                w.u8(EVICT);
                w.session(session);
            }
            ActRef::ForceRelease(key, epoch) => {
                w.u8(FORCE_RELEASE);
                w.u64(epoch.0);
                w.name(key);
            }
            ActRef::Retire(key, epoch) => {
                w.u8(RETIRE);
                w.u64(epoch.0);
                w.name(key);
            }
            ActRef::Transfer(term, to) => {
                w.u8(TRANSFER);
                w.u64(term.0);
                w.opt_node(to);
            }
            ActRef::Restore(floor) => {
                w.u8(RESTORE);
                w.u64(floor.0);
            }
            ActRef::AddMember(node, incarnation, address) => {
                w.u8(ADD_MEMBER);
                w.u32(node.0);
                w.u128(incarnation.0);
                w.name(address);
            }
            ActRef::ChangeVoters(come, go) => {
                w.u8(CHANGE_VOTERS);
                w.opt_node(come);
                w.opt_node(go);
            }
        }
    }

    /// Reads an action.
    ///
    /// # Errors
    /// When the bytes do not begin with one.
    pub fn decode(r: &mut Reader<'a>) -> Result<ActRef<'a>, DecodeError> {
        Ok(match r.u8()? {
            REPORT_DEAD => ActRef::ReportDead(r.session()?),
            EVICT => ActRef::Evict(r.session()?),
            FORCE_RELEASE => {
                let epoch = Epoch(r.u64()?);
                ActRef::ForceRelease(r.name_str()?, epoch)
            }
            RETIRE => {
                let epoch = Epoch(r.u64()?);
                ActRef::Retire(r.name_str()?, epoch)
            }
            TRANSFER => {
                let term = Term(r.u64()?);
                ActRef::Transfer(term, r.opt_node()?)
            }
            RESTORE => ActRef::Restore(Epoch(r.u64()?)),
            ADD_MEMBER => {
                let (node, incarnation) = (NodeId(r.u32()?), Incarnation(r.u128()?));
                ActRef::AddMember(node, incarnation, r.name_str()?)
            }
            CHANGE_VOTERS => ActRef::ChangeVoters(r.opt_node()?, r.opt_node()?),
            other => return Err(DecodeError::Unknown { what: "an operator's act", value: other.into() }),
        })
    }

    /// The same with names of its own.
    ///
    /// # Errors
    /// When a name breaks the rules for names, as none does that was decoded.
    pub fn to_act(self) -> Result<OperatorAct, NameError> {
        Ok(match self {
            ActRef::ReportDead(session) => OperatorAct::ReportDead { session },
            ActRef::Evict(session) => OperatorAct::Evict { session },
            ActRef::ForceRelease(key, epoch) => OperatorAct::ForceRelease { key: Key::new(key)?, epoch },
            ActRef::Retire(key, epoch) => OperatorAct::Retire { key: Key::new(key)?, epoch },
            ActRef::Transfer(term, to) => OperatorAct::Transfer { term, to },
            ActRef::Restore(floor) => OperatorAct::Restore { floor },
            ActRef::AddMember(node, incarnation, address) => {
                OperatorAct::AddMember { node, incarnation, address: Name::new(address)? }
            }
            ActRef::ChangeVoters(come, go) => OperatorAct::ChangeVoters { come, go },
        })
    }
}

/// A recorded operator action, with its author and reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorRow {
    /// The revision of the action. Causes and transitions refer to the action by this revision.
    pub revision: Revision,
    /// The action.
    pub act: OperatorAct,
    /// The operator's name, as the operator gave it.
    pub by: Name,
    /// The reason that the operator gave.
    pub reason: Name,
    /// The milliseconds since the action, measured by the cluster clock.
    pub ago_ms: u64,
}
