//! Who waits for a lock and who holds it: the rows from which a client finds deadlocks.

use alloc::vec::Vec;

use crate::api::reply::{Mode, Standing};
use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::hash::hash128;
use crate::base::ids::{Epoch, SessionId, SessionToken};
use crate::base::name::{Key, Name};
use crate::locks::fence::Fence;

/// The most grants that a waiting caller can say it holds.
pub const HOLDING_MAX: usize = 8;
/// The most rows of one page. A page of the longest rows fits a frame.
pub const WAIT_ROWS_MAX: usize = 500;

/// Identifies a grant in any shard, in a fixed size and without showing its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GrantId(pub u64);

impl GrantId {
    /// Clients and snapshots hold these numbers, so the function must never change.
    pub fn new(key: &str, epoch: Epoch) -> GrantId {
        GrantId(hash128(&[&epoch.0.to_le_bytes(), key.as_bytes()].concat()) as u64)
    }
}

impl From<&Fence> for GrantId {
    fn from(fence: &Fence) -> GrantId {
        GrantId::new(fence.key(), fence.epoch())
    }
}

/// The grants that the caller of a waiting claim holds. They stay held until that wait ends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldGrants(Vec<GrantId>);

impl HeldGrants {
    /// The first [`HOLDING_MAX`] of these grants.
    pub fn new(grants: impl IntoIterator<Item = GrantId>) -> HeldGrants {
        HeldGrants(grants.into_iter().take(HOLDING_MAX).collect())
    }

    /// The grants, in the caller's order.
    pub fn ids(&self) -> &[GrantId] {
        &self.0
    }

    /// Appends the list.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u8(self.0.len() as u8);
        self.0.iter().for_each(|grant| w.u64(grant.0));
    }

    /// Reads a list.
    ///
    /// # Errors
    /// When the bytes do not begin with a list, or the list is too long.
    pub fn decode(r: &mut Reader<'_>) -> Result<HeldGrants, DecodeError> {
        let count = usize::from(r.u8()?);
        if count > HOLDING_MAX {
            return Err(DecodeError::TooLong { what: "the list of held grants", max: HOLDING_MAX });
        }
        (0..count).map(|_| r.u64().map(GrantId)).collect::<Result<_, _>>().map(HeldGrants)
    }
}

/// The same number for the parts of one session in all shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionGroup(pub u64);

impl SessionGroup {
    /// The parts share their token, which is a secret. The group has 48 bits, so it leaves 80 bits of the token unknown.
    pub fn of(token: SessionToken) -> SessionGroup {
        SessionGroup(hash128(&token.0.to_le_bytes()) as u64 >> 16)
    }
}

/// A claim that waits, or that holds a key for which others wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitRow {
    /// The lock or the pool.
    pub key: Key,
    pub session: SessionId,
    pub group: SessionGroup,
    pub owner: Option<Name>,
    /// The time since the claim was granted, or began to wait.
    pub for_ms: u64,
    pub state: ClaimState,
}

/// What a claim does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimState {
    /// It waits. `holding` is absent if its client has not explained the wait.
    Waits { holding: Option<HeldGrants> },
    /// It holds the key.
    Holds(Held),
}

/// The grant of a [`WaitRow`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    pub epoch: Epoch,
    pub mode: Mode,
    pub standing: Standing,
    /// In a pool: the place, and how many places are held.
    pub place: Option<(u16, u16)>,
}
