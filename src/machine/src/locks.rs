//! The records of keys: found by hash, listed in order, reclaimed when idle for longest.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::hash::{BuildHasher, Hasher};
use core::ops::Bound;

use foldhash::fast::FixedState;
use palisade_types::limits::TRANSITIONS_KEPT;
use palisade_types::{Class, Epoch, Key, LogIndex, Name, TransitionKind};

use crate::claims::List;
use crate::garbage::Garbage;
use crate::idle::Idle;
use crate::index::Index;
use crate::limits::EVICTIONS_MAX;
use crate::slab::{NONE, Slab, Slot};
use crate::steps::StepBudget;

/// What every acquire and release of a key touches: one cache line.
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
    /// The first of its queue may enter, but the entry had no room: a sweep goes on.
    pub(crate) is_due: bool,
    pub(crate) has_note: bool,
    pub(crate) role: Role,
}

/// What a key is beside its class. Reads show only the class, because clients match on classes exhaustively.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Lock,
    /// It runs once for each slot.
    Job,
    /// It has the queue for its places, and no holder.
    Pool,
}

const _: () = assert!(size_of::<Option<Lock>>() == 64);

impl Lock {
    /// Whether the record must stay while nobody holds the key. It is not among the idle ones then.
    #[inline]
    pub(crate) fn is_kept(&self) -> bool {
        self.has_note | (self.role != Role::Lock)
    }

    #[inline]
    pub(crate) fn is_job(&self) -> bool {
        self.role == Role::Job
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.holder == NONE && self.chunk_or_group != NONE
    }

    /// The group of holders of a key that is held in shared mode.
    #[inline]
    pub(crate) fn holder_group(&self) -> Slot {
        debug_assert!(self.holder != NONE && self.chunk_or_group != NONE, "only a shared key has a group");
        self.chunk_or_group
    }

    /// Clears and returns the chunk of a free key in the order of idle keys; `NONE` if the key is kept.
    #[inline]
    fn take_idle_chunk(&mut self) -> Slot {
        debug_assert!(self.holder == NONE, "only a free key has a chunk");
        core::mem::replace(&mut self.chunk_or_group, NONE)
    }
}

/// The point in the log, and on the cluster's clock, at which something happened.
#[derive(Clone, Copy)]
pub(crate) struct When {
    pub(crate) revision: LogIndex,
    pub(crate) clock_ms: u64,
}

/// One of a key's past holders, from the grant to the end: one cache line.
#[derive(Clone, Copy)]
#[repr(align(64))]
pub(crate) struct Tenure {
    /// The session's id within the shard.
    pub(crate) session: LogIndex,
    pub(crate) epoch: Epoch,
    pub(crate) granted: When,
    pub(crate) ended: When,
    pub(crate) how: TransitionKind,
}

/// Each tenure is two of the transitions to keep; that of the present holder is in its claim.
pub(crate) const TENURES_KEPT: usize = TRANSITIONS_KEPT / 2;

/// A key's last tenures. A grant has an epoch one above the grant before, so each tenure has its place,
/// and nothing else is read to write it. Holders that share a key may leave in any order: of those with
/// the same place the last to leave is kept.
pub(crate) struct History([Option<Tenure>; TENURES_KEPT]);

const _: () = assert!(size_of::<Option<History>>() == 64 * TENURES_KEPT);

fn place(epoch: Epoch) -> usize {
    (epoch.0 % TENURES_KEPT as u64) as usize
}

impl History {
    pub(crate) const EMPTY: History = History([None; TENURES_KEPT]);

    /// The tenure of an epoch, if it is still kept.
    #[inline]
    pub(crate) fn tenure(&self, epoch: Epoch) -> Option<&Tenure> {
        self.0[place(epoch)].as_ref().filter(|tenure| tenure.epoch == epoch)
    }

    /// Keeps a tenure; says in which place.
    pub(crate) fn record(&mut self, tenure: Tenure) -> usize {
        let place = place(tenure.epoch);
        self.0[place] = Some(tenure);
        place
    }

    /// All that are kept, in no order of time.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Tenure> {
        self.0.iter().flatten()
    }
}

fn hash(hasher: &FixedState, key: &[u8]) -> u64 {
    let mut hash = hasher.build_hasher();
    hash.write(key);
    hash.finish()
}

