//! The chain of holders and waits that starts at one key.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use palisade_types::pool::place_of;
use palisade_types::{Key, Standing};

use super::{Deadlock, Grant, Holder, Wait, WaitGraph};

/// A chain shows at most this many keys.
const STEPS_MAX: usize = 100;
/// It shows at most this many holders of a key, and as many waits of a holder.
const ITEMS_MAX: usize = 20;

/// An explanation of why a key is not free.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Why {
    /// The requested key, followed by each key that a holder in an earlier step is waiting for.
    pub steps: Vec<WhyStep>,
    /// The certain deadlock that includes or blocks the key, if there is one.
    pub deadlock: Option<Deadlock>,
    /// The possible deadlock that includes or blocks the key, if there is no certain one.
    pub possible_deadlock: Option<Deadlock>,
    /// Whether some keys, holders or waits may be missing.
    pub more: bool,
}

/// One lock or pool in a chain of waits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WhyStep {
    pub key: Key,
    /// The number of waiters for the key.
    pub waiting: u32,
    pub holders: Vec<WhyHolder>,
}

/// A holder in a chain of waits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WhyHolder {
    pub grant: Grant,
    /// The waits that block the holder, followed by the other waits of the holder's session and child processes.
    pub waits: Vec<Wait>,
}

impl WaitGraph {
    /// Follows the chain from the holders of `key` through everything that they wait for. The graph must have been read
    /// with this key.
    pub fn why(&self, key: &Key) -> Why {
        let pool = place_of(key).and_then(|(pool, _)| self.keys.get_key_value(pool));
        let pool = pool.filter(|(_, node)| node.places_held.is_some()).map(|(pool, _)| pool);
        let start = pool.unwrap_or(key);
        let mut deadlock = self.deadlock_behind(start);
        let possible_deadlock = deadlock.take_if(|deadlock| !deadlock.is_certain);
        let mut why = Why { steps: Vec::new(), deadlock, possible_deadlock, more: self.is_partial };
        let (mut keys, mut seen) = (Vec::from([start.clone()]), BTreeSet::from([start.clone()]));
        while let Some(awaited) = keys.get(why.steps.len()).filter(|_| why.steps.len() < STEPS_MAX).cloned() {
            let node = self.keys.get(&awaited);
            let mut holders: Vec<&Holder> = node.iter().flat_map(|node| &node.holders).collect();
            // Who asks about one place means only its holder.
            holders.retain(|holder| !why.steps.is_empty() || pool.is_none() || holder.grant.key == *key);
            holders.sort_by_cached_key(|holder| self.blocking(holder).next().is_none());
            why.more |= holders.len() > ITEMS_MAX;
            let holders: Vec<WhyHolder> =
                holders.into_iter().take(ITEMS_MAX).map(|holder| self.show(holder, &mut why.more)).collect();
            let waits = holders.iter().flat_map(|holder| &holder.waits);
            keys.extend(waits.map(|wait| wait.key.clone()).filter(|key| seen.insert(key.clone())));
            let awaited = if why.steps.is_empty() && holders.is_empty() { key.clone() } else { awaited };
            why.steps.push(WhyStep { key: awaited, waiting: node.map_or(0, |node| node.waiting), holders });
        }
        why.more |= keys.len() > why.steps.len();
        why
    }

    fn show(&self, holder: &Holder, more: &mut bool) -> WhyHolder {
        let is_live = holder.grant.standing == Standing::Live;
        let named = self.naming(holder).map(|(at, _)| at);
        let others =
            named.chain(self.in_children(holder)).chain(self.in_session(holder)).take_while(|_| is_live);
        let all = self.blocking(holder).map(|at| (at, true)).chain(others.map(|at| (at, false)));
        // Many threads may wait for one key.
        let mut seen = BTreeSet::new();
        let mut distinct = all.filter(|(at, _)| seen.insert(&self.waits[*at].key));
        let waits = distinct.by_ref().take(ITEMS_MAX).map(|(at, blocks)| Wait::new(&self.waits[at], blocks));
        let waits = waits.collect();
        *more |= distinct.next().is_some();
        WhyHolder { grant: holder.grant.clone(), waits }
    }
}
