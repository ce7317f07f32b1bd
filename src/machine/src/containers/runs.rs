//! Sorts a run of names, and merges sorted runs.

use alloc::collections::BinaryHeap;
use alloc::collections::binary_heap::PeekMut;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// The bytes of a name that fit in a word beside its position.
const DIGIT: usize = 6;

/// Sorts positions by their names, which contain no zero byte.
pub(crate) fn sorted<'a>(
    positions: impl Iterator<Item = u16>,
    name_of: impl Fn(u16) -> &'a [u8],
) -> Vec<u16> {
    let mut words: Vec<u64> = positions.map(u64::from).collect();
    sort_from(&mut words, 0, &name_of);
    words.iter().map(|&word| word as u16).collect()
}

/// Sorts names that are equal up to `depth`. Comparing a few bytes at a time as numbers follows no pointers.
fn sort_from<'a>(words: &mut [u64], depth: usize, name_of: &impl Fn(u16) -> &'a [u8]) {
    for word in &mut *words {
        let rest = &name_of(*word as u16)[depth..];
        let bytes = rest.first_chunk().copied();
        let bytes = bytes.unwrap_or_else(|| core::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)));
        *word = u64::from_be_bytes(bytes) & !0xffff | *word & 0xffff;
    }
    words.sort_unstable();
    for equal in words.chunk_by_mut(|a, b| a >> 16 == b >> 16) {
        if equal.len() > 1 && equal[0].to_be_bytes()[DIGIT - 1] != 0 {
            sort_from(equal, depth + DIGIT, name_of);
        }
    }
}

/// The items of several ascending runs, in ascending order.
pub(crate) fn merged<T: Ord>(mut runs: Vec<impl Iterator<Item = T>>) -> impl Iterator<Item = T> {
    let mut heads: BinaryHeap<_> =
        runs.iter_mut().enumerate().filter_map(|(at, run)| Some(Reverse((run.next()?, at)))).collect();
    core::iter::from_fn(move || {
        let mut least = heads.peek_mut()?;
        let Reverse((item, run)) = &mut *least;
        Some(match runs[*run].next() {
            Some(next) => core::mem::replace(item, next),
            None => PeekMut::pop(least).0.0,
        })
    })
}

/// The same for two runs of different types.
pub(crate) fn merged_pair<T: Ord>(
    one: impl Iterator<Item = T>,
    other: impl Iterator<Item = T>,
) -> impl Iterator<Item = T> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    core::iter::from_fn(move || {
        one.next_if(|it| other.peek().is_none_or(|rival| it < rival)).or_else(|| other.next())
    })
}

#[cfg(test)]
mod tests {
    use palisade_types::Rng;

    use super::*;

    #[test]
    fn sorted_and_merged_runs_are_in_the_order_of_their_bytes() {
        let mut rng = Rng::new(1);
        let mut name = |_| -> Vec<u8> {
            (0..rng.between(1, 40))
                .map(|_| if rng.per_mille(930) { b'k' } else { rng.between(1, 255) as u8 })
                .collect()
        };
        let names: Vec<_> = (0..3_000).map(&mut name).collect();
        let name_of = |at: u16| &names[usize::from(at)][..];
        let runs =
            [0..0, 0..1, 1..1_000, 1_000..3_000].map(|run| sorted(run, name_of).into_iter().map(name_of));
        let mut expected = names.clone();
        expected.sort();
        assert!(merged(runs.into()).eq(&expected));
    }
}