/// All records of keys.
pub(crate) struct Locks {
    pub(crate) records: Slab<Lock>,
    /// Beside `records`, in the same places: what only `describe` reads.
    histories: Slab<History>,
    by_key: Index<Slot>,
    /// For listings. Changes only when a record comes or goes.
    order: BTreeMap<Key, Slot>,
    idle: Idle,
    /// No reclaimed record had a higher epoch.
    pub(crate) epoch_floor: Epoch,
    /// Of keys and resources.
    pub(crate) name_bytes: u64,
    hasher: FixedState,
}

/// Bytes of a name that may be absent.
pub(crate) fn bytes_of(name: Option<&Name>) -> u64 {
    name.map_or(0, |name| name.len() as u64)
}

impl Locks {
    pub(crate) fn new(hasher: FixedState) -> Locks {
        Locks {
            records: Slab::new(),
            histories: Slab::new(),
            by_key: Index::default(),
            order: BTreeMap::new(),
            idle: Idle::new(),
            epoch_floor: Epoch(0),
            name_bytes: 0,
            hasher,
        }
    }

    pub(crate) fn freeze(&mut self, is_leaky: bool) {
        self.records.freeze(is_leaky);
        self.histories.freeze(is_leaky);
        self.idle.freeze();
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        self.records.thaw(garbage);
        self.histories.thaw(garbage);
        self.idle.thaw(garbage);
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.records.discard(garbage);
        self.histories.discard(garbage);
        garbage.add(self.by_key.into_entries());
        garbage.add(self.order);
    }

    /// The next of a snapshot's free places. False if there are too many.
    pub(crate) fn restore_free(&mut self, slot: Slot) -> bool {
        self.records.restore_free(slot) && self.histories.restore_free(slot)
    }

    /// Puts a record from a snapshot in its place. False if that is taken, or its key has another.
    pub(crate) fn restore(&mut self, slot: Slot, lock: Lock) -> bool {
        let chunk_or_group = if lock.holder == NONE { NONE } else { lock.chunk_or_group };
        self.records.restore(slot, Lock { chunk_or_group, ..lock }) && self.list(slot)
    }

    /// Puts the next of a snapshot's idle keys at the end of their order. False if somebody holds it, or awaits
    /// it, or it is there already.
    pub(crate) fn restore_idle(&mut self, slot: Slot) -> bool {
        let is_free =
            |lock: &&Lock| lock.holder == NONE && lock.chunk_or_group == NONE && lock.queue.is_empty();
        if self.records.get(slot).filter(is_free).is_none() {
            return false;
        }
        self.records[slot].chunk_or_group = self.idle.push(slot);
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
        self.idle.give(max)
    }

    #[inline]
    pub(crate) fn find(&self, key: &[u8]) -> Option<Slot> {
        let hash = hash(&self.hasher, key);
        self.by_key.find(hash, |&slot| self.records[slot].key.as_bytes() == key).copied()
    }

    #[inline]
    pub(crate) fn hash_of(&self, key: &[u8]) -> u64 {
        hash(&self.hasher, key)
    }

    /// A record that is that of the key with this hash, if it has one.
    #[inline]
    pub(crate) fn guess(&self, hash: u64) -> Slot {
        self.by_key.find(hash, |_| true).copied().unwrap_or(NONE)
    }

    /// Reads from an idle key's place in the order, for the sake of reading.
    #[inline]
    pub(crate) fn look_idle(&self, lock: &Lock) -> u64 {
        u64::from(self.idle.look(lock.chunk_or_group))
    }

    #[inline]
    pub(crate) fn history(&self, slot: Slot) -> &History {
        &self.histories[slot]
    }

    pub(crate) fn history_mut(&mut self, slot: Slot) -> &mut History {
        &mut self.histories[slot]
    }

    pub(crate) fn idle_len(&self) -> u32 {
        self.idle.len()
    }

    /// A record for a key that has none. Nobody holds it, and it is not among the idle: the caller
    /// grants it at once.
    pub(crate) fn create(&mut self, key: Key, class: Class) -> Slot {
        let slot = self.records.insert(Lock {
            key,
            resource: None,
            epoch: self.epoch_floor,
            holder: NONE,
            queue: List::EMPTY,
            chunk_or_group: NONE,
            class,
            is_due: false,
            has_note: false,
            role: Role::Lock,
        });
        let history = self.histories.insert(History::EMPTY);
        assert_eq!(history, slot, "records and histories come and go together");
        let is_new = self.list(slot);
        assert!(is_new, "a key has one record");
        slot
    }

