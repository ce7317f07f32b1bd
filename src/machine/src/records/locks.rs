//! The records of keys: found by hash, listed in order, reclaimed when idle for longest.

use alloc::vec::Vec;
use core::hint::black_box;

use foldhash::fast::FixedState;
use palisade_types::limits::KEY_COST;
use palisade_types::{Class, Epoch, Key, Name};

use crate::containers::catalog::Catalog;
use crate::containers::few::Few;
use crate::containers::garbage::Garbage;
use crate::containers::slab::{NONE, Slab, Slot};
use crate::containers::steps::StepBudget;
use crate::records::claims::{Claim, List};
use crate::records::idle::{Idle, Rank, exceeds_reserve};
use crate::records::limits::EVICTIONS_MAX;
use crate::records::lookup::Found;
use crate::records::packed::bytes::Record;
use crate::records::packed::{By, Hashes, Packed};
use crate::records::past::History;

/// What every acquire and release of a key touches: one cache line.
#[derive(Clone)]
#[repr(align(64))]
pub(crate) struct Lock {
    pub(crate) key: Key,
    /// Of the last grant.
    pub(crate) resource: Option<Name>,
    /// The last epoch granted.
    pub(crate) epoch: Epoch,
    /// The claim that holds it, of several the one with the lowest epoch; an idle key has none, and no
    /// queue either.
    pub(crate) holder: Slot,
    pub(crate) queue: List,
    /// Two links in one field, so that the record fits a cache line: see [`Lock::take_idle_chunk`] and
    /// [`Lock::holder_group`]. `NONE` while the key is held exclusively, or kept. Only snapshots and prefetching
    /// read it directly, because they take records in any state.
    pub(crate) chunk_or_group: Slot,
    pub(crate) class: Class,
    /// See [`mark`].
    pub(crate) marks: u8,
    /// It changes only while the key is not idle.
    pub(crate) rank: Rank,
    pub(crate) role: Role,
}

/// The bits of [`Lock::marks`].
pub(crate) mod mark {
    /// The first of its queue may enter, but the entry had no room: a sweep goes on.
    pub(crate) const DUE: u8 = 1;
    pub(crate) const NOTE: u8 = 2;
    /// The record is also the claim of its key to its resource: see `handlers/resources.rs`.
    pub(crate) const REGISTERED: u8 = 4;
    /// Only steps are granted: see `handlers/reservations.rs`.
    pub(crate) const RESERVATION: u8 = 8;
}

/// What a key is beside its class. Reads show only the class, because clients match on classes exhaustively.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Lock,
    /// It runs once for each slot.
    Job,
    /// It has the queue for its places. Its own holders are its members, which share it.
    Pool,
}

const _: () = assert!(size_of::<Option<Lock>>() == 64);

impl Lock {
    /// A record that nobody holds, and that is not among the idle.
    #[inline]
    pub(crate) fn free(key: Key, class: Class, rank: Rank, epoch: Epoch) -> Lock {
        Lock {
            key,
            resource: None,
            epoch,
            holder: NONE,
            queue: List::EMPTY,
            chunk_or_group: NONE,
            class,
            marks: 0,
            rank,
            role: Role::Lock,
        }
    }

    #[inline]
    pub(crate) fn is_due(&self) -> bool {
        self.marks & mark::DUE != 0
    }

    #[inline]
    pub(crate) fn has_note(&self) -> bool {
        self.marks & mark::NOTE != 0
    }

    #[inline]
    pub(crate) fn has_reservation(&self) -> bool {
        self.marks & mark::RESERVATION != 0
    }

    #[inline]
    pub(crate) fn is_registered(&self) -> bool {
        self.marks & mark::REGISTERED != 0
    }

    #[inline]
    pub(super) fn registered(&self) -> Option<&str> {
        self.resource.as_deref().filter(|_| self.is_registered())
    }

    pub(crate) fn set(&mut self, mark: u8, is_set: bool) {
        self.marks = if is_set { self.marks | mark } else { self.marks & !mark };
    }

