//! Pools (`docs/use/locks.md`). A pool's record has the queue, and is held only by members (`members.rs`). A claim that
//! is granted moves to the record of its place, an ordinary key.
//! So everything that happens to a holder works on places as it does on locks.
//!
//! Each grant has an epoch above all of its pool and of its place. The latter survives in the record of the place, or in
//! the floor, whatever becomes of the pool.

use alloc::format;
use alloc::vec::Vec;

use palisade_types::access::{Need, Verb};
use palisade_types::limits::{POOLS_MAX, SHARED_GRANTS_PER_ENTRY};
use palisade_types::pool::{PLACE_MARK, place_key, place_of};
use palisade_types::{
    BadRequestKind, Caller, ClusterVersion, Epoch, Explain, Fence, HolderInfo, Key, LimitKind, Mode, Mutant,
    Name, PoolSize, Refusal, Revision, SessionId, Standing,
};

use crate::containers::slab::{NONE, Slot};
use crate::handlers::wish::{Wanted, Wish};
use crate::machine::{Effect, Machine};
use crate::records::claims::{Claim, State, flag};
use crate::records::idle::Rank;
use crate::records::locks::{Lock, Role};
use crate::records::packed::By;
use crate::records::past::{Tenure, When};
use crate::records::places::Size;
use crate::records::tally::Use;

/// Why a claim and a key do not fit, where a pool is concerned.
pub(crate) enum Misfit<'a> {
    IsPlace,
    IsPool,
    IsNoPool,
    TooLong,
    /// The pool has always had more places than the claim allows.
    TooLarge {
        key: &'a str,
        least: u16,
        asked: u16,
    },
    /// This key stands where the places of a new pool would.
    InTheWay(&'a str),
    /// A new pool would inherit the note of this place.
    Noted {
        pool: &'a str,
        place: &'a str,
    },
}

impl Misfit<'_> {
    pub(crate) fn refusal(self) -> Refusal {
        match self {
            Misfit::IsPlace => BadRequestKind::IsPlace
                .refusal("and cannot be requested directly".hint("request a free place from the pool")),
            Misfit::IsPool => BadRequestKind::IsPool
                .refusal("".hint("request a place from the pool, use another key, or retire the key")),
            Misfit::IsNoPool => {
                BadRequestKind::IsNotPool.refusal("".hint("use another key, or retire the key"))
            }
            Misfit::TooLong => Refusal::bad_request("the key of a pool can be at most 507 bytes"),
            Misfit::TooLarge { key, least, asked } => BadRequestKind::PoolTooLarge.refusal(
                format!("{key} has always had at least {least} places, and the request allows {asked}").hint(
                    format!(
                        "request {least} places, or shrink the pool to {asked} with `palisade pool resize`"
                    ),
                ),
            ),
            Misfit::InTheWay(key) => BadRequestKind::PlaceNameTaken.refusal(
                format!("{key} has the name of a place in this pool")
                    .hint(format!("choose another name for the pool, or retire {key}")),
            ),
            Misfit::Noted { pool, place } => {
                BadRequestKind::PlaceNameTaken
                    .refusal(format!("{place} has a note, which the new pool would inherit").hint(format!(
                    "choose another name for the pool, or retire {pool} to delete the notes of all its places"
                )))
            }
        }
    }
}

/// What a change from a size gets that the pool does not have.
pub(crate) fn other_size(has: PoolSize, expected: PoolSize) -> Refusal {
    let reason = format!("the pool has {} places, not {}", has.get(), expected.get())
        .hint("check its size with `palisade pool list`");
    Refusal::BadRequest { reason }
}

/// Stands for the holder in the answer to a claim, if all places of its pool are drained and none is held. Every client
/// expects a holder there, and shows its owner.
#[cold]
pub(crate) fn nobody(epoch: Epoch) -> HolderInfo {
    HolderInfo {
        session: SessionId::default(),
        owner: Name::new("nobody (all places are drained)").ok(),
        incarnation: None,
        epoch,
        mode: Mode::Exclusive,
        held_ms: 0,
        standing: Standing::Live,
    }
}

impl Machine {
    /// The record of the pool that a key is a place of, and the place.
    pub(crate) fn pool_of(&self, key: &str) -> Option<(Slot, u16)> {
        if self.pools.sizes.is_empty() {
            return None;
        }
        let (pool, place) = place_of(key)?;
        self.locks
            .find_slot(pool.as_bytes())
            .filter(|pool| self.locks.records[*pool].role == Role::Pool)
            .zip(Some(place))
    }

