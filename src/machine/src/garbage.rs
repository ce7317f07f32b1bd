//! What nobody needs any more, taken apart in steps: to drop a state of a million keys or the tables of
//! 200,000 sessions at once would hold up whoever does it for a good part of a second.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use crate::machine::Machine;
use crate::snapshot::SnapshotFault;
use crate::steps::Steps;

/// Things that are to be dropped. Each iterator drops one at a time, and says how many records that was.
#[derive(Default)]
pub struct Garbage(VecDeque<Box<dyn Iterator<Item = usize> + Send + Sync>>);

/// Records of a step.
const STEP: usize = 2_048;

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

impl Machine {
    /// Takes another machine apart in steps: one that this takes the place of, or that came to nothing.
    pub fn discard(&mut self, other: Machine) {
        other.take_apart(&mut self.garbage);
    }

    /// The same for one that is still being made. It is made to its end, the only way to stop between steps.
    pub fn discard_unfinished(&mut self, work: Steps<Result<Machine, SnapshotFault>>) {
        let (mut work, mut garbage) = (Some(work), Garbage::default());
        self.garbage.0.push_back(Box::new(core::iter::from_fn(move || {
            let Some(steps) = &mut work else { return garbage.next() };
            if let Some(done) = steps.step() {
                work = None;
                if let Ok(machine) = done {
                    machine.take_apart(&mut garbage);
                }
            }
            Some(STEP)
        })));
    }

    fn take_apart(self, garbage: &mut Garbage) {
        let Machine { sessions, ended, locks, claims, holders, candidates, acts, values, .. } = self;
        sessions.discard(garbage);
        self.access.discard(garbage);
        ended.discard(garbage);
        locks.discard(garbage);
        claims.discard(garbage);
        holders.discard(garbage);
        candidates.discard(garbage);
        garbage.add(acts.into_iter());
        values.discard(garbage);
        self.resources.discard(garbage);
        self.notes.by_key.discard(garbage);
        self.jobs.discard(garbage);
        self.pools.discard(garbage);
        self.service.discard(garbage);
        garbage.add(self.deaths);
        self.lost.discard(garbage);
        self.receipts.discard(garbage);
        self.roll.discard(garbage);
        garbage.0.extend(self.garbage.0);
    }

    /// Whether there is something left that was discarded, or copied for a snapshot and not needed.
    pub fn has_garbage(&self) -> bool {
        !self.garbage.is_empty()
    }

    /// Drops a bounded part of that.
    pub fn drop_garbage(&mut self) {
        self.garbage.drop_some();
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
