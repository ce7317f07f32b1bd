//! O4: the ledger that hosts keep outside the cluster. No run begins after any host has learned that its slot is done,
//! and no host learns that before a run has succeeded.

use std::collections::BTreeSet;

use super::{Checked, demand};

/// What the hosts did with the slots of their job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    /// Runs that began.
    pub begun: u64,
    /// Runs whose job failed.
    pub failed: u64,
    /// Runs whose job succeeded, whether or not the cluster recorded it.
    pub successes: u64,
    /// Times that a host ran nothing, because its slot was done.
    pub skipped: u64,
    /// The slots with a success.
    pub succeeded: BTreeSet<u64>,
    /// The slots that the cluster has called done.
    pub acknowledged: BTreeSet<u64>,
}

impl Ledger {
    /// A host starts the job. If an operator has `ousted` it meanwhile, it cannot know, and nothing is promised.
    ///
    /// # Errors
    /// O4.
    pub fn on_begun(&mut self, slot: u64, ousted: bool) -> Checked {
        self.begun += 1;
        demand(ousted || !self.acknowledged.contains(&slot), "O4", || {
            format!("a run of slot {slot} begins after an acknowledged success")
        })
    }

    /// A job exits.
    pub fn on_exit(&mut self, slot: u64, status: u8) {
        if status == 0 {
            self.successes += 1;
            self.succeeded.insert(slot);
        } else {
            self.failed += 1;
        }
    }

    /// A host learns that a slot is done.
    ///
    /// # Errors
    /// O4.
    pub fn on_done(&mut self, slot: u64) -> Checked {
        self.acknowledged.insert(slot);
        demand(self.succeeded.contains(&slot), "O4", || format!("slot {slot} is done without a success"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_may_run_again_only_until_its_success_is_acknowledged() {
        let mut ledger = Ledger::default();
        ledger.on_exit(1, 0);
        assert_eq!(ledger.on_begun(1, false), Ok(()));
        assert_eq!(ledger.on_done(1), Ok(()));
        assert_eq!(ledger.on_begun(2, false), Ok(()));
        assert_eq!(ledger.on_begun(1, false).unwrap_err().rule, "O4");
    }

    #[test]
    fn a_slot_that_is_done_without_a_success_is_found() {
        let mut ledger = Ledger::default();
        ledger.on_exit(1, 3);
        assert_eq!(ledger.on_done(1).unwrap_err().rule, "O4");
    }
}
