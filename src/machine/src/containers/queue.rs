//! A queue in segments: one that has all in one piece is copied as a whole each time it outgrows its room.

use alloc::collections::VecDeque;

/// The most items of a segment.
const SEGMENT: usize = 1 << 10;

/// Grows at its end, shrinks at its front, and is never changed between.
pub(crate) struct Queue<T> {
    /// All but the first and the last are full, and none is empty.
    segments: VecDeque<VecDeque<T>>,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue { segments: VecDeque::new() }
    }
}

impl<T> Queue<T> {
    pub(crate) fn len(&self) -> usize {
        let ends = [self.segments.front(), self.segments.back()].map(|end| end.map_or(0, VecDeque::len));
        match self.segments.len() {
            0 | 1 => ends[0],
            more => ends[0] + (more - 2) * SEGMENT + ends[1],
        }
    }

    pub(crate) fn push_back(&mut self, item: T) {
        match self.segments.back_mut() {
            Some(last) if last.len() < SEGMENT => last.push_back(item),
            _ => self.segments.push_back(VecDeque::from([item])),
        }
    }

    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let first = self.segments.front_mut()?;
        let item = first.pop_front();
        if first.is_empty() {
            self.segments.pop_front();
        }
        item
    }

    pub(crate) fn get(&self, at: usize) -> Option<&T> {
        let first = self.segments.front()?;
        match at.checked_sub(first.len()) {
            None => first.get(at),
            Some(behind) => self.segments.get(1 + behind / SEGMENT)?.get(behind % SEGMENT),
        }
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.segments.iter().flatten()
    }

    pub(crate) fn into_iter(self) -> impl Iterator<Item = T> {
        self.segments.into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::Rng;

    #[test]
    fn it_is_a_plain_queue() {
        let mut rng = Rng::new(8);
        let (mut queue, mut plain) = (Queue::default(), VecDeque::new());
        for round in 0..40_000_u64 {
            let growing = round % 20_000 < 12_000;
            if rng.per_mille(if growing { 800 } else { 200 }) {
                queue.push_back(round);
                plain.push_back(round);
            } else {
                assert_eq!(queue.pop_front(), plain.pop_front());
            }
            let at = rng.below(plain.len() as u64 + 2) as usize;
            assert_eq!((queue.len(), queue.get(at)), (plain.len(), plain.get(at)));
        }
        assert!(queue.iter().eq(&plain) && queue.into_iter().eq(plain));
    }
}