    /// Notes the resource of a key's last grant.
    #[inline]
    pub(crate) fn set_resource(&mut self, slot: Slot, resource: &Option<Name>) {
        let record = &mut self.records[slot];
        if record.resource != *resource {
            self.name_bytes += bytes_of(resource.as_ref());
            self.name_bytes -= bytes_of(record.resource.as_ref());
            record.resource.clone_from(resource);
        }
    }

    /// Puts a record into the indexes; says whether its key had none.
    fn list(&mut self, slot: Slot) -> bool {
        let Locks { records, by_key, order, hasher, .. } = self;
        let lock = &records[slot];
        self.name_bytes += lock.key.len() as u64 + bytes_of(lock.resource.as_ref());
        let hash_of = |slot: &Slot| hash(hasher, records[*slot].key.as_bytes());
        by_key.insert(hash_of(&slot), slot, hash_of);
        order.insert(lock.key.clone(), slot).is_none()
    }

    /// Puts a key that nobody holds or awaits at the end of the idle ones, and reclaims the record
    /// that has been idle for longest if there are too many now. A key that is kept stays out of this.
    pub(crate) fn make_idle(&mut self, slot: Slot, idle_max: u32) {
        let lock = &mut self.records[slot];
        assert!(lock.holder == NONE && lock.queue.len == 0 && !lock.is_due, "idle is free and not awaited");
        if lock.is_kept() {
            return;
        }
        lock.chunk_or_group = self.idle.push(slot);
        for _ in 0..(self.idle.len().saturating_sub(idle_max) as usize).min(EVICTIONS_MAX) {
            let oldest = self.idle.iter().next();
            self.reclaim(oldest.expect("one at least is idle"));
        }
    }

    /// Takes a free key out of the idle ones, if it is there, to be granted.
    pub(crate) fn wake(&mut self, slot: Slot) {
        let chunk = self.records[slot].take_idle_chunk();
        if chunk != NONE {
            self.idle.remove(chunk, slot);
        }
    }

    /// Forgets the record of a free key; its epoch lives on in the floor.
    pub(crate) fn reclaim(&mut self, slot: Slot) {
        self.wake(slot);
        let hash = hash(&self.hasher, self.records[slot].key.as_bytes());
        const LISTED: &str = "a record is in every index";
        self.by_key.remove(hash, |&s| s == slot).expect(LISTED);
        let lock = self.records.remove(slot);
        self.name_bytes -= lock.key.len() as u64 + bytes_of(lock.resource.as_ref());
        self.histories.remove(slot);
        self.order.remove(&*lock.key).expect(LISTED);
        self.epoch_floor = self.epoch_floor.max(lock.epoch);
    }

    /// Records from behind a key, in the order of their keys.
    pub(crate) fn after(&self, after: Option<&str>) -> impl Iterator<Item = Slot> {
        self.range(after, None).map(|(_, slot)| slot)
    }

    /// Records and their keys from behind a key, or from a key on, in order.
    pub(crate) fn range(
        &self,
        after: Option<&str>,
        first: Option<&str>,
    ) -> impl Iterator<Item = (&Key, Slot)> {
        let from = first.map(Bound::Included).or(after.map(Bound::Excluded)).unwrap_or(Bound::Unbounded);
        self.order.range::<str, _>((from, Bound::Unbounded)).map(|(key, &slot)| (key, slot))
    }

    /// Idle records, the one to be reclaimed first ahead.
    pub(crate) fn idle(&self) -> impl Iterator<Item = &Lock> {
        self.idle.iter().map(|slot| &self.records[slot])
    }

    pub(crate) fn check(&self) {
        let count = self.records.len();
        assert!(count == self.by_key.len() && count == self.order.len() && count == self.histories.len());
        for (key, &slot) in &self.order {
            assert!(self.records[slot].key == *key && self.find(key.as_bytes()) == Some(slot));
        }
        let names = |lock: &Lock| lock.key.len() as u64 + bytes_of(lock.resource.as_ref());
        assert_eq!(self.name_bytes, self.records.iter().map(|(_, lock)| names(lock)).sum::<u64>());
        self.idle.check();
        for lock in self.idle() {
            assert!(lock.is_idle() && lock.queue.len == 0 && !lock.is_kept(), "nobody needs an idle key");
        }
        let free = self.records.iter().filter(|(_, lock)| lock.holder == NONE && !lock.is_kept()).count();
        assert_eq!(free, self.idle.len() as usize, "every free key is idle or kept");
    }
}
