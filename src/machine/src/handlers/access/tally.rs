//! Keeps the usage of each name and each limited prefix up to date.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;

use crate::containers::slab::Slot;
use crate::containers::steps::{StepBudget, at_once};
use crate::machine::Machine;
use crate::records::locks::Role;
use crate::records::tally::{Tally, Usage, Use};

impl Machine {
    /// Adds a session's record to the count of its name (1), or takes it out (-1).
    pub(crate) fn count_session(&mut self, session: Slot, sign: i32) {
        let Some(mut tally) = self.access.tally.take() else { return };
        tally.add_session(self.access.caller_of(session).name(), &self.sessions.records[session], sign);
        self.access.tally = Some(tally);
    }

    /// Counts a change of a claim.
    #[inline]
    pub(crate) fn count_claim(&mut self, session: Slot, lock: Slot, what: Use, more: i32) {
        if self.access.has_bounds() {
            self.access.add(Some(session), &self.locks.records[lock].key, what, more);
        }
    }

    /// Counts the state of a snapshot.
    pub(crate) async fn count_all(&mut self, budget: &mut StepBudget) {
        self.access.tally = self.tally(budget).await;
    }

    /// Unlike other work of a command, this grows with the state. It runs when the limits of the document change.
    pub(crate) fn tally_at_once(&self) -> Option<Box<Tally>> {
        at_once(self.tally(&mut StepBudget::default()))
    }

    async fn tally(&self, budget: &mut StepBudget) -> Option<Box<Tally>> {
        let document = &self.access()?.document;
        let limits = document.limits();
        limits
            .iter()
            .find_map(|limit| limit.bounds.sessions.or(limit.bounds.keys).or(limit.bounds.waiters))?;
        let by_prefix = vec![Usage::default(); limits.len()];
        let mut tally =
            Box::new(Tally { document: Arc::clone(document), by_name: BTreeMap::new(), by_prefix });
        for (slot, session) in self.sessions.records.iter() {
            budget.one().await;
            tally.add_session(self.access.caller_of(slot).name(), session, 1);
        }
        for (limit, usage) in limits.iter().zip(&mut tally.by_prefix) {
            if let Some(prefix) = &limit.prefix {
                *usage = self.usage_under(prefix, budget).await;
            }
        }
        Some(tally)
    }

    async fn usage_under(&self, prefix: &str, budget: &mut StepBudget) -> Usage {
        let mut usage = Usage::default();
        for slot in self.locks.walk_slots(Some(prefix), None) {
            budget.one().await;
            let lock = &self.locks.records[slot];
            usage[Use::Key as usize] += (self.holding(slot) + lock.queue.len) as i32;
            usage[Use::Waiter as usize] += lock.queue.len as i32;
            usage[Use::Kept as usize] += i32::from(lock.has_note()) + i32::from(lock.role != Role::Lock);
        }
        for (_, value) in self.values.after(prefix, None) {
            budget.one().await;
            usage[if value.is_lasting() { Use::Kept } else { Use::Key } as usize] += 1;
        }
        usage
    }
}
