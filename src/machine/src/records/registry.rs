//! The claims to resources that are not kept in a key's own record (see `handlers/resources.rs`), found by resource, by key and
//! by age.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use foldhash::fast::FixedState;
use palisade_types::limits::{RESOURCE_CLAIM_COST, RESOURCE_KEYS_SHOWN};
use palisade_types::{Key, Name};

use crate::containers::catalog::{Catalog, spread};
use crate::containers::frozen::FreezableMap;
use crate::containers::garbage::Garbage;
use crate::containers::index::Index;
use crate::containers::slab::{Record, Slab, Slot};
use crate::records::idle::exceeds_reserve;

/// The bit in the number of a claim whose lock is held. Pinned claims thus sort after all others, and are forgotten last.
const PINNED: u64 = 1 << 63;

pub(crate) fn is_pinned(number: u64) -> bool {
    number & PINNED != 0
}

/// The only claim to a resource.
struct Sole {
    resource: Name,
    key: Key,
    number: u64,
}

/// Snapshots take the claims from [`Registry::by_age`].
impl Record for Sole {
    type Saved = ();

    fn save(&self, _: Slot) {}
}

/// A key with the resources that it claims.
struct Claimant {
    hash: u64,
    key: Key,
    resources: Vec<Name>,
    /// How many of those claims are pinned.
    pins: usize,
}

pub(crate) struct Registry {
    /// All claims, by the number that each got when it was last made.
    pub(crate) by_age: FreezableMap<u64, (Name, Key)>,
    sole: Slab<Sole>,
    sole_by_resource: Catalog,
    /// The resources that have several keys, with the number of each claim.
    conflicts: BTreeMap<Name, BTreeMap<Key, u64>>,
    by_key: Index<Claimant>,
    /// The numbers of the claims that are forgotten first: see [`is_expendable`]. None of them is pinned.
    expendable: BTreeSet<u64>,
    /// The number of the last claim.
    last: u64,
    /// What all claims count in the account of the state.
    bytes: u64,
    /// The number of pinned claims, and their part of `bytes`.
    pins: usize,
    pin_bytes: u64,
}

pub(crate) fn cost(resource: &str, key: &str) -> u64 {
    RESOURCE_CLAIM_COST + (resource.len() + key.len()) as u64
}

/// Whether a resource with so many keys can lose one without losing the evidence of a conflict.
fn is_expendable(keys: usize) -> bool {
    keys == 1 || keys > RESOURCE_KEYS_SHOWN
}

impl Registry {
    pub(crate) fn new(hasher: FixedState) -> Registry {
        let (by_age, conflicts, by_key, expendable) = Default::default();
        let (sole, sole_by_resource) = (Slab::new(), Catalog::new(hasher));
        Registry {
            by_age,
            sole,
            sole_by_resource,
            conflicts,
            by_key,
            expendable,
            last: 0,
            bytes: 0,
            pins: 0,
            pin_bytes: 0,
        }
    }

    /// How many claims there are.
    pub(crate) fn len(&self) -> usize {
        self.by_age.len()
    }

    pub(crate) fn resources_len(&self) -> usize {
        self.sole.len() + self.conflicts.len()
    }

    pub(crate) fn conflicts(&self) -> &BTreeMap<Name, BTreeMap<Key, u64>> {
        &self.conflicts
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    pub(crate) fn pins(&self) -> usize {
        self.pins
    }

    pub(crate) fn pin_bytes(&self) -> u64 {
        self.pin_bytes
    }

    pub(crate) fn has_pin(&self, resource: &str, key: &str) -> bool {
        self.pins > 0 && self.find(resource, key).is_some_and(is_pinned)
    }

    /// The pinned claims from this number on.
    pub(crate) fn pins_from(&self, number: u64) -> impl Iterator<Item = (&u64, &(Name, Key))> {
        self.by_age.range(number | PINNED..)
    }

    /// All claims in the order of their numbers.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &Name, &Key)> {
        self.by_age.iter().map(|(number, (resource, key))| (*number, resource, key))
    }

