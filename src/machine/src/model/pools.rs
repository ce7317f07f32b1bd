//! Pools, as plainly as the rest of the model: every question looks at all keys.

use alloc::format;

use palisade_types::access::Verb;
use palisade_types::{PoolRow, PoolSize};

use super::*;
use crate::handlers::members::Outsider;
use crate::handlers::pools::{Misfit, other_size};
use crate::records::past::When;

fn is_place(key: &str, pool: &str) -> Option<u16> {
    let number = key.strip_prefix(pool)?.strip_prefix('#')?;
    number.parse().ok().filter(|place: &u16| *place < 10_000 && place.to_string() == number)
}

impl Model {
    /// The pool that a key is a place of.
    pub(super) fn pool_of(&self, key: &str) -> Option<Key> {
        let mut pools = self.locks.iter().filter(|(_, lock)| lock.size.is_some());
        pools.find(|(pool, _)| is_place(key, pool).is_some()).map(|(pool, _)| pool.clone())
    }

    /// The holders of a key, or those of a pool by their places, each with the key that it holds.
    pub(super) fn holders(&self, key: &Key) -> Vec<(&Key, &Claim)> {
        let Some((key, lock)) = self.locks.get_key_value(key) else { return Vec::new() };
        if lock.size.is_none() {
            return lock.holders.iter().map(|claim| (key, claim)).collect();
        }
        let places = self.locks.iter().filter(|(place, _)| is_place(place, key).is_some());
        let mut all: Vec<_> =
            places.flat_map(|(key, lock)| lock.holders.iter().map(move |claim| (key, claim))).collect();
        all.sort_by_key(|(place, _)| is_place(place, key));
        all
    }

    pub(super) fn has_room(&self, pool: &Key) -> bool {
        let fits = |size| self.holders(pool).len() < usize::from(size) && self.lowest_free(pool).0 < size;
        self.locks[pool].size.is_some_and(fits)
    }

    fn lowest_free(&self, pool: &Key) -> (u16, Key) {
        self.free_places(pool).next().expect("no end")
    }

    fn free_places(&self, pool: &Key) -> impl Iterator<Item = (u16, Key)> {
        let in_service = (0..).filter(|place| !self.locks[pool].out.contains_key(&Some(*place)));
        let places =
            in_service.map(move |place| (place, Key::new(&format!("{pool}#{place}")).expect("a name")));
        places.filter(|(_, key)| self.locks.get(key).is_none_or(|lock| lock.holders.is_empty()))
    }

    pub(super) fn no_place(&self, key: &Key, claim: &Claim) -> Option<Refusal> {
        let is_in_the_way = |(other, lock): &(&Key, &Lock)| {
            let is_plain = lock.holders.is_empty()
                && lock.runs.is_empty()
                && lock.size.is_none()
                && lock.reservation.is_none();
            other.starts_with(&format!("{key}#")) && !(is_plain && is_place(other, key).is_some())
        };
        let misfit = match (self.locks.get(key).map(|lock| lock.size), claim.pool) {
            _ if self.pool_of(key).is_some() => Misfit::IsPlace,
            (Some(Some(_)), None) => Misfit::IsPool,
            (Some(None), Some(_)) => Misfit::IsNoPool,
            (Some(_), Some(asked))
                if let Some(&least) = self.locks[key].sizes.iter().min()
                    && asked < least =>
            {
                Misfit::TooLarge { key, least, asked }
            }
            (Some(_), _) | (None, None) => return None,
            _ if key.len() > 507 => Misfit::TooLong,
            _ if self.pools().len() == 100_000 => {
                return Some(Refusal::QuotaExceeded {
                    what: "the number of pools".to_string(),
                    limit: 100_000,
                });
            }
            _ if let Some((other, _)) = self.locks.iter().find(is_in_the_way) => Misfit::InTheWay(other),
            _ => Misfit::Noted { pool: key, place: self.noted_place(key)? },
        };
        Some(misfit.refusal())
    }

