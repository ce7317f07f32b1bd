//! Frees a whole machine in steps, by handing each of its parts to the garbage list.

use alloc::boxed::Box;

use crate::containers::garbage::{Garbage, STEP};
use crate::containers::steps::Steps;
use crate::machine::Machine;
use crate::snapshot::SnapshotFault;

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
        self.offers.discard(garbage);
        self.jobs.discard(garbage);
        self.pools.discard(garbage);
        self.service.discard(garbage);
        self.reservations.discard(garbage);
        self.expectations.by_key.discard(garbage);
        self.changes.discard(garbage);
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