    /// The resources above `after` that have one key, in order, each with that key.
    pub(crate) fn walk_sole<'a>(
        &'a self,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a Name, &'a Key)> {
        let slots = self.sole_by_resource.walk("", after, |slot| self.sole[slot].resource.as_bytes());
        slots.map(|slot| (&self.sole[slot].resource, &self.sole[slot].key))
    }

    fn find_sole(&self, resource: &str) -> Option<Slot> {
        self.sole_by_resource.find(resource.as_bytes(), |slot| self.sole[slot].resource.as_bytes())
    }

    /// The number of a claim.
    pub(crate) fn find(&self, resource: &str, key: &str) -> Option<u64> {
        match self.find_sole(resource).map(|slot| &self.sole[slot]) {
            Some(sole) => (*sole.key == *key).then_some(sole.number),
            None => self.conflicts.get(resource)?.get(key).copied(),
        }
    }

    /// How many keys claim a resource.
    pub(crate) fn keys_len(&self, resource: &str) -> usize {
        self.find_sole(resource).map_or_else(|| self.conflicts.get(resource).map_or(0, BTreeMap::len), |_| 1)
    }

    fn claimant(&self, key: &str) -> Option<&Claimant> {
        let hash = spread(self.sole_by_resource.hash(key.as_bytes()));
        self.by_key.find(hash, |it| *it.key == *key)
    }

    pub(crate) fn resources_of(&self, key: &str) -> &[Name] {
        self.claimant(key).map_or(&[], |it| &it.resources)
    }

    pub(crate) fn pins_of(&self, key: &str) -> usize {
        self.claimant(key).map_or(0, |it| it.pins)
    }

    pub(crate) fn is_claimant(&self, key: &str) -> bool {
        !self.resources_of(key).is_empty()
    }

    /// Makes this the newest claim, whether or not it was there.
    pub(crate) fn claim(&mut self, resource: Name, key: Key, pinned: bool) {
        self.remove(&resource, &key);
        self.last += 1;
        self.add(if pinned { self.last | PINNED } else { self.last }, resource, key);
    }

    /// Forgets the oldest claim of a key that is not pinned.
    pub(crate) fn forget_oldest_of(&mut self, key: &Key) {
        if let Some(oldest) = self.resources_of(key).iter().find(|it| !self.has_pin(it, key)).cloned() {
            self.remove(&oldest, key);
        }
    }

    fn add(&mut self, number: u64, resource: Name, key: Key) {
        if is_pinned(number) {
            self.pins += 1;
            self.pin_bytes += cost(&resource, &key);
        }
        self.bytes += cost(&resource, &key);
        self.by_age.insert(number, (resource.clone(), key.clone()));
        let hash = spread(self.sole_by_resource.hash(key.as_bytes()));
        let pins = usize::from(is_pinned(number));
        match self.by_key.find_mut(hash, |it| it.key == key) {
            Some(claimant) => {
                claimant.resources.push(resource.clone());
                claimant.pins += pins;
            }
            None => {
                let claimant =
                    Claimant { hash, key: key.clone(), resources: Vec::from([resource.clone()]), pins };
                self.by_key.insert(hash, claimant, |it| it.hash);
            }
        }
        if let Some(slot) = self.find_sole(&resource) {
            let first = self.take_sole(slot);
            self.conflicts.insert(first.resource, BTreeMap::from([(first.key, first.number)]));
        }
        let Some(keys) = self.conflicts.get_mut(&resource) else {
            return self.add_sole(Sole { resource, key, number });
        };
        keys.insert(key, number);
        if keys.len() == RESOURCE_KEYS_SHOWN + 1 {
            self.expendable.extend(keys.values().filter(|number| !is_pinned(**number)));
        } else if is_expendable(keys.len()) && !is_pinned(number) {
            self.expendable.insert(number);
        }
    }

    fn add_sole(&mut self, sole: Sole) {
        if !is_pinned(sole.number) {
            self.expendable.insert(sole.number);
        }
        let slot = self.sole.insert(sole);
        self.sole_by_resource.insert(slot, |slot| self.sole[slot].resource.as_bytes());
    }

    fn take_sole(&mut self, slot: Slot) -> Sole {
        self.sole_by_resource.remove(slot);
        self.expendable.remove(&self.sole[slot].number);
        self.sole.remove(slot)
    }

    /// Takes a key out of a conflict, and returns the number of its claim.
    fn leave_conflict(&mut self, resource: &Name, key: &Key) -> Option<u64> {
        let keys = self.conflicts.get_mut(resource)?;
        let number = keys.remove(key)?;
        self.expendable.remove(&number);
        if keys.len() == RESOURCE_KEYS_SHOWN {
            keys.values().for_each(|number| _ = self.expendable.remove(number));
        } else if keys.len() == 1 {
            let (key, number) = self.conflicts.remove(resource)?.pop_first()?;
            self.add_sole(Sole { resource: resource.clone(), key, number });
        }
        Some(number)
    }

    /// Removes a claim, and returns whether it was there.
    pub(crate) fn remove(&mut self, resource: &Name, key: &Key) -> bool {
        let number = match self.find_sole(resource) {
            Some(slot) => (self.sole[slot].key == *key).then(|| self.take_sole(slot).number),
            None => self.leave_conflict(resource, key),
        };
        let Some(number) = number else { return false };
        let hash = spread(self.sole_by_resource.hash(key.as_bytes()));
        let claimant = self.by_key.find_mut(hash, |it| it.key == *key).expect("a claim is in every index");
        claimant.resources.retain(|other| other != resource);
        claimant.pins -= usize::from(is_pinned(number));
        if claimant.resources.is_empty() {
            self.by_key.remove(hash, |it| it.key == *key);
        }
        self.by_age.remove(&number);
        self.bytes -= cost(resource, key);
        if is_pinned(number) {
            self.pins -= 1;
            self.pin_bytes -= cost(resource, key);
        }
        true
    }

    /// Forgets the oldest claim, or with `spares_conflicts` the oldest expendable one. False if there is no claim.
    pub(crate) fn forget_one(&mut self, spares_conflicts: bool) -> bool {
        let has_enough = spares_conflicts && exceeds_reserve(self.expendable.len(), self.len() - self.pins);
        let number = if has_enough { self.expendable.first() } else { self.by_age.keys().next() };
        let claim = number.map(|number| self.by_age[number].clone());
        claim.is_some_and(|(resource, key)| self.remove(&resource, &key))
    }

    /// Forgets all claims to the other resources.
    pub(crate) fn retain(&mut self, stays: impl Fn(&str) -> bool) {
        let others: Vec<_> = self.by_age.values().filter(|(resource, _)| !stays(resource)).cloned().collect();
        others.iter().for_each(|(resource, key)| _ = self.remove(resource, key));
    }

    /// The next claims of the freeze.
    pub(crate) fn give(&mut self, bytes_max: usize) -> Option<Vec<(u64, (Name, Key))>> {
        self.by_age.give(bytes_max, |_, (resource, key)| 24 + resource.len() + key.len())
    }

    /// The next of a snapshot's claims. False if their numbers do not ascend, or it is there already.
    pub(crate) fn restore(&mut self, number: u64, resource: Name, key: Key) -> bool {
        let is_next = self.by_age.last_key_value().is_none_or(|(before, _)| number > *before);
        self.last = self.last.max(number & !PINNED);
        if !is_next || self.find(&resource, &key).is_some() {
            return false;
        }
        self.add(number, resource, key);
        true
    }

    /// The number of the last claim that was made, whether or not it is still there. False if there is a later one.
    pub(crate) fn restore_last(&mut self, last: u64) -> bool {
        core::mem::replace(&mut self.last, last) <= last && !is_pinned(last)
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.by_age.discard(garbage);
        self.sole.discard(garbage);
        self.sole_by_resource.discard(garbage);
        garbage.add(self.conflicts.into_values().flatten());
        garbage.add(self.by_key.into_entries());
        garbage.add(self.expendable);
    }

    /// Asserts that the indexes agree and that no more is kept than may be.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self, most: usize) {
        assert!(self.len() <= most, "claims to resources are bounded");
        self.sole_by_resource.check(|slot| self.sole[slot].resource.as_bytes());
        for (number, resource, key) in self.iter() {
            assert!(
                number & !PINNED <= self.last && self.find(resource, key) == Some(number),
                "a claim has one number"
            );
            assert!(self.resources_of(key).contains(resource));
        }
        let expendable =
            self.by_age.range(..PINNED).filter(|(_, (resource, _))| is_expendable(self.keys_len(resource)));
        assert!(expendable.map(|(number, _)| number).eq(&self.expendable));
        assert_eq!(self.bytes, self.iter().map(|(_, resource, key)| cost(resource, key)).sum::<u64>());
        let pins = || self.pins_from(0).map(|(_, (resource, key))| cost(resource, key));
        assert_eq!((self.pins, self.pin_bytes), (pins().count(), pins().sum()));
        assert_eq!(self.sole.len() + self.conflicts.values().map(BTreeMap::len).sum::<usize>(), self.len());
        assert!(self.conflicts.values().all(|keys| keys.len() > 1), "a conflict has several keys");
        let keys: BTreeSet<&Key> = self.iter().map(|(_, _, key)| key).collect();
        assert_eq!(self.pins, keys.iter().map(|key| self.pins_of(key)).sum::<usize>());
        let claims: usize = keys.iter().map(|key| self.resources_of(key).len()).sum();
        assert_eq!((keys.len(), claims), (self.by_key.len(), self.len()));
    }
}
