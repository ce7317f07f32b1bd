//! Identifiers. Each is its own type, so that a term is never passed for an index.

use core::fmt;
use core::str::FromStr;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        #[repr(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number! {
    /// The permanent number of a node. Node IDs start at 1 and are never reused within a cluster.
    NodeId(u32)
}
number! {
    /// The number of a shard, starting at 0. Each shard is a Raft group with its own log. Keys are assigned to shards
    /// by hash.
    ShardId(u32)
}
number! {
    /// A Raft term. Each term has at most one leader (Raft paper, section 5.1).
    Term(u64)
}
number! {
    /// The position of a command in its shard's log. Indexes start at 1 and have no gaps, and 0 means "before the log".
    LogIndex(u64)
}
number! {
    /// The number of a change in a shard. Revisions rise with each command and leap ahead with the date, so the
    /// difference of two revisions counts nothing. 0 means "before all changes".
    Revision(u64)
}
number! {
    /// The number of a claim within its session, from 1.
    Ticket(u64)
}
number! {
    /// The number of a grant. The epoch increases with every grant of a key, and stays below 2^63.
    Epoch(u64)
}
number! {
    /// A connection of one node, never reused while the process lives.
    ConnId(u64)
}
number! {
    /// The number a client gives a request on its connection; the answer carries it back.
    RequestId(u64)
}

impl LogIndex {
    /// The next index.
    pub fn next(self) -> LogIndex {
        LogIndex(self.0 + 1)
    }

    /// The previous index. Returns 0 for 0.
    pub fn prev(self) -> LogIndex {
        LogIndex(self.0.saturating_sub(1))
    }
}

impl Revision {
    /// The lowest revision above this one.
    pub fn next(self) -> Revision {
        Revision(self.0 + 1)
    }

    /// Adds the revision of another shard. The sum changes whenever either does, and wraps around to stay exact in a
    /// double.
    pub fn plus(self, other: Revision) -> Revision {
        Revision(self.0.wrapping_add(other.0) % (1 << 53))
    }

    /// The highest revision below this one. Returns 0 for 0.
    pub fn prev(self) -> Revision {
        Revision(self.0.saturating_sub(1))
    }
}

impl Term {
    /// The next term.
    pub fn next(self) -> Term {
        Term(self.0 + 1)
    }
}

impl Epoch {
    /// The highest possible epoch.
    pub const MAX: Epoch = Epoch((1 << 63) - 1);
}

macro_rules! wide {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        #[repr(transparent)]
        pub struct $name(pub u128);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }
    };
}

wide! {
    /// A hash of a cluster's name, initial members, shard count and limits. Separate runs of `palisade format` with the
    /// same settings produce the same value.
    ClusterId
}
wide! {
    /// A random number that is generated when a node's data directory is formatted. A node that is wiped and formatted
    /// again has a new incarnation, so the cluster does not recognize it.
    Incarnation
}
wide! {
    /// A random number drawn at each start of a node: two starts with one number are told apart by it.
    StartNonce
}
wide! {
    /// A random number the client draws before it opens a session: it makes a retried open return
    /// the same session, and proves ownership on reconnect. Treat it as a secret.
    SessionToken
}

/// The ID of a session: its shard, and the revision at which it was opened. IDs are never reused. An ID prints and
/// parses as `shard-revision`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct SessionId {
    /// The session's shard.
    pub shard: ShardId,
    /// The revision at which the session was opened.
    pub opened: Revision,
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.shard, self.opened)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is not `shard-revision`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a session ID must have the form SHARD-REVISION, such as 0-17")]
pub struct SessionIdError;

/// A number of digits alone. The standard parsers also take a sign.
pub(crate) fn digits<T: FromStr>(text: &str) -> Option<T> {
    text.bytes().all(|b| b.is_ascii_digit()).then(|| text.parse().ok())?
}

impl FromStr for SessionId {
    type Err = SessionIdError;

    fn from_str(text: &str) -> Result<Self, SessionIdError> {
        let (shard, opened) = text.split_once('-').ok_or(SessionIdError)?;
        Ok(SessionId {
            shard: ShardId(digits(shard).ok_or(SessionIdError)?),
            opened: Revision(digits(opened).ok_or(SessionIdError)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn a_session_id_is_digits_a_dash_and_digits() {
        let id = SessionId { shard: ShardId(3), opened: Revision(17) };
        assert_eq!(id.to_string().parse(), Ok(id));
        for bad in ["0-+1", "+0-1", "0--1", "-0-1", "0-", "-1", "0", "", "0- 1", "0-1 ", "0x1-1", "0-\u{661}"]
        {
            assert_eq!(bad.parse::<SessionId>(), Err(SessionIdError), "{bad:?}");
        }
        assert!("4294967296-1".parse::<SessionId>().is_err(), "no shard has this number");
    }
}
