//! Reads of resources and their conflicts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use palisade_types::access::{Rights, Verb};
use palisade_types::limits::{PAGE_ROWS_MAX, RESOURCE_KEYS_SHOWN};
use palisade_types::{CompactSort, Key, Name, Reply, ResourceRow, Revision, SessionId, Ticket};

use crate::containers::prefix::with_prefix;
use crate::machine::Machine;
use crate::queries::page::page;
use crate::records::packed::By;
use crate::records::registry;

/// The first other key that the claimant may read, so that a stranger's key hides no conflict.
fn other_key(keys: &BTreeMap<Key, u64>, key: &str, rights: Option<&Rights>) -> Option<Key> {
    let first_with = |prefix: &str| {
        with_prefix(keys, prefix, None).map(|(other, _)| other).find(|other| other.as_str() != key).cloned()
    };
    rights.map_or_else(|| first_with(""), |rights| rights.keys(Verb::Read).iter().find_map(first_with))
}

impl Machine {
    pub(crate) fn resource_claimed(
        &self,
        revision: Revision,
        resource: &str,
        key: &str,
        rights: Option<&Rights>,
    ) -> Reply {
        let keys =
            self.resources.keys_len(resource) + usize::from(self.locks.registered_for(resource).is_some());
        let other = self.resources.conflicts().get(resource).and_then(|keys| other_key(keys, key, rights));
        Reply::ResourceClaimed { revision, keys: keys as u32, other }
    }

    /// How many claims of this size fit in the registry.
    pub(crate) fn registry_room(&self, resource: &str, key: &str) -> u64 {
        let mut room = u64::from(self.limits.resource_claims);
        if self.has_budgets() {
            room = room.min(self.registry_budget() / registry::cost(resource, key));
        }
        room
    }

    /// The answer to a claim that need not be made again: it is in its key's record, pinned, or among the newer half of what the
    /// registry has room for.
    pub fn fresh_claim(&self, resource: &str, key: &str, rights: Option<&Rights>) -> Option<Reply> {
        let room = self.registry_room(resource, key);
        let is_fresh = self.is_registered(resource, key)
            || self.resources.find(resource, key).is_some_and(|number| {
                registry::is_pinned(number) || self.resources.last() - number < room / 2
            });
        is_fresh.then(|| self.resource_claimed(self.revision(), resource, key, rights))
    }

    /// If the resource of an open claim has several keys: the claim's key, the resource, the number of keys, and another
    /// key that a caller with these rights may read.
    #[inline]
    pub fn conflict_of(
        &self,
        session: SessionId,
        ticket: Ticket,
        rights: Option<&Rights>,
    ) -> Option<(Key, Name, u32, Key)> {
        if self.resources.conflicts().is_empty() {
            return None;
        }
        let claim =
            &self.claims.records[self.sessions.records[self.find_session(session)?].open.find(ticket)?];
        let (key, resource) = (&self.locks.records[claim.lock].key, claim.resource.as_ref()?);
        let keys = self.resources.conflicts().get(resource).filter(|keys| keys.contains_key(key))?;
        Some((key.clone(), resource.clone(), keys.len() as u32, other_key(keys, key, rights)?))
    }

    /// A page of resources in order, from behind `after`, of at most [`PAGE_ROWS_MAX`] rows; and whether
    /// more follow. `conflicts`: only those that several keys claim.
    pub fn list_resources(
        &self,
        conflicts: bool,
        after: Option<&str>,
        rows: u32,
    ) -> (Vec<ResourceRow>, bool) {
        let most = rows.min(PAGE_ROWS_MAX) as usize + 1;
        let several =
            with_prefix(self.resources.conflicts(), "", after).take(most).map(|(resource, keys)| {
                let shown = keys.keys().take(RESOURCE_KEYS_SHOWN).cloned().collect();
                ResourceRow { resource: resource.clone(), count: keys.len() as u32, keys: shown }
            });
        let mut found: Vec<ResourceRow> = several.collect();
        if !conflicts {
            let registered =
                self.locks.walk(By::Resource, "", after).map(|lock| self.locks.registration(lock));
            let others =
                self.resources.walk_sole(after).map(|(resource, key)| (resource.clone(), key.clone()));
            let sole = registered.take(most).chain(others.take(most));
            found.extend(sole.map(|(resource, key)| ResourceRow {
                resource,
                count: 1,
                keys: Vec::from([key]),
            }));
            found.compact_sort_by(|a, b| a.resource.cmp(&b.resource));
        }
        page(found.into_iter(), rows, |row| row)
    }
}