    #[inline]
    pub(super) fn name_bytes(&self) -> u64 {
        self.key.len() as u64 + bytes_of(self.resource.as_ref())
    }

    #[inline]
    pub(super) fn resource_bytes(&self) -> &[u8] {
        self.resource.as_deref().unwrap_or_default().as_bytes()
    }

    #[inline]
    pub(super) fn name(&self, by: By) -> &[u8] {
        match by {
            By::Key => self.key.as_bytes(),
            By::Resource => self.resource_bytes(),
        }
    }

    /// Whether the record must stay while nobody holds the key. It is not among the idle ones then.
    #[inline]
    pub(crate) fn is_kept(&self) -> bool {
        self.has_note() | self.has_reservation() | (self.role != Role::Lock)
    }

    #[inline]
    pub(crate) fn is_job(&self) -> bool {
        self.role == Role::Job
    }

    /// Whether this claim to the key has a value: it is a candidate, or a member of a pool.
    #[inline]
    pub(crate) fn has_value_for(&self, claim: &Claim) -> bool {
        self.class == Class::Election || self.has_member(claim)
    }

    #[inline]
    pub(crate) fn has_member(&self, claim: &Claim) -> bool {
        self.role == Role::Pool && claim.is_shared()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.holder == NONE && self.chunk_or_group != NONE
    }

    /// The group of holders of a key that is held in shared mode.
    #[inline]
    pub(crate) fn holder_group(&self) -> Slot {
        palisade_types::test_assert!(
            self.holder != NONE && self.chunk_or_group != NONE,
            "only a shared key has a group"
        );
        self.chunk_or_group
    }

    /// Clears and returns the chunk of a free key in the order of idle keys; `NONE` if the key is kept.
    #[inline]
    fn take_idle_chunk(&mut self) -> Slot {
        palisade_types::test_assert!(self.holder == NONE, "only a free key has a chunk");
        core::mem::replace(&mut self.chunk_or_group, NONE)
    }
}

/// All records of keys.
pub(crate) struct Locks {
    pub(crate) records: Slab<Lock>,
    /// Beside `records`, in the same places: what only `describe` reads.
    histories: Slab<History>,
    pub(super) by_key: Catalog,
    /// Only the registered records.
    pub(super) by_resource: Catalog,
    /// Idle records of [`Rank::Brief`] that have no slot. They are newer than those that have one.
    pub(crate) packed: Packed,
    /// The idle keys of each rank, and what they count in the account of the state.
    idle: [Idle; Rank::ALL.len()],
    idle_bytes: [u64; Rank::ALL.len()],
    /// No reclaimed record had a higher epoch.
    pub(crate) epoch_floor: Epoch,
    /// Of keys and resources.
    pub(crate) name_bytes: u64,
}

/// Bytes of a name that may be absent.
pub(crate) fn bytes_of(name: Option<&Name>) -> u64 {
    name.map_or(0, |name| name.len() as u64)
}

impl Locks {
    pub(crate) fn new(hasher: FixedState, idle_keys: u32) -> Locks {
        Locks {
            records: Slab::new(),
            histories: Slab::new(),
            by_key: Catalog::new(hasher.clone()),
            by_resource: Catalog::new(hasher.clone()),
            packed: Packed::new(hasher, idle_keys),
            idle: Rank::ALL.map(|_| Idle::new()),
            idle_bytes: [0; Rank::ALL.len()],
            epoch_floor: Epoch(0),
            name_bytes: 0,
        }
    }

    pub(crate) fn freeze(&mut self, is_leaky: bool) {
        self.records.freeze(is_leaky);
        self.histories.freeze(is_leaky);
        self.packed.freeze();
        self.idle.iter_mut().for_each(Idle::freeze);
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        self.records.thaw(garbage);
        self.histories.thaw(garbage);
        self.packed.thaw(garbage);
        self.idle.iter_mut().for_each(|idle| idle.thaw(garbage));
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.records.discard(garbage);
        self.histories.discard(garbage);
        self.packed.discard(garbage);
        self.by_key.discard(garbage);
        self.by_resource.discard(garbage);
    }

