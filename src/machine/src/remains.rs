//! What nobody needs any more, taken apart in steps: to drop a state of a million keys or the tables of
//! 200,000 sessions at once would hold up whoever does it for a good part of a second.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use crate::machine::Machine;
use crate::snapshot::SnapshotFault;
use crate::steps::Steps;

/// Things that are to be dropped. Each iterator drops one at a time, and says how many records that was.
#[derive(Default)]
pub struct Remains(VecDeque<Box<dyn Iterator<Item = usize> + Send + Sync>>);

/// Records of a step.
const STEP: usize = 2_048;

impl Remains {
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

impl Iterator for Remains {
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

impl Machine {
    /// Takes another machine apart in steps: one that this takes the place of, or that came to nothing.
    pub fn discard(&mut self, other: Machine) {
        other.take_apart(&mut self.remains);
    }

    /// The same for one that is still being made. It is made to its end, the only way to stop between steps.
    pub fn discard_unfinished(&mut self, work: Steps<Result<Machine, SnapshotFault>>) {
        let (mut work, mut remains) = (Some(work), Remains::default());
        self.remains.0.push_back(Box::new(core::iter::from_fn(move || {
            let Some(steps) = &mut work else { return remains.next() };
            if let Some(done) = steps.step() {
                work = None;
                if let Ok(machine) = done {
                    machine.take_apart(&mut remains);
                }
            }
            Some(STEP)
        })));
    }

    fn take_apart(self, remains: &mut Remains) {
        let Machine { sessions, ended, locks, claims, holders, candidates, acts, values, .. } = self;
        sessions.discard(remains);
        self.access.discard(remains);
        ended.discard(remains);
        locks.discard(remains);
        claims.discard(remains);
        holders.discard(remains);
        candidates.discard(remains);
        remains.add(acts.into_iter());
        values.discard(remains);
        self.resources.discard(remains);
        self.notes.by_key.discard(remains);
        self.jobs.discard(remains);
        self.pools.discard(remains);
        self.lost.discard(remains);
        self.roll.discard(remains);
        remains.0.extend(self.remains.0);
    }

    /// Whether there is something left that was discarded, or copied for a snapshot and not needed.
    pub fn has_remains(&self) -> bool {
        !self.remains.is_empty()
    }

    /// Drops a bounded part of that.
    pub fn drop_remains(&mut self) {
        self.remains.drop_some();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::sync::Arc;
    use alloc::vec;

    #[test]
    fn a_step_drops_some_and_in_the_end_all_are_gone() {
        let (thing, mut remains) = (Arc::new(()), Remains::default());
        remains.add(vec![thing.clone(); 10_000]);
        remains.add(vec![thing.clone(); 10]);
        let mut before = Arc::strong_count(&thing);
        while !remains.is_empty() {
            remains.drop_some();
            let now = Arc::strong_count(&thing);
            assert!(now < before && before - now < 3_000, "{before}, then {now}");
            before = now;
        }
        assert_eq!(before, 1);
    }
}
