//! What a leader needs to know to pin the resource claims of held locks, and to unpin them later.

use alloc::vec::Vec;

use palisade_types::{Key, Name, Revision};

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::claims::State;
use crate::records::registry::is_pinned;

/// Skipping this many unused slots costs about as much as examining one claim.
const EMPTY_SLOTS_PER_CLAIM: usize = 16;

/// A claim is pinned once newer claims fill the registry's capacity divided by this. Pins leave a quarter of the
/// capacity to the other claims, so an eighth is well before the claim would be forgotten.
const AGE_SHARE: u64 = 8;

impl Machine {
    /// Examines about `most` claims from the cursor on, and advances the cursor, which wraps around. Returns the resource
    /// and the key of each lock that has been held since `revision`, unless the key's own record keeps the pair.
    pub fn held_resources(&self, cursor: &mut u32, most: usize, revision: Revision) -> Vec<(Name, Key)> {
        let (mut pairs, mut work) = (Vec::new(), 0);
        while *cursor < self.claims.records.end() && work < most * EMPTY_SLOTS_PER_CLAIM {
            let claim = self.claims.records.get(*cursor);
            *cursor += 1;
            work += if claim.is_some() { EMPTY_SLOTS_PER_CLAIM } else { 1 };
            if let Some(claim) = claim.filter(|it| it.state != State::Queued && it.since.revision <= revision)
                && let Some(resource) = &claim.resource
                && let lock = &self.locks.records[claim.lock]
                && !(lock.is_registered() && lock.resource == claim.resource)
            {
                let lock = self.pool_of(&lock.key).map_or(lock, |(pool, _)| &self.locks.records[pool]);
                pairs.push((resource.clone(), lock.key.clone()));
            }
        }
        if *cursor >= self.claims.records.end() {
            *cursor = 0;
        }
        pairs.dedup();
        pairs
    }

    /// Up to `most` pinned pairs of resource and key from the cursor on. Advances the cursor, which wraps around.
    pub fn pinned_resources(&self, cursor: &mut u64, most: usize) -> Vec<(Name, Key)> {
        let mut pins = self.resources.pins_from(*cursor);
        let pairs = pins.by_ref().take(most).map(|(_, pair)| pair.clone()).collect();
        *cursor = pins.next().map_or(0, |(number, _)| *number);
        pairs
    }

    /// Whether a key or a pool is held for a resource. Also true if it has more than `most` holders to examine.
    pub fn may_hold_for(&self, resource: &Name, key: &Key, most: usize) -> bool {
        let fits = |(examined, claim): (usize, Slot)| {
            examined == most || self.claims.records[claim].resource.as_ref() == Some(resource)
        };
        self.locks
            .find_slot(key.as_bytes())
            .is_some_and(|lock| self.holders_of(lock).chain(self.pools.holders(lock)).enumerate().any(fits))
    }

    /// Whether the claim of a held lock is missing or could soon be forgotten, and can be pinned.
    pub fn needs_pin(&self, resource: &str, key: &str) -> bool {
        let is_safe = |number| {
            is_pinned(number)
                || self.resources.last() - number < self.registry_room(resource, key) / AGE_SHARE
        };
        !self.resources.find(resource, key).is_some_and(is_safe) && self.can_pin(resource, key)
    }

    /// Whether the claim of a key to a resource is pinned.
    pub fn has_pin(&self, resource: &str, key: &str) -> bool {
        self.resources.has_pin(resource, key)
    }
}
