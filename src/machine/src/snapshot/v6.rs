//! What format 6 changes in format 5: the record of a key has two more fields.

use rkyv::{Archive, Serialize};

use super::{restore, v1};
use crate::idle::Rank;
use crate::locks::{self, mark};
use crate::slab::Slot;

#[derive(Archive, Serialize)]
pub(crate) struct Lock {
    pub(crate) base: v1::Lock,
    /// 0: brief, 1: notable, 2: reused.
    pub(crate) rank: u8,
    /// Whether the record is the claim of its key to its resource.
    pub(crate) is_registered: bool,
}

pub(super) fn lock(archived: &ArchivedLock) -> Option<(Slot, locks::Lock)> {
    let (slot, mut lock) = restore::lock(&archived.base)?;
    lock.rank = *Rank::ALL.get(usize::from(archived.rank))?;
    lock.set(mark::REGISTERED, archived.is_registered);
    (!archived.is_registered || lock.resource.is_some()).then_some((slot, lock))
}
