//! The registry of resources in the naive machine: two vectors of pairs.

use palisade_types::access::{Need, Verb};

use super::*;

impl Model {
    pub(super) fn registry_cost(&self) -> u64 {
        self.registry().map(|(resource, key)| 256 + (resource.len() + key.len()) as u64).sum()
    }

    pub(super) fn claim_resource(
        &mut self,
        revision: Revision,
        caller: &Caller,
        resource: &Name,
        key: &Key,
    ) -> Reply {
        let known = self.claims_resource(resource, key);
        if !known && !self.makes_room(key) {
            let what = "the resources of one key".into();
            return Reply::Refused(Refusal::QuotaExceeded { what, limit: 100 });
        }
        let over = self.over_quota(256 + (resource.len() + key.len()) as u64);
        if let Some(refusal) = over.filter(|_| !known && self.version.0 < 8) {
            return Reply::Refused(refusal);
        }
        self.add_claim(resource, key, false);
        self.resource_claimed(revision, resource, key, |other| {
            self.lacks(caller, Need::Key(Verb::Read, other)).is_none()
        })
    }

    pub(super) fn registry(&self) -> impl Iterator<Item = &(Name, Key)> {
        self.resources.iter().chain(&self.pins)
    }

    pub(super) fn retain_claims(&mut self, stays: impl Fn(&(Name, Key)) -> bool) {
        self.resources.retain(&stays);
        self.pins.retain(&stays);
    }

    fn makes_room(&mut self, key: &Key) -> bool {
        let is_full = |model: &Model| model.registry().filter(|(_, of)| of == key).count() >= 100;
        if self.version.0 >= 9 && is_full(self) {
            let oldest = self.resources.iter().position(|(_, of)| of == key).expect("not all are pinned");
            self.resources.remove(oldest);
        }
        !is_full(self)
    }

    pub(super) fn pin(&mut self, pair: (Name, Key), pinned: bool) {
        let (resource, key) = &pair;
        if self.version.0 < 9 || self.pins.contains(&pair) == pinned || self.registered().any(|it| it == pair)
        {
            return;
        }
        if !pinned {
            self.pins.retain(|other| *other != pair);
            return self.add_claim(resource, key, false);
        }
        let after = || self.pins.iter().chain([&pair]);
        let bytes: usize = after().map(|(resource, key)| 256 + resource.len() + key.len()).sum();
        let fits = after().count() <= self.limits.resource_claims as usize * 3 / 4
            && bytes as u64 <= self.limits.state_bytes / 16 * 3 / 4
            && after().filter(|(_, of)| of == key).count() <= 75;
        if fits && (self.claims_resource(resource, key) || self.makes_room(key)) {
            self.add_claim(resource, key, true);
        }
    }

    fn registered(&self) -> impl Iterator<Item = (Name, Key)> {
        let locks = self.locks.iter().filter(|(_, lock)| lock.is_registered);
        locks.map(|(key, lock)| (lock.resource.clone().expect("registered"), key.clone()))
    }

    fn all_claims(&self) -> impl Iterator<Item = (Name, Key)> {
        self.registry().cloned().chain(self.registered())
    }

    fn add_claim(&mut self, resource: &Name, key: &Key, pinned: bool) {
        let pair = (resource.clone(), key.clone());
        let registered = self.registered().find(|(of, _)| of == resource);
        match registered {
            Some((_, same)) if same == *key => return,
            Some((_, other)) => _ = self.unregister(&other),
            None if self.pins.contains(&pair) => return,
            None => {}
        }
        self.resources.retain(|other| *other != pair);
        if pinned { &mut self.pins } else { &mut self.resources }.push(pair);
        self.trim_claims();
    }

    pub(super) fn trim_claims(&mut self) {
        for _ in 0..limits::evictions(self.registry().count(), self.limits.resource_claims) {
            self.forget_claim();
        }
    }

    /// Moves the claim in a key's record to the others; says whether there was one.
    pub(super) fn unregister(&mut self, key: &Key) -> bool {
        let pair = self.registered().find(|(_, of)| of == key);
        let pair = pair.filter(|_| self.makes_room(key));
        self.resources.extend(pair);
        core::mem::take(&mut self.locks.get_mut(key).expect("a record").is_registered)
    }

    /// The command that is being applied was granted or queued.
    pub(super) fn register(&mut self) {
        let command = self.command.clone().filter(|_| self.version.0 >= 8);
        let Some(Command::Acquire { key, resource: Some(resource), registers: true, .. }) = command else {
            return;
        };
        let keys = self.keys_of(&resource);
        if self.locks[&key].resource.as_ref() == Some(&resource) && keys.iter().all(|other| *other == key) {
            self.retain_claims(|(of, _)| *of != resource);
            self.locks.get_mut(&key).expect("a record").is_registered = true;
        } else if keys.contains(&key) || self.makes_room(&key) {
            self.add_claim(&resource, &key, false);
        }
    }

    /// The answer to a claim that is on record at this revision, for somebody who is shown these keys.
    pub fn resource_claimed(
        &self,
        revision: Revision,
        resource: &Name,
        key: &Key,
        is_shown: impl Fn(&Key) -> bool,
    ) -> Reply {
        let keys = self.keys_of(resource);
        let other = keys.iter().find(|other| *other != key && is_shown(other)).cloned();
        Reply::ResourceClaimed { revision, keys: keys.len() as u32, other }
    }

    /// Whether a key's claim to a resource is on record.
    pub fn claims_resource(&self, resource: &Name, key: &Key) -> bool {
        self.keys_of(resource).contains(key)
    }

    /// The keys that claim a resource, in order.
    pub fn keys_of(&self, resource: &Name) -> Vec<Key> {
        let of = |(r, key): (Name, Key)| (r == *resource).then_some(key);
        let mut keys: Vec<Key> = self.all_claims().filter_map(of).collect();
        keys.sort();
        keys
    }

    /// See `Machine::list_resources`.
    pub fn list_resources(
        &self,
        conflicts: bool,
        after: Option<&str>,
        rows: u32,
    ) -> (Vec<ResourceRow>, bool) {
        let mut names: Vec<Name> = self.all_claims().map(|(resource, _)| resource).collect();
        names.sort();
        names.dedup();
        names.retain(|name| after.is_none_or(|after| name.as_str() > after));
        let mut all: Vec<ResourceRow> = Vec::new();
        for resource in names {
            let mut keys = self.keys_of(&resource);
            let count = keys.len() as u32;
            keys.truncate(16);
            if count > 1 || !conflicts {
                all.push(ResourceRow { resource, count, keys });
            }
        }
        let rows = rows.min(1_000) as usize;
        let more = all.len() > rows;
        all.truncate(rows);
        (all, more)
    }
}
