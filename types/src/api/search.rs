//! A search for the keys that have a text in their name or in an owner tag.

use alloc::vec::Vec;

use crate::api::reply::{LockRow, ValueRow};
use crate::base::ids::SessionId;
use crate::base::name::{Key, Name};

/// The most rows of one step. So many fit a frame, however long their names are.
pub const SEARCH_ROWS_MAX: u32 = 250;

/// One step of a search. It examines a bounded number of keys, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    /// Search the lasting and ephemeral keys, and not the locks.
    pub values: bool,
    /// A part of a key or of an owner tag. Case is ignored. `None` matches all keys.
    pub text: Option<Name>,
    /// What the keys begin with; `None` for all.
    pub prefix: Option<Name>,
    /// The `next` of the step before.
    pub after: Option<Key>,
    /// The most rows wanted.
    pub rows: u32,
}

/// What one step has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Matches {
    /// In the order of their keys.
    pub rows: Vec<Match>,
    /// The last key that was examined, if more keys follow. A step without rows can have it too.
    pub next: Option<Key>,
    /// Locks that may match too: they have more holders and waiters than one step examines.
    pub crowded: Vec<Key>,
}

/// A key that matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Match {
    /// A lock. If its key does not match, the first holder or waiter that does is named.
    Lock(LockRow, Option<Claimant>),
    /// A lasting or ephemeral key. Its value is left empty.
    Value(ValueRow),
}

/// A holder or waiter whose owner tag matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimant {
    pub session: SessionId,
    pub owner: Name,
    pub is_waiting: bool,
}

impl Match {
    /// The key that matches.
    pub fn key(&self) -> &Key {
        match self {
            Match::Lock(lock, _) => &lock.key,
            Match::Value(value) => &value.key,
        }
    }
}
