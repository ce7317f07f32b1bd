//! A bounded set of hashes, in which a lookup reads one small bucket.

use alloc::vec;
use alloc::vec::Vec;

/// The hash of a resource and a key. It is never [`EMPTY`].
pub(super) type Pair = u64;

pub(super) const EMPTY: Pair = 0;
const BUCKET_PAIRS: usize = 16;

#[derive(Debug)]
pub(super) struct Pairs {
    /// Their number is zero or a power of two.
    buckets: Vec<[Pair; BUCKET_PAIRS]>,
    buckets_max: usize,
    replaced: usize,
}

impl Pairs {
    /// A set that grows to `pairs_max`, which is a power of two.
    pub(super) fn new(pairs_max: usize) -> Pairs {
        Pairs { buckets: Vec::new(), buckets_max: pairs_max / BUCKET_PAIRS, replaced: 0 }
    }

    fn bucket_of(&self, pair: Pair) -> usize {
        pair as usize & self.buckets.len().saturating_sub(1)
    }

    pub(super) fn contains(&self, pair: Pair) -> bool {
        self.buckets.get(self.bucket_of(pair)).is_some_and(|bucket| bucket.contains(&pair))
    }

    /// Returns whether the pair is new. At the bound it replaces an arbitrary pair of its bucket. If the oldest went, a
    /// program that goes round a few keys too many would find none of them.
    pub(super) fn insert(&mut self, pair: Pair) -> bool {
        if self.contains(pair) {
            return false;
        }
        while self.add(pair).is_none() {
            if self.buckets.len() >= self.buckets_max {
                let at = self.bucket_of(pair);
                self.replaced = (self.replaced + 1) % BUCKET_PAIRS;
                self.buckets[at][self.replaced] = pair;
                break;
            }
            self.grow();
        }
        true
    }

    /// Returns `None` if the pair's bucket is full.
    fn add(&mut self, pair: Pair) -> Option<()> {
        let at = self.bucket_of(pair);
        self.buckets.get_mut(at)?.iter_mut().find(|slot| **slot == EMPTY).map(|slot| *slot = pair)
    }

    /// Splits each bucket in two, so all pairs fit.
    fn grow(&mut self) {
        let larger = vec![[EMPTY; BUCKET_PAIRS]; (2 * self.buckets.len()).max(1)];
        let pairs = ::core::mem::replace(&mut self.buckets, larger).into_iter().flatten();
        pairs.filter(|pair| *pair != EMPTY).for_each(|pair| _ = self.add(pair));
    }

    pub(super) fn clear(&mut self) {
        self.buckets = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::Rng;

    use super::*;

    /// Goes round so many pairs, and counts the new ones.
    fn round(pairs: &mut Pairs, count: usize) -> usize {
        let mut rng = Rng::new(1);
        (0..count).filter(|_| pairs.insert(rng.below(1 << 60) + 1)).count()
    }

    #[test]
    fn growing_loses_no_pair() {
        let mut pairs = Pairs::new(1 << 21);
        assert_eq!([(); 2].map(|()| round(&mut pairs, 50_000)), [50_000, 0]);
    }

    #[test]
    fn past_the_bound_memory_stays_and_most_pairs_are_still_found() {
        let mut pairs = Pairs::new(1_024);
        let new = [(); 5].map(|()| round(&mut pairs, 1_100));
        assert!(new[1..].iter().all(|new| (76..400).contains(new)), "{new:?}");
        assert_eq!(pairs.buckets.as_flattened().len(), 1_024);
    }
}
