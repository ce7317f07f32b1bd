//! The records of pools: their sizes, and who holds which place.

use alloc::collections::{BTreeMap, BTreeSet};

use palisade_types::{Key, PoolSize};

use crate::garbage::Garbage;
use crate::slab::Slot;
use crate::snapshot::frozen::FreezableMap;

/// The places of one pool up to the highest that was taken: each is held or a gap.
#[derive(Default)]
struct Taken {
    /// With the claims that hold them. Never empty.
    held: BTreeMap<u16, Slot>,
    gaps: BTreeSet<u16>,
}

impl Taken {
    fn end(&self) -> u16 {
        (self.held.len() + self.gaps.len()) as u16
    }
}

/// All pools.
#[derive(Default)]
pub(crate) struct Pools {
    pub(crate) sizes: FreezableMap<Key, PoolSize>,
    /// By the records of the pools. It follows from the claims, so it is not archived.
    taken: BTreeMap<Slot, Taken>,
}

impl Pools {
    pub(crate) fn held(&self, pool: Slot) -> u16 {
        self.taken.get(&pool).map_or(0, |taken| taken.held.len() as u16)
    }

    /// The claims that hold places, by place.
    pub(crate) fn holders(&self, pool: Slot) -> impl Iterator<Item = Slot> {
        self.taken.get(&pool).into_iter().flat_map(|taken| taken.held.values().copied())
    }

    pub(crate) fn holder(&self, pool: Slot, place: u16) -> Option<Slot> {
        self.taken.get(&pool)?.held.get(&place).copied()
    }

    pub(crate) fn lowest_free(&self, pool: Slot) -> u16 {
        self.taken.get(&pool).map_or(0, |taken| taken.gaps.first().copied().unwrap_or(taken.end()))
    }

    pub(crate) fn take(&mut self, pool: Slot, place: u16, claim: Slot) {
        let taken = self.taken.entry(pool).or_default();
        taken.gaps.extend(taken.end()..place);
        taken.gaps.remove(&place);
        taken.held.insert(place, claim);
    }

    pub(crate) fn free(&mut self, pool: Slot, place: u16, garbage: &mut Garbage) {
        let taken = self.taken.get_mut(&pool).expect("the place is held");
        taken.held.remove(&place);
        taken.gaps.insert(place);
        if taken.held.is_empty()
            && let Some(taken) = self.taken.remove(&pool)
            && taken.gaps.len() > 1_000
        {
            garbage.add(taken.gaps);
        }
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.sizes.discard(garbage);
        garbage.add(self.taken);
    }
}
