//! Finds and lists the records of keys, whether they have a slot or are [packed](super::packed).
//!
//! Code that cares only about holders, waiters, notes, jobs or pools can use [`Locks::find_slot`] and
//! [`Locks::walk_slots`], because a packed record has none of those.

use alloc::borrow::Cow;

use palisade_types::{Epoch, Key, Name};

use crate::containers::runs::merged_pair;
use crate::containers::slab::{NONE, Slot};
use crate::records::locks::{Lock, Locks};
use crate::records::packed::{By, Position};
use crate::records::past::History;

/// Where the record of a key is, until the next change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Found {
    Slot(Slot),
    Packed(Position),
}

/// The record of a key, for reading.
pub(crate) struct View<'a> {
    /// [`NONE`] for a packed record. That slot has no holders.
    pub(crate) slot: Slot,
    pub(crate) lock: Cow<'a, Lock>,
    pub(crate) history: Cow<'a, History>,
}

impl Locks {
    #[inline]
    pub(crate) fn find(&self, key: &[u8]) -> Option<Found> {
        self.find_slot(key).map(Found::Slot).or_else(|| self.packed.find(By::Key, key).map(Found::Packed))
    }

    /// The record that is the claim to a resource.
    #[inline]
    pub(crate) fn registered_for(&self, resource: &str) -> Option<Found> {
        let slot = self.by_resource.find(resource.as_bytes(), |slot| self.records[slot].resource_bytes());
        slot.map(Found::Slot)
            .or_else(|| self.packed.find(By::Resource, resource.as_bytes()).map(Found::Packed))
    }

    pub(crate) fn view(&self, found: Found) -> View<'_> {
        match found {
            Found::Slot(slot) => View {
                slot,
                lock: Cow::Borrowed(&self.records[slot]),
                history: Cow::Borrowed(self.history(slot)),
            },
            Found::Packed(at) => {
                let (lock, history) = self.packed.get(at);
                View { slot: NONE, lock: Cow::Owned(lock), history: Cow::Owned(history) }
            }
        }
    }

    pub(crate) fn view_of(&self, key: &str) -> Option<View<'_>> {
        self.find(key.as_bytes()).map(|found| self.view(found))
    }

    /// The epoch of a key's last grant, or the floor if the key has no record.
    pub(crate) fn last_epoch(&self, key: &str) -> Epoch {
        self.view_of(key).map_or(self.epoch_floor, |view| view.lock.epoch)
    }

    pub(crate) fn key(&self, found: Found) -> &str {
        match found {
            Found::Slot(slot) => &self.records[slot].key,
            Found::Packed(at) => str::from_utf8(self.packed.name(at, By::Key)).expect("it was a name"),
        }
    }

    /// The resource and the key of a registered record.
    pub(crate) fn registration(&self, found: Found) -> (Name, Key) {
        let lock = self.view(found).lock;
        (lock.resource.clone().expect("a registered record has a resource"), lock.key.clone())
    }

    /// The records whose names have this prefix and are above `after`, in the order of those names.
    pub(crate) fn walk<'a>(
        &'a self,
        by: By,
        prefix: &'a str,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = Found> + 'a {
        let catalog = match by {
            By::Key => &self.by_key,
            By::Resource => &self.by_resource,
        };
        let name = move |slot| self.records[slot].name(by);
        let slots = catalog.walk(prefix, after, name).map(move |slot| (name(slot), Found::Slot(slot)));
        let packed = self.packed.walk(by, prefix.as_bytes(), after.unwrap_or_default().as_bytes());
        merged_pair(slots, packed.map(|(name, at)| (name, Found::Packed(at)))).map(|(_, found)| found)
    }

    /// All idle records, rank by rank, each rank in the order in which it is forgotten.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn idle(&self) -> impl Iterator<Item = Cow<'_, Lock>> {
        let [brief, notable, reused] = super::idle::Rank::ALL.map(|rank| self.idle_of(rank).map(Found::Slot));
        let all = brief.chain(self.packed.iter().map(Found::Packed)).chain(notable).chain(reused);
        all.map(|found| self.view(found).lock)
    }
}
