//! What nobody needs any more, taken apart in steps: to drop a state of a million keys or the tables of
//! 200,000 sessions at once would hold up whoever does it for a good part of a second.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

/// Things that are to be dropped. Each iterator drops one at a time, and says how many records that was.
#[derive(Default)]
pub struct Garbage(pub(crate) VecDeque<Box<dyn Iterator<Item = usize> + Send + Sync>>);

/// Records of a step.
pub(crate) const STEP: usize = 2_048;

impl Garbage {
    /// Adds all things of a table.
    pub fn add<T>(&mut self, things: T)
    where
        T: IntoIterator<IntoIter: Send + Sync + 'static, Item: 'static>,
    {
        self.0.push_back(Box::new(things.into_iter().map(|_| 1)));
    }

    /// Whether nothing is left.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Drops a bounded number of things.
    pub fn drop_some(&mut self) {
        let mut dropped = 0;
        while dropped < STEP
            && let Some(count) = self.next()
        {
            dropped += count;
        }
    }
}

impl Iterator for Garbage {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        loop {
            match self.0.front_mut()?.next() {
                Some(count) => return Some(count),
                None => drop(self.0.pop_front()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::sync::Arc;
    use alloc::vec;

    #[test]
    fn a_step_drops_some_and_in_the_end_all_are_gone() {
        let (thing, mut garbage) = (Arc::new(()), Garbage::default());
        garbage.add(vec![thing.clone(); 10_000]);
        garbage.add(vec![thing.clone(); 10]);
        let mut before = Arc::strong_count(&thing);
        while !garbage.is_empty() {
            garbage.drop_some();
            let now = Arc::strong_count(&thing);
            assert!(now < before && before - now < 3_000, "{before}, then {now}");
            before = now;
        }
        assert_eq!(before, 1);
    }
}
