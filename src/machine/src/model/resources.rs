//! The registry of resources in the naive machine: one vector of pairs.

use palisade_types::access::{Need, Verb};

use super::*;

impl Model {
    pub(super) fn registry_cost(&self) -> u64 {
        self.resources.iter().map(|(resource, key)| 256 + (resource.len() + key.len()) as u64).sum()
    }

    pub(super) fn claim_resource(
        &mut self,
        revision: LogIndex,
        caller: &Caller,
        resource: &Name,
        key: &Key,
    ) -> Reply {
        let known = self.claims_resource(resource, key);
        if !known && self.has_most_claims(key) {
            let what = "the resources of one key".into();
            return Reply::Refused(Refusal::QuotaExceeded { what, limit: 100 });
        }
        let over = self.over_quota(256 + (resource.len() + key.len()) as u64);
        if let Some(refusal) = over.filter(|_| !known && self.version.0 < 8) {
            return Reply::Refused(refusal);
        }
        self.add_claim(resource, key);
        self.resource_claimed(revision, resource, key, |other| {
            self.lacks(caller, Need::Key(Verb::Read, other)).is_none()
        })
    }

    fn has_most_claims(&self, key: &Key) -> bool {
        self.resources.iter().filter(|(_, of)| of == key).count() >= 100
    }

    fn registered(&self) -> impl Iterator<Item = (Name, Key)> {
        let locks = self.locks.iter().filter(|(_, lock)| lock.is_registered);
        locks.map(|(key, lock)| (lock.resource.clone().expect("registered"), key.clone()))
    }

    fn all_claims(&self) -> impl Iterator<Item = (Name, Key)> {
        self.resources.iter().cloned().chain(self.registered())
    }

    fn add_claim(&mut self, resource: &Name, key: &Key) {
        let pair = (resource.clone(), key.clone());
        let registered = self.registered().find(|(of, _)| of == resource);
        match registered {
            Some((_, same)) if same == *key => return,
            Some((_, other)) => _ = self.unregister(&other),
            None => {}
        }
        self.resources.retain(|other| *other != pair);
        self.resources.push(pair);
        self.trim_claims();
    }

    pub(super) fn trim_claims(&mut self) {
        for _ in 0..limits::evictions(self.resources.len(), self.limits.resource_claims) {
            self.forget_claim();
        }
    }

    /// Moves the claim in a key's record to the others; says whether there was one.
    pub(super) fn unregister(&mut self, key: &Key) -> bool {
        let pair = self.registered().find(|(_, of)| of == key).filter(|_| !self.has_most_claims(key));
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
            self.resources.retain(|(of, _)| *of != resource);
            self.locks.get_mut(&key).expect("a record").is_registered = true;
        } else if keys.contains(&key) || !self.has_most_claims(&key) {
            self.add_claim(&resource, &key);
        }
    }

    /// The answer to a claim that is on record at this revision, for somebody who is shown these keys.
    pub fn resource_claimed(
        &self,
        revision: LogIndex,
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