    pub(super) fn no_member(&self, key: &Key, claim: &Claim) -> Option<Refusal> {
        let (lock, asked) = (self.locks.get(key)?, claim.pool.filter(|_| claim.mode == Mode::Shared)?);
        let outsider = match lock.size? {
            has if asked > has => Outsider::TooLarge { has, asked },
            _ if lock.holders.iter().any(|member| member.session == claim.session) => Outsider::Twice,
            _ if lock.holders.len() == 1_000 => Outsider::Full,
            _ => return None,
        };
        Some(outsider.refusal(key))
    }

    /// The records that are retired with a pool, by their places.
    pub(super) fn places(&self, pool: &str) -> Vec<&Key> {
        let is_plain = |lock: &Lock| self.version.0 >= 12 && lock.runs.is_empty() && lock.size.is_none();
        let all = self.locks.iter().filter(|(key, lock)| is_plain(lock) && is_place(key, pool).is_some());
        let mut keys: Vec<&Key> = all.map(|(key, _)| key).collect();
        keys.sort_by_key(|key| is_place(key, pool));
        keys
    }

    pub(super) fn noted_place(&self, pool: &str) -> Option<&Key> {
        self.places(pool).into_iter().filter(|key| self.locks[*key].note.is_some()).min()
    }

    /// Gives the first of a pool's queue the lowest free place, or the next in turn if the pool has members.
    pub(super) fn grant_place(&mut self, at: When, pool: &Key) -> Fence {
        let record = &self.locks[pool];
        let free: Vec<_> =
            self.free_places(pool).take_while(|(place, _)| Some(*place) < record.size).collect();
        let turn = if record.holders.is_empty() { 0 } else { record.epoch % free.len() as u64 };
        let key = free[turn as usize].1.clone();
        let record = self.locks.get_mut(pool).expect("a pool");
        let (claim, class, epoch) = (record.queue.remove(0), record.class, record.epoch);
        record.resource = claim.resource.clone();
        let place = self.locks.entry(key.clone()).or_insert(Lock::new(class, self.epoch_floor));
        (place.class, place.epoch, place.rank) = (class, place.epoch.max(epoch), 2);
        place.queue.push(claim);
        self.idle.retain(|idle| *idle != key);
        let fence = self.grant(at, &key);
        self.locks.get_mut(pool).expect("a pool").epoch = fence.epoch().0;
        fence
    }

    pub(super) fn resize(
        &mut self,
        at: When,
        caller: &Caller,
        key: &Key,
        [from, to]: [PoolSize; 2],
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let size = self.locks.get(key).and_then(|lock| PoolSize::new(lock.size?));
        match (self.lacks(caller, Need::Key(Verb::Operate, key)), size) {
            (Some(refusal), _) => return Reply::Refused(refusal),
            (_, None) => return Reply::Refused(Misfit::IsNoPool.refusal()),
            (_, Some(has)) if has == to => {}
            (_, Some(has)) if has != from => return Reply::Refused(other_size(has, from)),
            _ => {
                let pool = self.locks.get_mut(key).expect("a pool");
                pool.size = Some(to.get());
                pool.sizes.extend((!pool.sizes.is_empty()).then_some(to.get()));
                self.withdraw_places(at, key, |_| to.get() < from.get(), effects);
                self.admit(at, key, effects);
            }
        }
        Reply::OperatorDone { action: at.revision }
    }

    pub(super) fn withdraw_places(
        &mut self,
        at: When,
        pool: &Key,
        is_meant: impl Fn(u16) -> bool,
        effects: &mut Vec<Effect>,
    ) {
        let offers = self.holders(pool).into_iter().filter(|(place, claim)| {
            claim.is_reserved
                && claim.standing == Standing::Live
                && is_place(place, pool).is_some_and(&is_meant)
        });
        for (session, ticket) in offers.map(|(_, it)| (it.session, it.ticket)).collect::<Vec<_>>() {
            self.withdraw_offer(at, session, ticket, effects);
        }
    }

    /// All pools, in the order of their keys.
    pub fn pools(&self) -> Vec<PoolRow> {
        let row = |(key, lock): (&Key, &Lock)| {
            let size = PoolSize::new(lock.size?)?;
            let (holders, waiters) = self.shown(key);
            let mut row = PoolRow::new(key.clone(), size, holders.len() as u16, waiters.len() as u32);
            row.members = lock.holders.len() as u32;
            Some(row)
        };
        self.locks.iter().filter_map(row).collect()
    }
}
