//! What the registry has answered. A program may have a million keys, so a pair of resource and key is remembered by a
//! hash and not by its names. Two pairs with one hash would cost a warning, and never a lock.

use ::core::hash::BuildHasher;
use alloc::collections::BTreeMap;
use foldhash::quality::FixedState;
use palisade_types::{Key, Name};

use super::pairs::{EMPTY, Pair, Pairs};
use crate::api::Conflict;

/// How many pairs are remembered. Nearly all of a million fit.
const PAIRS_MAX: usize = 1 << 21;
/// The same for pairs in conflict, each of which keeps a name.
const CONFLICTS_MAX: usize = 1 << 16;

#[derive(Debug)]
pub(super) struct Answers {
    hasher: FixedState,
    without_conflict: Pairs,
    /// The other key, and how many keys there are.
    conflicts: BTreeMap<Pair, (Key, u32)>,
    /// The pairs whose conflict has been reported for the log.
    reported: Pairs,
}

impl Answers {
    pub(super) fn new(seed: u64) -> Answers {
        Answers {
            hasher: FixedState::with_seed(seed),
            without_conflict: Pairs::new(PAIRS_MAX),
            conflicts: BTreeMap::new(),
            reported: Pairs::new(PAIRS_MAX),
        }
    }

    pub(super) fn pair(&self, resource: &str, key: &str) -> Pair {
        self.hasher.hash_one((resource, key)).max(EMPTY + 1)
    }

    pub(super) fn contains(&self, pair: Pair) -> bool {
        self.without_conflict.contains(pair) || self.conflicts.contains_key(&pair)
    }

    pub(super) fn conflict(&self, pair: Pair, resource: &Name) -> Option<Conflict> {
        let (other, keys) = self.conflicts.get(&pair)?.clone();
        Some(Conflict { resource: resource.clone(), other, keys })
    }

    /// Remembers a new pair. At the bound a conflict replaces its neighbour, which is as good as a random one.
    pub(super) fn insert(&mut self, pair: Pair, conflict: Option<&Conflict>) {
        let Some(Conflict { other, keys, .. }) = conflict else {
            self.without_conflict.insert(pair);
            return;
        };
        if self.conflicts.len() >= CONFLICTS_MAX
            && let Some((&neighbour, _)) = self.conflicts.range(pair..).chain(&self.conflicts).next()
        {
            self.conflicts.remove(&neighbour);
        }
        self.conflicts.insert(pair, (other.clone(), *keys));
    }

    /// Returns whether this is the first report of the pair's conflict.
    pub(super) fn note_report(&mut self, resource: &str, key: &str) -> bool {
        self.reported.insert(self.pair(resource, key))
    }

    pub(super) fn clear(&mut self) {
        self.without_conflict.clear();
        self.conflicts.clear();
        self.reported.clear();
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;

    #[test]
    fn conflicts_are_bounded_and_a_forgotten_one_is_asked_for_again() {
        let (mut answers, name) = (Answers::new(1), Name::new("db").unwrap());
        let conflict = Conflict { resource: name.clone(), other: name, keys: 2 };
        let pairs = 1..=CONFLICTS_MAX as Pair + 10;
        pairs.clone().for_each(|pair| answers.insert(pair, Some(&conflict)));
        assert_eq!(pairs.filter(|pair| !answers.contains(*pair)).count(), 10);
    }

    #[test]
    fn a_pair_is_not_its_names_in_another_order_or_cut_elsewhere() {
        let answers = Answers::new(1);
        let pairs =
            [("ab", "c"), ("a", "bc"), ("c", "ab")].map(|(resource, key)| answers.pair(resource, key));
        assert_eq!(BTreeSet::from(pairs).len(), 3);
    }
}
