//! What can happen to a key or a session, and how the present state is shown: the part of an event that
//! says what it is.
//!
//! Locks and elections share one name space, and ephemeral and lasting keys another: an event says by its kind of
//! which of the two its key is.

use core::fmt;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{Epoch, Revision};
use crate::base::layout::Variants;
use crate::base::value::Value;
use crate::locks::cause::{Cause, TransitionKind};
use crate::variants;

const HELD: u8 = 1;
const FREE: u8 = 2;
const GRANTED: u8 = 3;
const RELEASED: u8 = 4;
const RETIRED: u8 = 5;
const SESSION_LIVES: u8 = 6;
const SESSION_OPENED: u8 = 7;
const SESSION_ENDED: u8 = 8;
const LEADS: u8 = 9;
const ELECTED: u8 = 10;
const PROCLAIMED: u8 = 11;
const STANDS: u8 = 12;
const PUT: u8 = 13;
const DELETED: u8 = 14;
const VANISHED: u8 = 15;

/// Whether an event of this kind is about an ephemeral key.
pub(crate) fn is_of_value(kind: u8) -> bool {
    (STANDS..=VANISHED).contains(&kind)
}

/// The epoch and the barrier that an encoded event of this kind says, given what follows its owner: as
/// [`Happened::grant`].
pub(crate) fn grant_in(kind: u8, fields: &[u8]) -> Option<(Epoch, Epoch)> {
    let (epoch, rest) = fields.split_first_chunk::<8>()?;
    let epoch = Epoch(u64::from_le_bytes(*epoch));
    match kind {
        HELD | GRANTED | RELEASED => Some((epoch, Epoch(u64::from_le_bytes(*rest.first_chunk::<8>()?)))),
        FREE | RETIRED => Some((epoch, Epoch(epoch.0.saturating_add(1)))),
        LEADS | ELECTED | PROCLAIMED => Some((epoch, epoch)),
        _ => None,
    }
}

/// The kind of an event: a change to a key or a session, or a part of the current state that a watch starts with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[doc(alias = "EventKind")]
pub enum Happened {
    /// Current state: the session holds the key.
    Held {
        /// The epoch of the grant.
        epoch: Epoch,
        /// The barrier of the grant's fence.
        barrier: Epoch,
        /// The session has ended. The key is about to be released, or is in quarantine.
        ending: bool,
    },
    /// Current state: nobody holds the key. The event's session ID is 0-0.
    Free {
        /// The last epoch granted. If the key has no record, the next grant will have a higher epoch than this.
        epoch: Epoch,
    },
    /// The key was granted to the session.
    Granted {
        /// The epoch of the grant.
        epoch: Epoch,
        /// The barrier of the grant's fence.
        barrier: Epoch,
    },
    /// The session no longer holds the key.
    Released {
        /// The epoch of the grant that ended.
        epoch: Epoch,
        /// The barrier of the grant's fence.
        barrier: Epoch,
        /// How the grant ended. Never [`TransitionKind::Granted`].
        how: TransitionKind,
    },
    /// Current state: the session is the leader of the election. An election has one leader, so the barrier equals the
    /// epoch.
    Leads {
        /// The epoch of the grant.
        epoch: Epoch,
        /// The session has ended, and its leadership is about to end.
        ending: bool,
        /// The leader's value.
        value: Value,
    },
    /// The session became the leader of the election.
    Elected {
        /// The epoch of the grant.
        epoch: Epoch,
        /// The value that the session campaigned with.
        value: Value,
    },
    /// The leader changed its value.
    Proclaimed {
        /// The epoch of the grant.
        epoch: Epoch,
        /// The leader's new value.
        value: Value,
    },
    /// An operator deleted the record of an idle key. The event's session ID is 0-0.
    Retired {
        /// The last epoch granted.
        epoch: Epoch,
    },
    /// Current state: the session is alive.
    SessionLives {
        /// The session's TTL in milliseconds.
        ttl_ms: u32,
    },
    /// The session was opened.
    SessionOpened {
        /// The session's TTL in milliseconds.
        ttl_ms: u32,
    },
    /// The session ended. Separate events report the release of its keys.
    SessionEnded { cause: Cause },
    /// Current state: the ephemeral or lasting key exists. [`crate::Event::is_lasting`] tells you which kind it is.
    Stands {
        /// The revision at which the key was created.
        created: Revision,
        /// The revision at which the key was last written.
        modified: Revision,
        /// The session has ended, and the key is about to be removed.
        ending: bool,
        value: Value,
    },
    /// The key was given a value.
    Put {
        /// The revision at which the key was created. For a new key, this equals the event's revision.
        created: Revision,
        value: Value,
    },
    /// The key was deleted.
    Deleted,
    /// The ephemeral key was removed because its session ended.
    Vanished {
        /// Why the session ended.
        cause: Cause,
    },
}

