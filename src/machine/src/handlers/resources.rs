//! Which keys claim to protect which resource, so that two locks for one thing are noticed. A claim decides nothing and
//! belongs to no session.
//!
//! Nearly every resource has one key, whose record names it anyway. An acquire *registers* that record as the claim, and
//! the two are forgotten together. All other claims are in the registry (`records/registry.rs`): those in a conflict, a key's
//! earlier resources, and those that came as commands of their own. No resource is in both places.
//!
//! The registry forgets its oldest claims. To keep the claim of a lock that is still held, the leader *pins* the claim.

use alloc::vec::Vec;

use palisade_types::access::{Need, Verb};
use palisade_types::limits::RESOURCES_PER_KEY_MAX;
use palisade_types::{Actor, Caller, Key, LimitKind, Mutant, Name, Reply};

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::limits::EVICTIONS_MAX;
use crate::records::lookup::Found;
use crate::records::packed::By;
use crate::records::past::When;
use crate::records::registry;

/// The part of a limit that pinned claims may use. The rest is for new claims, which would otherwise be forgotten at once.
fn pinned_share(limit: u64) -> u64 {
    limit * 3 / 4
}

impl Machine {
    /// Puts the resource of an acquire on record, after it was granted or queued.
    #[inline]
    pub(crate) fn register(&mut self, lock: Slot, claim: Slot) {
        let record = &self.locks.records[lock];
        if !record.is_registered() || record.resource != self.claims.records[claim].resource {
            self.register_anew(lock, claim);
        }
    }

    #[inline(never)]
    fn register_anew(&mut self, lock: Slot, claim: Slot) {
        let (record, claim) = (&self.locks.records[lock], &self.claims.records[claim]);
        let Some(resource) = claim.resource.clone() else { return };
        let (key, session) = (record.key.clone(), claim.session);
        let keys = self.resources.keys_len(&resource);
        let is_known = keys > 0 && self.resources.find(&resource, &key).is_some();
        let is_alone = keys == usize::from(is_known) && self.locks.registered_for(&resource).is_none();
        if is_alone && record.resource == claim.resource {
            if is_known {
                self.resources.remove(&resource, &key);
            }
            self.locks.register(lock);
        } else if is_known || self.make_room_for_resource(&key) {
            self.add_to_registry(resource.clone(), key.clone());
        } else {
            return;
        }
        if !is_known {
            self.audit_claim(Actor::of(self.access.caller_of(session)), &resource, key);
        }
    }

    fn audit_claim(&mut self, by: Actor, resource: &str, key: Key) {
        let row = self.audit_as("resource-claimed", by);
        row.key = Some(key);
        row.detail.push_str(resource);
    }

    /// Returns whether a key can have one more claim in the registry. From version 9 on, its oldest claim gives way.
    fn make_room_for_resource(&mut self, key: &Key) -> bool {
        let is_full = self.resources.resources_of(key).len() >= RESOURCES_PER_KEY_MAX;
        if is_full && self.has_reserves() {
            self.resources.forget_oldest_of(key);
        }
        !is_full || self.has_reserves()
    }

    /// Whether a claim needs the registry, is not pinned yet, and fits beside the other pins.
    pub(crate) fn can_pin(&self, resource: &str, key: &str) -> bool {
        let registry = &self.resources;
        self.has_reserves()
            && (registry.pins() as u64) < pinned_share(self.limits.resource_claims.into())
            && registry.pin_bytes() + registry::cost(resource, key) <= pinned_share(self.registry_budget())
            && !self.is_registered(resource, key)
            && !registry.has_pin(resource, key)
            && (registry.pins_of(key) as u64) < pinned_share(RESOURCES_PER_KEY_MAX as u64)
    }

    /// Pins a claim, and puts it back on record if it was forgotten. A claim that is unpinned becomes the newest.
    pub(crate) fn pin_resource(&mut self, resource: &str, key: &str, pinned: bool) {
        let (resource, key) = self.share_names(resource, key).expect("checked when the command was decoded");
        let changes = if pinned { self.can_pin(&resource, &key) } else { self.has_pin(&resource, &key) };
        if changes && (self.resources.find(&resource, &key).is_some() || self.make_room_for_resource(&key)) {
            self.put_in_registry(resource, key, pinned);
        }
    }

