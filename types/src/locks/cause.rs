//! Why sessions end and grants do, and the bytes that say so: in answers as in events.

use core::fmt;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::Revision;
use crate::base::layout::Field;
use crate::base::time::Span;
use crate::layout;

/// The reason why a session ended. Log it to explain a lost lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// The session's owner closed it.
    Closed,
    /// The session expired because the leader received no renewal in time.
    Expired {
        /// How long the leader heard nothing from the session, in milliseconds.
        silent_ms: u64,
    },
    /// An operator reported the session's owner dead.
    ReportedDead {
        /// The revision of the operator action. The record at that revision names the operator and the reason.
        action: Revision,
    },
    /// An operator evicted the session.
    Evicted {
        /// The revision of the operator action. The record at that revision names the operator and the reason.
        action: Revision,
    },
    /// The cluster does not know the session ID. The session never existed, or ended too long ago.
    Forgotten,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Closed => f.write_str("closed"),
            Cause::Expired { silent_ms } => write!(f, "expired after {} of silence", Span(*silent_ms)),
            Cause::ReportedDead { action } => write!(f, "reported dead by an operator (action {action})"),
            Cause::Evicted { action } => write!(f, "evicted by an operator (action {action})"),
            Cause::Forgotten => f.write_str("not or no longer remembered"),
        }
    }
}

/// The kind of an entry in a key's recent history. A description of the key includes that history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransitionKind {
    /// The key was granted.
    Granted,
    /// The holder released the key.
    Released,
    /// The holder's session ended, with this cause.
    SessionEnded(Cause),
    /// An operator force-released the key. The operator action has the same revision as this transition.
    Forced,
    /// The holder downgraded its exclusive lock to a shared lock. The shared lock is the next grant.
    Downgraded,
}

impl TransitionKind {
    /// Appends the kind, and the cause if it has one.
    pub fn encode(self, w: &mut Writer<'_>) {
        self.put(w);
    }

    /// Reads a kind.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    pub fn decode(r: &mut Reader<'_>) -> Result<TransitionKind, DecodeError> {
        Field::take(r, "transition")
    }
}

layout! {
    enum Cause: u8, "cause" {
        1 => Closed,
        2 => Expired { silent_ms },
        3 => Forgotten,
        4 => ReportedDead { action },
        5 => Evicted { action },
    }
    enum TransitionKind: u8, "transition" {
        1 => Granted,
        2 => Released,
        3 => SessionEnded(cause),
        4 => Forced,
        5 => Downgraded,
    }
}
