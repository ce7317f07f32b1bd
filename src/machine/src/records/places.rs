//! The records of pools: their sizes, who holds which place, and which places are drained.

use alloc::collections::{BTreeMap, BTreeSet};

use palisade_types::{Key, PoolSize};

use crate::containers::frozen::FreezableMap;
use crate::containers::garbage::Garbage;
use crate::containers::slab::Slot;

/// The places of one pool up to the highest that was taken: each is held, drained, both, or a gap. It exists while a
/// place is held or drained.
#[derive(Default)]
struct Taken {
    /// With the claims that hold them.
    held: BTreeMap<u16, Slot>,
    drained: BTreeSet<u16>,
    gaps: BTreeSet<u16>,
    /// The first place above all of these.
    end: u16,
}

impl Taken {
    fn lowest_free(&self) -> u16 {
        self.gaps.first().copied().unwrap_or(self.end)
    }
}

/// How many places a pool has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) now: PoolSize,
    /// The fewest places that it has had. Whatever it has beyond these, an operator has added. `None` until a pool from
    /// before [`palisade_types::ClusterVersion::POOL_BOUNDS`] gets its next claim.
    pub(crate) least: Option<PoolSize>,
}

/// All pools.
#[derive(Default)]
pub(crate) struct Pools {
    pub(crate) sizes: FreezableMap<Key, Size>,
    /// By the records of the pools. It follows from the claims and the drained places, so it is not archived.
    taken: BTreeMap<Slot, Taken>,
    /// The pools that have members. It is not archived either.
    pub(crate) shared: BTreeSet<Slot>,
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

    /// The drained places of all pools.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn drained(&self) -> usize {
        self.taken.values().map(|taken| taken.drained.len()).sum()
    }

    /// The lowest place that is neither held nor drained.
    pub(crate) fn lowest_free(&self, pool: Slot) -> u16 {
        self.taken.get(&pool).map_or(0, Taken::lowest_free)
    }

    /// One of the free places below the size, of which there must be one. Successive turns go through all of them.
    pub(crate) fn free_in_turn(&self, pool: Slot, size: PoolSize, turn: u64) -> u16 {
        let taken = self.taken.get(&pool);
        let gaps = taken.into_iter().flat_map(|taken| taken.gaps.range(..size.get()).copied());
        let mut free = gaps.chain(taken.map_or(0, |taken| taken.end)..size.get());
        let count = free.clone().count() as u64;
        free.nth((turn % count) as usize).expect("the pool has room")
    }

    /// Holders of places that the pool has lost count too, so that no grant makes more holders than it has places.
    pub(crate) fn has_room(&self, pool: Slot, size: PoolSize) -> bool {
        let fits = |taken: &Taken| (taken.held.len() as u16).max(taken.lowest_free()) < size.get();
        self.taken.get(&pool).is_none_or(fits)
    }

    /// The number of places below the size that are not drained.
    pub(crate) fn in_service(&self, pool: Slot, size: PoolSize) -> u16 {
        size.get() - self.taken.get(&pool).map_or(0, |taken| taken.drained.range(..size.get()).count() as u16)
    }

    pub(crate) fn is_in_service(&self, pool: Slot, size: PoolSize, place: u16) -> bool {
        place < size.get() && self.taken.get(&pool).is_none_or(|taken| !taken.drained.contains(&place))
    }

    /// How many places could be granted now.
    pub(crate) fn vacant(&self, pool: Slot, size: PoolSize) -> u16 {
        let Some(Taken { held, drained, .. }) = self.taken.get(&pool) else { return size.get() };
        let held_out_of_service = held.range(size.get()..).count()
            + drained.range(..size.get()).filter(|place| held.contains_key(place)).count();
        let unheld = self.in_service(pool, size) - (held.len() - held_out_of_service) as u16;
        unheld.min(size.get().saturating_sub(held.len() as u16))
    }

    pub(crate) fn take(&mut self, pool: Slot, place: u16, claim: Slot) {
        self.close(pool, place).held.insert(place, claim);
    }

    pub(crate) fn drain(&mut self, pool: Slot, place: u16) {
        self.close(pool, place).drained.insert(place);
    }

    fn close(&mut self, pool: Slot, place: u16) -> &mut Taken {
        let taken = self.taken.entry(pool).or_default();
        taken.gaps.extend(taken.end..place);
        taken.gaps.remove(&place);
        taken.end = taken.end.max(place + 1);
        taken
    }

    pub(crate) fn free(&mut self, pool: Slot, place: u16, garbage: &mut Garbage) {
        self.reopen(pool, place, garbage, |taken| taken.held.remove(&place).is_some());
    }

    pub(crate) fn undrain(&mut self, pool: Slot, place: u16, garbage: &mut Garbage) {
        self.reopen(pool, place, garbage, |taken| taken.drained.remove(&place));
    }

    /// Removes one of the two reasons for which a place may not be free.
    fn reopen(&mut self, pool: Slot, place: u16, garbage: &mut Garbage, remove: impl Fn(&mut Taken) -> bool) {
        let taken = self.taken.get_mut(&pool).expect("the place is held or drained");
        if remove(taken) && !taken.held.contains_key(&place) && !taken.drained.contains(&place) {
            taken.gaps.insert(place);
        }
        if taken.held.is_empty()
            && taken.drained.is_empty()
            && let Some(taken) = self.taken.remove(&pool)
            && taken.gaps.len() > 1_000
        {
            garbage.add(taken.gaps);
        }
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.sizes.discard(garbage);
        garbage.add(self.taken);
        garbage.add(self.shared);
    }
}
