//! Sorting that compiles quickly. Each use of the standard library's sorts compiles the whole algorithm again.

use alloc::vec::Vec;
use core::cmp::Ordering;

/// Stable sorts that share one copy of the algorithm. They allocate and are slower than the standard library's sorts,
/// so they are for short lists and rare requests.
pub trait CompactSort<T> {
    /// Gives the same order as `sort_by`.
    fn compact_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    /// Gives the same order as `sort_by_key`.
    fn compact_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.compact_sort_by(|a, b| key(a).cmp(&key(b)));
    }
}

impl<T> CompactSort<T> for [T] {
    fn compact_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        for (to, from) in swaps(self.len(), &|a, b| compare(&self[a], &self[b])).into_iter().enumerate() {
            self.swap(to, from);
        }
    }
}

/// For each position in turn, the position with which to swap it so that the list ends up sorted.
#[inline(never)]
fn swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    // An item is named by its position before the first swap.
    let mut order: Vec<usize> = (0..len).collect();
    let (mut position_of, mut item_at) = (order.clone(), order.clone());
    order.sort_by(|a, b| compare(*a, *b));
    for (to, next) in order.iter_mut().enumerate() {
        let (from, displaced) = (position_of[*next], item_at[to]);
        (position_of[displaced], item_at[from], *next) = (from, displaced, from);
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_list_gets_the_order_of_a_stable_sort() {
        for len in 0..=6 {
            for digits in 0..4_u32.pow(len) {
                let mut list: Vec<_> = (0..len).map(|at| (digits >> (2 * at) & 3, at)).collect();
                let mut expected = list.clone();
                expected.sort_by_key(|item| item.0);
                list.compact_sort_by_key(|item| item.0);
                assert_eq!(list, expected);
            }
        }
    }
}
