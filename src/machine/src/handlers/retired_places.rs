//! A pool is retired with its places, so that a later pool or lock of the same name inherits no note.
//!
//! All places go in one entry. In steps, a claim could arrive in between and find only a part of the notes. The work
//! is bounded by [`PoolSize::MAX`], as that of a resize is.

use alloc::format;
use alloc::vec::Vec;

use palisade_types::pool::{PLACE_MARK, place_key, place_of};
use palisade_types::{ClusterVersion, Key, PoolSize, Refusal};

use crate::containers::prefix::with_prefix;
use crate::containers::slab::NONE;
use crate::machine::Machine;
use crate::records::locks::{Lock, Role};
use crate::records::packed::By;

impl Machine {
    /// The first key with a note that a pool of this name would take as a place.
    pub(crate) fn noted_place(&self, pool: &str) -> Option<&Key> {
        if self.version < ClusterVersion::RETIRED_PLACES {
            return None;
        }
        let prefix = format!("{pool}{PLACE_MARK}");
        let place = with_prefix(&self.notes.by_key, &prefix, None).find_map(|(key, _)| {
            let slot = self.locks.find_slot(key.as_bytes())?;
            let is_place = place_of(key).is_some_and(|(of, _)| of == pool);
            (is_place && self.locks.records[slot].role == Role::Lock).then_some(slot)
        });
        place.map(|slot| &self.locks.records[slot].key)
    }

    /// The places that go with a pool, whatever its size is now. Fails if one is held or reserved, which an ordinary
    /// lock of that name can be once the pool is gone.
    pub(crate) fn places_to_retire(&self, pool: &str) -> Result<Vec<Key>, Refusal> {
        if self.version < ClusterVersion::RETIRED_PLACES {
            return Ok(Vec::new());
        }
        // Any number of other keys can have the prefix, so the walk only tells when the search by name can stop.
        let (prefix, most) = (format!("{pool}{PLACE_MARK}"), PoolSize::MAX.get());
        let count = self.locks.walk(By::Key, &prefix, None).take(most.into()).count();
        let records = (0..most).filter_map(|place| self.locks.view_of(&place_key(pool, place).ok()?));
        let places = records.take(count).map(|view| view.lock).filter(|lock| lock.role == Role::Lock);
        let is_free = |lock: &Lock| lock.holder == NONE && !lock.has_reservation();
        places.map(|lock| if is_free(&lock) { Ok(lock.key.clone()) } else { Err(Refusal::InUse) }).collect()
    }

    /// Whether a key without a record has left claims to resources, or notes on its places.
    pub(crate) fn has_leftovers(&self, key: &Key) -> bool {
        self.resources.is_claimant(key) || self.noted_place(key).is_some()
    }

    /// The places that go with a key without a record. Without a note, they may as well be ordinary locks, and stay.
    pub(crate) fn leftover_places(&self, key: &Key) -> Result<Vec<Key>, Refusal> {
        self.noted_place(key).map_or(Ok(Vec::new()), |_| self.places_to_retire(key))
    }

    /// Removes what a key without a record has left.
    pub(crate) fn retire_leftovers(&mut self, key: &Key) -> Result<(), Refusal> {
        self.leftover_places(key)?.iter().for_each(|place| self.retire_record(place));
        self.withdraw_claims(key);
        Ok(())
    }
}