impl Happened {
    /// The name of this kind in JSON.
    pub fn word(&self) -> &'static str {
        match self {
            Happened::Held { .. } => "held",
            Happened::Free { .. } => "free",
            Happened::Granted { .. } => "granted",
            Happened::Released { .. } => "released",
            Happened::Retired { .. } => "retired",
            Happened::SessionLives { .. } => "lives",
            Happened::SessionOpened { .. } => "opened",
            Happened::SessionEnded { .. } => "ended",
            Happened::Leads { .. } => "leads",
            Happened::Elected { .. } => "elected",
            Happened::Proclaimed { .. } => "proclaimed",
            Happened::Stands { .. } => "stands",
            Happened::Put { .. } => "put",
            Happened::Deleted => "deleted",
            Happened::Vanished { .. } => "vanished",
        }
    }

    /// The cause of the event in one word, if the event has a cause. `of_session` supplies the word for the end of a
    /// session.
    pub fn cause_word(&self, of_session: impl Fn(Cause) -> &'static str) -> Option<&'static str> {
        match *self {
            Happened::Released { how: TransitionKind::SessionEnded(cause), .. }
            | Happened::SessionEnded { cause }
            | Happened::Vanished { cause } => Some(of_session(cause)),
            Happened::Released { how: TransitionKind::Downgraded, .. } => Some("downgraded"),
            Happened::Released { how: TransitionKind::Forced, .. } => Some("forced"),
            Happened::Released { .. } => Some("released"),
            _ => None,
        }
    }

    /// Returns the epoch of the event's grant, and the epoch below which nobody holds the key any more.
    ///
    /// If you track the holders of a key, first drop all holders below the second epoch. Your view then stays correct
    /// even if changes were coalesced.
    pub fn grant(&self) -> Option<(Epoch, Epoch)> {
        match *self {
            Happened::Held { epoch, barrier, .. }
            | Happened::Granted { epoch, barrier }
            | Happened::Released { epoch, barrier, .. } => Some((epoch, barrier)),
            Happened::Leads { epoch, .. }
            | Happened::Elected { epoch, .. }
            | Happened::Proclaimed { epoch, .. } => Some((epoch, epoch)),
            Happened::Free { epoch } | Happened::Retired { epoch } => {
                Some((epoch, Epoch(epoch.0.saturating_add(1))))
            }
            _ => None,
        }
    }

    /// Whether the event describes the current state rather than a change.
    pub fn is_present(&self) -> bool {
        matches!(
            self,
            Happened::Held { .. }
                | Happened::Free { .. }
                | Happened::Leads { .. }
                | Happened::Stands { .. }
                | Happened::SessionLives { .. }
        )
    }

    /// Whether the event is about an ephemeral or lasting key, rather than a lock, an election or a session.
    pub fn is_of_value(&self) -> bool {
        is_of_value(self.kind())
    }

    /// The value of the election's leader, or the value of the key.
    pub fn value(&self) -> Option<&Value> {
        match self {
            Happened::Leads { value, .. }
            | Happened::Elected { value, .. }
            | Happened::Proclaimed { value, .. }
            | Happened::Stands { value, .. }
            | Happened::Put { value, .. } => Some(value),
            _ => None,
        }
    }

    pub(crate) fn kind(&self) -> u8 {
        Kinds.tag(self)
    }

    /// Appends what its kind carries.
    pub(crate) fn encode(&self, w: &mut Writer<'_>) {
        Kinds.put_fields(w, self);
    }

    /// Reads what a kind carries.
    pub(crate) fn decode(kind: u8, r: &mut Reader<'_>) -> Result<Happened, DecodeError> {
        Kinds.take_fields(kind, r)
    }
}

/// An event stores the kind before its common fields, and these fields after them.
struct Kinds;

variants! {
    impl Kinds for Happened: u8, "event" {
        HELD => Held { epoch, barrier, ending },
        FREE => Free { epoch },
        GRANTED => Granted { epoch, barrier },
        RELEASED => Released { epoch, barrier, how },
        RETIRED => Retired { epoch },
        SESSION_LIVES => SessionLives { ttl_ms },
        SESSION_OPENED => SessionOpened { ttl_ms },
        SESSION_ENDED => SessionEnded { cause },
        LEADS => Leads { epoch, ending, value },
        ELECTED => Elected { epoch, value },
        PROCLAIMED => Proclaimed { epoch, value },
        STANDS => Stands { created, modified, ending, value },
        PUT => Put { created, value },
        DELETED => Deleted,
        VANISHED => Vanished { cause },
    }
}

impl fmt::Display for Happened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Happened::Held { ending: false, .. } => f.write_str("is held"),
            Happened::Held { ending: true, .. } => f.write_str("is held by a session that has ended"),
            Happened::Free { .. } => f.write_str("is free"),
            Happened::Granted { .. } => f.write_str("granted"),
            Happened::Released { how: TransitionKind::SessionEnded(cause), .. } => {
                write!(f, "released: the session {cause}")
            }
            Happened::Released { how: TransitionKind::Forced, .. } => {
                f.write_str("released by an operator, by force")
            }
            Happened::Released { .. } => f.write_str("released"),
            Happened::Retired { .. } => f.write_str("retired"),
            Happened::SessionLives { .. } => f.write_str("lives"),
            Happened::SessionOpened { .. } => f.write_str("opened"),
            Happened::SessionEnded { cause } => write!(f, "ended: {cause}"),
            Happened::Leads { ending: false, .. } => f.write_str("is led"),
            Happened::Leads { ending: true, .. } => f.write_str("is led by a session that has ended"),
            Happened::Elected { .. } => f.write_str("elected"),
            Happened::Proclaimed { .. } => f.write_str("proclaimed"),
            Happened::Stands { ending: false, .. } => f.write_str("stands"),
            Happened::Stands { ending: true, .. } => f.write_str("stands, put by a session that has ended"),
            Happened::Put { .. } => f.write_str("put"),
            Happened::Deleted => f.write_str("deleted"),
            Happened::Vanished { cause } => write!(f, "vanished: the session {cause}"),
        }
    }
}
