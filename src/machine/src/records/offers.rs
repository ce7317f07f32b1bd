//! The claims that have an offer of a lock or a leadership. Snapshots leave this index out, because the claims imply it.

use alloc::collections::BTreeSet;

use palisade_types::{Epoch, Revision};

use crate::containers::garbage::Garbage;
use crate::containers::slab::Slot;

/// Where one offer is listed.
pub(crate) struct Offer {
    pub(crate) claim: Slot,
    pub(crate) session: Revision,
    pub(crate) epoch: Epoch,
    pub(crate) lock: Slot,
    /// The offer of a place is also listed under its pool.
    pub(crate) pool: Option<Slot>,
}

impl Offer {
    fn lock_entries(&self) -> impl Iterator<Item = (Slot, Epoch, Slot)> {
        self.pool.into_iter().chain([self.lock]).map(|lock| (lock, self.epoch, self.claim))
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Offers {
    by_session: BTreeSet<(Revision, Slot)>,
    by_lock: BTreeSet<(Slot, Epoch, Slot)>,
}

impl Offers {
    pub(crate) fn insert(&mut self, offer: &Offer) {
        self.by_session.insert((offer.session, offer.claim));
        self.by_lock.extend(offer.lock_entries());
    }

    pub(crate) fn remove(&mut self, offer: &Offer) {
        self.by_session.remove(&(offer.session, offer.claim));
        for entry in offer.lock_entries() {
            self.by_lock.remove(&entry);
        }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = Slot> {
        self.by_session.iter().map(|(_, claim)| *claim)
    }

    pub(crate) fn of_session(&self, session: Revision) -> impl Iterator<Item = Slot> {
        self.by_session.range((session, 0)..=(session, Slot::MAX)).map(|(_, claim)| *claim)
    }

    /// The offers of a key or a pool, oldest first.
    pub(crate) fn of_lock(&self, lock: Slot) -> impl Iterator<Item = Slot> {
        self.by_lock.range((lock, Epoch(0), 0)..=(lock, Epoch::MAX, Slot::MAX)).map(|(.., claim)| *claim)
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.by_session);
        garbage.add(self.by_lock);
    }
}