    /// The next of a snapshot's free places. False if there are too many.
    pub(crate) fn restore_free(&mut self, slot: Slot) -> bool {
        self.records.restore_free(slot) && self.histories.restore_free(slot)
    }

    /// Puts records from a snapshot in their places. False if a place is taken, or a key or registered resource has
    /// another record.
    pub(crate) fn restore(&mut self, locks: Vec<(Slot, Lock)>) -> bool {
        let hashes = self.hash_and_warm(locks.iter().map(|(_, lock)| (&*lock.key, lock.registered())));
        locks.into_iter().zip(hashes).all(|((slot, lock), hashes)| self.restore_one(slot, lock, hashes))
    }

    /// Hashes keys and their registered resources, and prefetches their lookups.
    fn hash_and_warm<'a>(&self, names: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> Vec<Hashes> {
        let all: Vec<_> = names.map(|(key, registered)| self.packed.hashes(key, registered)).collect();
        for (by, catalog) in [(By::Key, &self.by_key), (By::Resource, &self.by_resource)] {
            let hashes = || all.iter().filter_map(|hashes| hashes[by as usize]);
            black_box(hashes().fold(0, |sum, hash| sum ^ catalog.guess(hash)));
            black_box(hashes().fold(0, |sum, hash| sum ^ self.packed.touch(by, hash).unwrap_or(0)));
        }
        all
    }

    fn restore_one(&mut self, slot: Slot, lock: Lock, hashes: Hashes) -> bool {
        let chunk_or_group = if lock.holder == NONE { NONE } else { lock.chunk_or_group };
        if self.is_known(&lock.key, lock.registered(), hashes)
            || !self.records.restore(slot, Lock { chunk_or_group, ..lock })
        {
            return false;
        }
        self.name_bytes += self.records[slot].name_bytes();
        for (by, catalog) in [(By::Key, &mut self.by_key), (By::Resource, &mut self.by_resource)] {
            if let Some(hash) = hashes[by as usize] {
                catalog.give_range(hash, slot, |slot| self.records[slot].name(by));
            }
        }
        true
    }

    /// Adds the next of a snapshot's packed records. False if a key or registered resource has another record.
    pub(crate) fn restore_packed(&mut self, records: &[Record<'_>]) -> bool {
        let hashes = self.hash_and_warm(records.iter().map(|record| (record.key, record.registered)));
        for (record, hashes) in records.iter().zip(hashes) {
            if self.is_known(record.key, record.registered, hashes) {
                return false;
            }
            self.count_packed(record.name_bytes());
            self.packed.restore(record, hashes);
        }
        true
    }

    /// Whether the key or the resource has a record.
    fn is_known(&self, key: &str, registered: Option<&str>, hashes: Hashes) -> bool {
        let has = |by: By, catalog: &Catalog, name: &[u8]| {
            hashes[by as usize].is_some_and(|hash| {
                catalog.lookup(hash, |slot| self.records[slot].name(by) == name).is_some()
                    || self.packed.lookup(by, hash, name).is_some()
            })
        };
        has(By::Key, &self.by_key, key.as_bytes())
            || has(By::Resource, &self.by_resource, registered.unwrap_or_default().as_bytes())
    }

    /// Puts the next of a snapshot's idle keys at the end of their order. False if somebody holds it, or awaits
    /// it, or it is there already.
    pub(crate) fn restore_idle(&mut self, slot: Slot) -> bool {
        let is_free =
            |lock: &&Lock| lock.holder == NONE && lock.chunk_or_group == NONE && lock.queue.is_empty();
        if self.records.get(slot).filter(is_free).is_none() {
            return false;
        }
        self.push_idle(slot);
        true
    }

    /// Whether a snapshot gave each place a record and its history, or left it free.
    pub(crate) async fn is_whole(&mut self, budget: &mut StepBudget) -> bool {
        // Both have the same free places.
        self.records.len() == self.histories.len()
            && self.records.is_whole(budget).await
            && self.histories.is_whole(budget).await
    }

    pub(crate) fn histories_mut(&mut self) -> &mut Slab<History> {
        &mut self.histories
    }

    /// The next of the idle keys that were idle at the freeze.
    pub(crate) fn give_idle(&mut self, max: usize) -> Option<Vec<Slot>> {
        self.idle.iter_mut().find_map(|idle| idle.give(max))
    }

    /// The record of a key, unless it is packed.
    #[inline]
    pub(crate) fn find_slot(&self, key: &[u8]) -> Option<Slot> {
        self.by_key.find(key, |slot| self.records[slot].key.as_bytes())
    }

    #[inline]
    pub(crate) fn hash_of(&self, key: &[u8]) -> u32 {
        self.by_key.hash(key)
    }

    /// A record that is that of the key with this hash, if it has one.
    #[inline]
    pub(crate) fn guess(&self, hash: u32) -> Slot {
        self.by_key.guess(hash)
    }

    /// Prefetches what new records will need, given the hashes of their keys and their resources.
    pub(crate) fn warm_creations(&self, keys: &Few<u32>, resources: &Few<Option<&[u8]>>) {
        let hashes = resources.pass(|resource| Some(self.by_resource.hash(resource?)));
        keys.touch(|hash| self.packed.touch(By::Key, hash));
        hashes.touch(|hash| self.packed.touch(By::Resource, hash?));
        hashes.touch(|hash| Some(self.by_resource.guess(hash?).into()));
        let count = hashes.items().len();
        black_box(self.records.look_free(count) ^ self.histories.look_free(count));
    }

    /// Prefetches what the packing of these records will need.
    pub(crate) fn warm_packing(&self, slots: &Few<Slot>) {
        self.by_key.warm_removals(slots).touch(|hash| self.packed.touch(By::Key, hash));
        let registered = slots.items().iter().copied().filter(|&slot| self.records[slot].is_registered());
        self.by_resource
            .warm_removals(&registered.collect())
            .touch(|hash| self.packed.touch(By::Resource, hash));
    }

    /// Reads from an idle key's place in the order, for the sake of reading.
    #[inline]
    pub(crate) fn look_idle(&self, lock: &Lock) -> u64 {
        u64::from(self.idle[lock.rank as usize].look(lock.chunk_or_group))
    }

    #[inline]
    pub(crate) fn history(&self, slot: Slot) -> &History {
        &self.histories[slot]
    }

    pub(crate) fn history_mut(&mut self, slot: Slot) -> &mut History {
        &mut self.histories[slot]
    }

    /// How many keys have a record.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.records.len() + self.packed.count(By::Key)
    }

    pub(crate) fn idle_len(&self) -> u32 {
        self.idle_slots() + self.packed.count(By::Key) as u32
    }

    /// How many idle records are not packed.
    pub(crate) fn idle_slots(&self) -> u32 {
        self.idle.iter().map(Idle::len).sum()
    }

    #[inline]
    pub(crate) fn idle_bytes(&self, rank: Rank) -> u64 {
        self.idle_bytes[rank as usize]
    }

    /// A record for a key that has none. Nobody holds it, and it is not among the idle: the caller
    /// grants it at once.
    pub(crate) fn create(&mut self, key: Key, class: Class, rank: Rank) -> Slot {
        self.insert(Lock::free(key, class, rank, self.epoch_floor), History::EMPTY)
    }

    #[inline]
    fn insert(&mut self, lock: Lock, history: History) -> Slot {
        let slot = self.records.insert(lock);
        assert_eq!(self.histories.insert(history), slot, "records and histories come and go together");
        self.list(slot);
        slot
    }

    /// Removes a free record that is not among the idle.
    #[inline]
    fn remove(&mut self, slot: Slot) -> (Lock, History) {
        let lock = self.records.remove(slot);
        self.by_key.remove(slot);
        if lock.is_registered() {
            self.by_resource.remove(slot);
        }
        self.name_bytes -= lock.name_bytes();
        (lock, self.histories.remove(slot))
    }

    fn count_packed(&mut self, name_bytes: u64) {
        self.name_bytes += name_bytes;
        self.idle_bytes[Rank::Brief as usize] += KEY_COST + name_bytes;
    }

    fn discount_packed(&mut self, name_bytes: u64) {
        self.name_bytes -= name_bytes;
        self.idle_bytes[Rank::Brief as usize] -= KEY_COST + name_bytes;
    }

    /// The slot of a record that is about to be granted or reclaimed. A packed record gets one, and leaves the idle.
    pub(crate) fn unpack(&mut self, found: Found) -> Slot {
        match found {
            Found::Slot(slot) => slot,
            Found::Packed(at) => {
                let (lock, history) = self.packed.take(at);
                self.discount_packed(lock.name_bytes());
                self.insert(lock, history)
            }
        }
    }

    /// Gives every record a slot, and changes nothing else.
    pub(crate) fn unpack_all(&mut self) {
        while let Some(oldest) = { self.packed.iter().next() } {
            let slot = self.unpack(Found::Packed(oldest));
            self.push_idle(slot);
        }
    }

    /// Notes the resource of a key's last grant. The key is neither idle nor registered.
    pub(crate) fn set_resource(&mut self, slot: Slot, resource: &Option<Name>) {
        let record = &mut self.records[slot];
        self.name_bytes += bytes_of(resource.as_ref());
        self.name_bytes -= bytes_of(record.resource.as_ref());
        record.resource.clone_from(resource);
    }

    fn list(&mut self, slot: Slot) {
        self.name_bytes += self.records[slot].name_bytes();
        self.by_key.insert(slot, |slot| self.records[slot].key.as_bytes());
        if self.records[slot].is_registered() {
            self.register(slot);
        }
    }

    /// Makes a record the claim to its resource, for which no other is registered.
    pub(crate) fn register(&mut self, slot: Slot) {
        self.records[slot].set(mark::REGISTERED, true);
        self.by_resource.insert(slot, |slot| self.records[slot].resource_bytes());
    }

    pub(crate) fn unregister(&mut self, found: Found) {
        match found {
            Found::Slot(slot) => {
                self.records[slot].set(mark::REGISTERED, false);
                self.by_resource.remove(slot);
            }
            Found::Packed(at) => self.packed.unregister(at),
        }
    }

    pub(crate) fn registered_len(&self) -> usize {
        self.by_resource.len() + self.packed.count(By::Resource)
    }

    #[inline]
    fn push_idle(&mut self, slot: Slot) {
        let lock = &mut self.records[slot];
        lock.chunk_or_group = self.idle[lock.rank as usize].push(slot);
        self.idle_bytes[lock.rank as usize] += KEY_COST + lock.name_bytes();
    }

    /// Puts a key that nobody holds or awaits at the end of the idle ones, and reclaims old records
    /// if there are too many now. A key that is kept stays out of this. With `packs`, a brief record loses its slot.
    pub(crate) fn make_idle(&mut self, slot: Slot, idle_max: u32, packs: bool) {
        let lock = &self.records[slot];
        assert!(lock.holder == NONE && lock.queue.len == 0 && !lock.is_due(), "idle is free and not awaited");
        if lock.is_kept() {
            return;
        }
        if packs && lock.rank == Rank::Brief {
            let (lock, history) = self.remove(slot);
            self.count_packed(lock.name_bytes());
            self.packed.push(&lock, &history);
        } else {
            self.push_idle(slot);
        }
        for _ in 0..(self.idle_len().saturating_sub(idle_max) as usize).min(EVICTIONS_MAX) {
            let packed = |rank| if rank == Rank::Brief { self.packed.count(By::Key) } else { 0 };
            let count = |rank: &Rank| self.idle[*rank as usize].len() as usize + packed(*rank);
            let lowest =
                Rank::ALL.into_iter().find(|rank| exceeds_reserve(count(rank), self.idle_len() as usize));
            let rank = lowest.or_else(|| Rank::ALL.into_iter().rfind(|rank| count(rank) > 0));
            self.forget_oldest(rank.expect("one at least is idle"));
        }
    }

    /// Reclaims the record of this rank that has been idle for longest. False if there is none.
    #[inline(never)]
    pub(crate) fn forget_oldest(&mut self, rank: Rank) -> bool {
        let oldest = self.idle_of(rank).next();
        if oldest.is_some() || rank != Rank::Brief {
            return oldest.map(|slot| self.reclaim(slot)).is_some();
        }
        let Some(row) = self.packed.pop() else { return false };
        self.discount_packed(row.name_bytes.into());
        self.epoch_floor = self.epoch_floor.max(row.epoch);
        true
    }

    /// Takes a free key out of the idle ones, if it is there, to be granted.
    pub(crate) fn wake(&mut self, slot: Slot) {
        let lock = &mut self.records[slot];
        let chunk = lock.take_idle_chunk();
        if chunk != NONE {
            self.idle[lock.rank as usize].remove(chunk, slot);
            self.idle_bytes[lock.rank as usize] -= KEY_COST + lock.name_bytes();
        }
    }

    /// Forgets the record of a free key; its epoch lives on in the floor.
    pub(crate) fn reclaim(&mut self, slot: Slot) {
        self.wake(slot);
        let (lock, _) = self.remove(slot);
        self.epoch_floor = self.epoch_floor.max(lock.epoch);
    }

    /// Records whose keys begin so, from behind a key, in order. Packed records are left out.
    pub(crate) fn walk_slots<'a>(
        &'a self,
        prefix: Option<&'a str>,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = Slot> + 'a {
        self.by_key.walk(prefix.unwrap_or_default(), after, |slot| self.records[slot].key.as_bytes())
    }

    /// The idle slots of a rank, the one to be reclaimed first ahead.
    pub(crate) fn idle_of(&self, rank: Rank) -> impl Iterator<Item = Slot> {
        self.idle[rank as usize].iter()
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        let all = || self.records.iter().map(|(_, lock)| lock);
        assert!(self.records.len() == self.by_key.len() && self.records.len() == self.histories.len());
        assert_eq!(all().filter(|lock| lock.is_registered()).count(), self.by_resource.len());
        self.by_key.check(|slot| self.records[slot].key.as_bytes());
        self.by_resource.check(|slot| self.records[slot].resource_bytes());
        self.packed.check();
        let mut packed_bytes = 0;
        for at in self.packed.iter() {
            let ((lock, _), own) = (self.packed.get(at), Some(Found::Packed(at)));
            assert!(self.find(lock.key.as_bytes()) == own, "a key has one record");
            assert!(lock.resource.iter().all(|it| (self.registered_for(it) == own) == lock.is_registered()));
            packed_bytes += lock.name_bytes();
        }
        assert_eq!(self.name_bytes, packed_bytes + all().map(Lock::name_bytes).sum::<u64>());
        packed_bytes += KEY_COST * self.packed.count(By::Key) as u64;
        for rank in Rank::ALL {
            self.idle[rank as usize].check();
            let mut bytes = if rank == Rank::Brief { packed_bytes } else { 0 };
            for lock in self.idle_of(rank).map(|slot| &self.records[slot]) {
                assert!(lock.is_idle() && lock.queue.len == 0 && !lock.is_kept(), "nobody needs an idle key");
                assert!(lock.rank == rank);
                bytes += KEY_COST + lock.name_bytes();
            }
            assert_eq!(bytes, self.idle_bytes(rank));
        }
        let free = all().filter(|lock| lock.holder == NONE && !lock.is_kept()).count();
        assert_eq!(free, self.idle_slots() as usize, "every free key is idle or kept");
    }
}