    /// Gives a record the resource of its latest grant. Its claim to the resource before stays on record.
    #[inline(never)]
    pub(crate) fn change_resource(&mut self, lock: Slot, claim: Slot) {
        if self.locks.records[lock].is_registered() {
            self.move_to_registry(Found::Slot(lock));
            self.trim_registry();
        }
        self.locks.set_resource(lock, &self.claims.records[claim].resource);
    }

    fn move_to_registry(&mut self, lock: Found) {
        let (resource, key) = self.locks.registration(lock);
        if self.make_room_for_resource(&key) {
            self.resources.claim(resource, key, false);
        }
        self.locks.unregister(lock);
    }

    /// Makes a claim the newest, unless it is pinned.
    fn add_to_registry(&mut self, resource: Name, key: Key) {
        if !self.has_pin(&resource, &key) {
            self.put_in_registry(resource, key, false);
        }
    }

    fn put_in_registry(&mut self, resource: Name, key: Key, pinned: bool) {
        if let Some(other) = self.locks.registered_for(&resource) {
            self.move_to_registry(other);
        }
        self.resources.claim(resource, key, pinned);
        self.trim_registry();
    }

    fn trim_registry(&mut self) {
        let excess = self.resources.len().saturating_sub(self.limits.resource_claims as usize);
        for _ in 0..excess.min(EVICTIONS_MAX) {
            self.resources.forget_one(self.has_budgets());
        }
    }

    pub(crate) fn is_registered(&self, resource: &str, key: &str) -> bool {
        self.locks.registered_for(resource).is_some_and(|lock| self.locks.key(lock) == key)
    }

    /// Puts a claim on record. One that is in the registry already becomes the newest.
    pub(crate) fn claim_resource(&mut self, at: When, caller: &Caller, resource: &str, key: &str) -> Reply {
        let rights = match self.must(caller, Need::Key(Verb::Lock, key)) {
            Ok(rights) => rights,
            Err(refusal) => return Reply::Refused(refusal),
        };
        if !self.is_registered(resource, key) {
            let (resource, key) =
                self.share_names(resource, key).expect("checked when the command was decoded");
            if self.resources.find(&resource, &key).is_none() {
                if !self.make_room_for_resource(&key) {
                    return Reply::Refused(LimitKind::ResourcesPerKey.exceeded(RESOURCES_PER_KEY_MAX as u64));
                }
                if !self.has_budgets()
                    && let Some(refusal) = self.over_quota(registry::cost(&resource, &key))
                {
                    return Reply::Refused(refusal);
                }
                self.audit_claim(Actor::of(caller), &resource, key.clone());
            }
            self.add_to_registry(resource, key);
        }
        self.resource_claimed(at.revision, resource, key, rights.as_ref())
    }

    /// The names of a claim, which share their memory with each other and with the key's record where they can.
    fn share_names(&self, resource: &str, key: &str) -> Option<(Name, Key)> {
        let (key, resource) = self.locks.wanted(key.as_bytes(), Some(resource.as_bytes())).ok()?;
        Some((resource?, key.name(&self.locks).clone()))
    }

    /// Forgets the claims of a key that are in the registry; says whether there were any.
    pub(crate) fn withdraw_claims(&mut self, key: &Key) -> bool {
        let resources = self.resources.resources_of(key).to_vec();
        if !self.mutants.has(Mutant::RetiredKeyKeepsResources) {
            resources.iter().for_each(|resource| _ = self.resources.remove(resource, key));
        }
        !resources.is_empty()
    }

    /// Keeps only the claims to resources that stay in this shard, also if their keys leave it.
    pub(crate) fn retain_resources(&mut self, stays: impl Fn(&str) -> bool) {
        self.resources.retain(&stays);
        for lock in self.locks.walk(By::Resource, "", None).collect::<Vec<_>>() {
            let (resource, key) = self.locks.registration(lock);
            if !stays(&resource) {
                self.locks.unregister(lock);
            } else if !stays(&key) {
                self.move_to_registry(lock);
                self.trim_registry();
            }
        }
    }
}
