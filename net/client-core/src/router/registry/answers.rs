//! What the registry has answered. A program may have a million keys, so a pair of resource and key is remembered by a
//! hash and not by its names. Two pairs with one hash would cost a warning, and never a lock.

use ::core::hash::BuildHasher;
use alloc::collections::{BTreeMap, BTreeSet};
use foldhash::quality::FixedState;
use palisade_types::{Key, Name};

use crate::api::Conflict;

/// How many pairs are remembered.
const PAIRS_MAX: usize = 1 << 20;

/// The hash of a resource and a key.
type Pair = u64;

#[derive(Debug)]
pub(super) struct Answers {
    hasher: FixedState,
    pairs: BTreeSet<Pair>,
    /// Of those in conflict: the other key, and how many keys there are.
    conflicts: BTreeMap<Pair, (Key, u32)>,
    pairs_max: usize,
}

impl Answers {
    pub(super) fn new(seed: u64) -> Answers {
        let (pairs, conflicts) = (BTreeSet::new(), BTreeMap::new());
        Answers { hasher: FixedState::with_seed(seed), pairs, conflicts, pairs_max: PAIRS_MAX }
    }

    pub(super) fn pair(&self, resource: &str, key: &str) -> Pair {
        self.hasher.hash_one((resource, key))
    }

    pub(super) fn contains(&self, pair: Pair) -> bool {
        self.pairs.contains(&pair)
    }

    pub(super) fn conflict(&self, pair: Pair, resource: &Name) -> Option<Conflict> {
        let (other, keys) = self.conflicts.get(&pair)?.clone();
        Some(Conflict { resource: resource.clone(), other, keys })
    }

    /// Remembers a new pair. At the bound it replaces its neighbour, which is as good as a random one. If the oldest
    /// went, a program that goes round a few keys too many would find none of them.
    pub(super) fn insert(&mut self, pair: Pair, conflict: Option<&Conflict>) {
        if self.pairs.len() >= self.pairs_max
            && let Some(&neighbour) = self.pairs.range(pair..).next().or(self.pairs.first())
        {
            self.pairs.remove(&neighbour);
            self.conflicts.remove(&neighbour);
        }
        self.pairs.insert(pair);
        if let Some(Conflict { other, keys, .. }) = conflict {
            self.conflicts.insert(pair, (other.clone(), *keys));
        }
    }

    pub(super) fn clear(&mut self) {
        self.pairs.clear();
        self.conflicts.clear();
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    /// Goes round so many keys, and counts those that must be asked for.
    fn round(answers: &mut Answers, keys: u32, conflict: Option<&Conflict>) -> usize {
        let is_new = |key: &u32| {
            let pair = answers.pair("db", &key.to_string());
            let is_new = !answers.contains(pair);
            if is_new {
                answers.insert(pair, conflict);
            }
            is_new
        };
        (0..keys).filter(is_new).count()
    }

    #[test]
    fn each_of_a_million_keys_is_asked_for_once() {
        let mut answers = Answers::new(1);
        assert_eq!([(); 2].map(|()| round(&mut answers, 1_000_000, None)), [1_000_000, 0]);
    }

    #[test]
    fn past_the_bound_memory_stays_and_most_keys_are_still_found() {
        let mut answers = Answers { pairs_max: 1_000, ..Answers::new(1) };
        let name = Name::new("db").unwrap();
        let conflict = Conflict { resource: name.clone(), other: name, keys: 2 };
        let asked = [(); 5].map(|()| round(&mut answers, 1_100, Some(&conflict)));
        assert!(asked[1..].iter().all(|asked| (100..400).contains(asked)), "{asked:?}");
        assert_eq!((answers.pairs.len(), answers.conflicts.len()), (1_000, 1_000));
    }

    #[test]
    fn a_pair_is_not_its_names_in_another_order_or_cut_elsewhere() {
        let answers = Answers::new(1);
        let pairs =
            [("ab", "c"), ("a", "bc"), ("c", "ab")].map(|(resource, key)| answers.pair(resource, key));
        assert_eq!(BTreeSet::from(pairs).len(), 3);
    }
}