    /// Why a claim is refused for a reason that only pools have.
    #[cold]
    #[inline(never)]
    pub(crate) fn no_place(&self, wish: &Wish<'_>) -> Option<Refusal> {
        let key = wish.key.name(&self.locks);
        let misfit = match (&wish.key, wish.pool.is_some()) {
            _ if key.ends_with(|c: char| c.is_ascii_digit()) && self.pool_of(key).is_some() => {
                Misfit::IsPlace
            }
            (Wanted::Known(lock), wants) => match (self.locks.records[*lock].role == Role::Pool, wants) {
                (true, false) => Misfit::IsPool,
                (false, true) => Misfit::IsNoPool,
                (true, true) => {
                    let (least, asked) = (self.pools.sizes[key].least?.get(), wish.pool?.get());
                    (asked < least).then_some(Misfit::TooLarge { key, least, asked })?
                }
                (false, false) => return None,
            },
            (_, false) => return None,
            (Wanted::Packed(..), true) => Misfit::IsNoPool,
            _ if place_key(key, PoolSize::MAX.get() - 1).is_err() => Misfit::TooLong,
            _ if self.pools.sizes.len() >= POOLS_MAX => {
                return Some(LimitKind::Pools.exceeded(POOLS_MAX as u64));
            }
            _ if let Some(other) = self.in_the_way(key) => Misfit::InTheWay(other),
            _ => Misfit::Noted { pool: key, place: self.noted_place(key)? },
        };
        Some(misfit.refusal())
    }

    /// The first key below a new pool's that it cannot take over as a free place.
    fn in_the_way(&self, pool: &str) -> Option<&str> {
        let prefix = format!("{pool}{PLACE_MARK}");
        let is_free_place = |lock: &Lock| {
            lock.holder == NONE
                && !lock.has_reservation()
                && lock.role == Role::Lock
                && place_of(&lock.key).is_some_and(|(of, _)| of == pool)
        };
        let mut below = self.locks.walk(By::Key, &prefix, None);
        below.find(|found| !is_free_place(&self.locks.view(*found).lock)).map(|found| self.locks.key(found))
    }

    /// Makes a new record a pool.
    #[cold]
    pub(crate) fn found_pool(&mut self, pool: Slot, size: PoolSize) {
        let record = &mut self.locks.records[pool];
        record.role = Role::Pool;
        self.access.count(None, &record.key, Use::Kept, 1);
        self.pools.sizes.insert(record.key.clone(), Size { now: size, least: None });
    }

    /// Lets a pool's first claim decide its smallest size. An operator may have enlarged a pool of an earlier version.
    #[inline(never)]
    pub(crate) fn bound_pool(&mut self, pool: Slot, asked: PoolSize) {
        let key = &self.locks.records[pool].key;
        if let Size { now, least: None } = self.pools.sizes[key]
            && self.version >= ClusterVersion::POOL_BOUNDS
        {
            self.pools.sizes.insert(key.clone(), Size { now, least: Some(now.min(asked)) });
        }
    }

    #[cold]
    #[inline(never)]
    pub(crate) fn has_room(&self, pool: Slot) -> bool {
        self.pools.has_room(pool, self.pools.sizes[&self.locks.records[pool].key].now)
    }

    /// Gives the lowest free place to a claim that is in no queue. If the pool has members, its free places take turns.
    /// Otherwise, a place whose work always fails would be granted again and again, and higher places never.
    #[inline(never)]
    pub(crate) fn grant_place(&mut self, at: When, pool: Slot, claim: Slot) -> Fence {
        let Lock { ref key, class, epoch, holder, .. } = self.locks.records[pool];
        let number = match holder {
            NONE => self.pools.lowest_free(pool),
            _ => self.pools.free_in_turn(pool, self.pools.sizes[key].now, epoch.0),
        };
        self.pools.take(pool, number, claim);
        let key = place_key(key, number).expect("a pool's key leaves room");
        let place = match self.locks.find(key.as_bytes()) {
            Some(found) => self.locks.unpack(found),
            None => self.locks.create(key, class, Rank::Reused),
        };
        self.locks.wake(place);
        let record = &mut self.locks.records[place];
        (record.class, record.rank) = (class, Rank::Reused);
        record.epoch =
            if self.mutants.has(Mutant::ResizedPoolCountsAnew) { epoch } else { record.epoch.max(epoch) };
        let session = self.claims.records[claim].session;
        self.count_claim(session, pool, Use::Key, -1);
        self.count_claim(session, place, Use::Key, 1);
        self.claims.records[claim].lock = place;
        let fence = self.grant(at, place, claim);
        self.locks.records[pool].epoch = fence.epoch();
        self.change_resource(pool, claim);
        fence
    }

