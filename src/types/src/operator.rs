//! What operators do to other people's sessions and keys, and to the cluster.

use core::fmt;

use crate::codec::{DecodeError, Reader, Writer};
use crate::ids::{Epoch, Incarnation, LogIndex, NodeId, SessionId, Term};
use crate::name::{Key, NAME_BYTES_MAX, Name, NameError};

const REPORT_DEAD: u8 = 1;
const EVICT: u8 = 2;
const FORCE_RELEASE: u8 = 3;
const RETIRE: u8 = 4;
const TRANSFER: u8 = 5;
const RESTORE: u8 = 6;
const ADD_MEMBER: u8 = 7;
const CHANGE_VOTERS: u8 = 8;

/// An operator's action. Each names a session, or a grant by its epoch, or a leadership by its term, and so
/// never meets a successor when it is repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorAct {
    /// Positive knowledge that the session's owner is dead: no need to wait for its TTL.
    ReportDead { session: SessionId },
    /// Ends a session whose owner may well be alive.
    Evict { session: SessionId },
    /// Takes a key from its holder, whose session lives on. Safe *because of fencing*: an unfenced
    /// resource is open to the old holder until that one notices.
    ForceRelease {
        key: Key,
        /// Only if this grant still holds it.
        epoch: Epoch,
    },
    /// Forgets the record of a key that nobody holds or awaits, and with it the key's class.
    Retire {
        key: Key,
        /// Only if this was its last grant.
        epoch: Epoch,
    },
    /// Hands the leadership of a term to another voter. On record is that it was begun.
    Transfer {
        /// Whose leader is to hand over.
        term: Term,
        /// To whom; without a name to a voter that has everything.
        to: Option<NodeId>,
    },
    /// Made this cluster of another's backup. Nobody can order it: it stands in the first state of a restored
    /// cluster.
    Restore {
        /// No epoch granted before exceeds it, and every one granted since does.
        floor: Epoch,
    },
    /// Adds a member that learns: it is sent the log, and does not vote.
    AddMember {
        /// Its number, which nobody had before.
        node: NodeId,
        /// The incarnation of its directory.
        incarnation: Incarnation,
        /// Where it is reached: `host:port`.
        address: Name,
    },
    /// Changes who votes: a learner comes in, a member goes for ever, or one takes the place of the other.
    ChangeVoters {
        come: Option<NodeId>,
        /// Who goes.
        go: Option<NodeId>,
    },
}

impl OperatorAct {
    /// The same with borrowed names.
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

    /// The key it is about, if it is about one.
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

    /// The session it ends, if that is what it does.
    pub fn ends(&self) -> Option<SessionId> {
        self.as_ref().ends()
    }

    /// Whether it changes who belongs to the cluster.
    pub fn is_of_members(&self) -> bool {
        matches!(self, OperatorAct::AddMember { .. } | OperatorAct::ChangeVoters { .. })
    }

    /// Reads an action with names of its own.
    ///
    /// # Errors
    /// When the bytes do not begin with one.
    pub fn decode(r: &mut Reader<'_>) -> Result<OperatorAct, DecodeError> {
        Ok(ActRef::decode(r)?.to_act()?)
    }

    /// The action in one word, as in the command line.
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

/// A recorded operator action with its author and reason, for an audit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorRow {
    /// Where in the log: what causes and transitions refer to.
    pub revision: LogIndex,
    /// What was done.
    pub act: OperatorAct,
    /// Who did it, as they said.
    pub by: Name,
    /// Why, as they said.
    pub reason: Name,
    /// How long ago, in milliseconds, by the clock the leaders carry on.
    pub ago_ms: u64,
}
