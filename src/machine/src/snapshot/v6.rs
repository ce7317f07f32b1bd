//! What format 6 changes in format 5: the record of a key has three more fields.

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
    /// The resource has the name of the key, and `base` omits it.
    pub(crate) resource_is_key: bool,
}

impl Lock {
    pub(super) fn without_repeated_name(mut self) -> Lock {
        self.resource_is_key = self.base.resource.take_if(|resource| *resource == self.base.key).is_some();
        self
    }
}

pub(super) fn lock(archived: &ArchivedLock) -> Option<(Slot, locks::Lock)> {
    let (slot, mut lock) = restore::lock(&archived.base)?;
    lock.rank = *Rank::ALL.get(usize::from(archived.rank))?;
    if archived.resource_is_key && lock.resource.replace(lock.key.clone()).is_some() {
        return None;
    }
    lock.set(mark::REGISTERED, archived.is_registered);
    (!archived.is_registered || lock.resource.is_some()).then_some((slot, lock))
}