    /// The holder of a place has left it. The next in the pool's queue enters.
    #[cold]
    #[inline(never)]
    pub(crate) fn leave_place(
        &mut self,
        at: When,
        place: Slot,
        tenure: Option<Tenure>,
        effects: &mut Vec<Effect>,
    ) {
        let (pool, number) = self.pool_of(&self.locks.records[place].key).expect("a place has its pool");
        self.pools.free(pool, number, &mut self.garbage);
        if let Some(tenure) = tenure {
            self.locks.history_mut(pool).record(tenure);
        }
        self.admit(at, place, effects);
        self.admit_to_pool(at, pool, effects);
    }

    /// Lets waiters in while there is room. All but the first count towards what one entry may grant.
    #[inline(never)]
    pub(crate) fn admit_to_pool(&mut self, at: When, pool: Slot, effects: &mut Vec<Effect>) {
        let mut is_first = true;
        while let next = self.locks.records[pool].queue.head
            && next != NONE
            && self.has_room(pool)
        {
            if !is_first && self.shared_grants == SHARED_GRANTS_PER_ENTRY {
                return self.set_due(pool, true);
            }
            self.shared_grants += u32::from(!is_first);
            self.claims.dequeue(&mut self.locks.records[pool].queue, next);
            if self.dismiss_waiter(next, effects) {
                continue;
            }
            self.count_claim(self.claims.records[next].session, pool, Use::Waiter, -1);
            let fence = self.grant_place(at, pool, next);
            effects.push(self.announce_turn(at, next, fence));
            is_first = false;
        }
        self.set_due(pool, false);
    }

    /// Changes the size of a pool that has the size `from`. If it has the new one already, as at a repetition, nothing
    /// happens.
    pub(crate) fn resize(
        &mut self,
        at: When,
        caller: &Caller,
        key: &Key,
        [from, to]: [PoolSize; 2],
        effects: &mut Vec<Effect>,
    ) -> Result<Revision, Refusal> {
        self.must(caller, Need::Key(Verb::Operate, key))?;
        let found = self.pools.sizes.get(key).copied().zip(self.locks.find_slot(key.as_bytes()));
        let (Size { now: has, least }, pool) = found.ok_or_else(|| Misfit::IsNoPool.refusal())?;
        if has == to {
            return Ok(at.revision);
        }
        if has != from {
            return Err(other_size(has, from));
        }
        self.pools.sizes.insert(key.clone(), Size { now: to, least: least.map(|least| least.min(to)) });
        let row = self.audit("pool-resized", caller);
        (row.key, row.detail) = (Some(key.clone()), format!("from {} to {}", from.get(), to.get()));
        if self.mutants.has(Mutant::ResizedPoolCountsAnew) {
            self.locks.records[pool].epoch = Epoch(1);
        }
        if self.mutants.has(Mutant::ShrunkPoolFreesPlaces) {
            for place in to.get()..from.get() {
                let is_live = |claim: &Slot| self.claims.records[*claim].state == State::Held;
                self.pools
                    .holder(pool, place)
                    .filter(is_live)
                    .into_iter()
                    .for_each(|it| self.release_held(at, it, effects));
            }
        }
        if to.get() < from.get() {
            self.withdraw_places(at, self.pools.holders(pool).collect(), effects);
        }
        self.admit_to_pool(at, pool, effects);
        Ok(at.revision)
    }

    /// Whether a claim is marked as one for a place exactly if it waits in a pool or holds a place, and whether
    /// any other claim to a pool is a member.
    pub(crate) fn place_fits(&self, slot: Slot, claim: &Claim) -> bool {
        let lock = &self.locks.records[claim.lock];
        let is_marked = claim.flags & flag::PLACE != 0;
        match self.pool_of(&lock.key) {
            Some((pool, place)) => {
                is_marked && !claim.is_shared() && self.pools.holder(pool, place) == Some(slot)
            }
            None if lock.role == Role::Pool => {
                let is_member = claim.is_shared() && self.candidates.ceiling(slot).is_some();
                if claim.state == State::Queued {
                    is_marked && !claim.is_shared()
                } else {
                    is_member && !is_marked
                }
            }
            None => !is_marked,
        }
    }

    /// Whether a pool keeps nobody waiting who could enter, and a place is neither a job nor a pool.
    pub(crate) fn pool_fits(&self, slot: Slot, lock: &Lock) -> bool {
        let is_open = || lock.queue.len > 0 && self.has_room(slot);
        let is_sound = || !is_open() || (lock.is_due() && self.pools.held(slot) > 0);
        lock.role == Role::Lock
            || (self.pool_of(&lock.key).is_none() && (lock.role == Role::Job || is_sound()))
    }
}
