//! Keeps the usage of each client and each limited prefix up to date.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use palisade_types::Key;

use crate::containers::prefix::with_prefix;
use crate::containers::slab::Slot;
use crate::containers::steps::{StepBudget, at_once};
use crate::machine::Machine;
use crate::records::access::InForce;
use crate::records::accounts::Accounts;
use crate::records::locks::Role;
use crate::records::tally::{Tally, Use};

/// The totals that a change of one key's note, runs or schedule is measured against.
#[derive(Clone, Copy)]
pub(crate) struct Kept {
    bytes: u64,
    schedules: usize,
}

impl Machine {
    /// Charges a session to the account of its present owner.
    pub(crate) fn join_account(&mut self, session: Slot) {
        let mut accounts = core::mem::take(&mut self.access.accounts);
        self.add_to_accounts(&mut accounts, session);
        self.access.accounts = accounts;
    }

    fn add_to_accounts(&self, accounts: &mut Accounts, session: Slot) {
        let (record, caller) = (&self.sessions.records[session], self.access.caller_of(session));
        let tag = record.owner.as_ref().filter(|_| self.access().is_none() && caller.is_anonymous());
        accounts.join(session, caller, tag);
        accounts.add_session(session, record, 1);
    }

    /// Adds a session's record to its account (1), or takes it out (-1).
    pub(crate) fn count_session(&mut self, session: Slot, sign: i64) {
        self.access.accounts.add_session(session, &self.sessions.records[session], sign);
    }

    /// Counts a change of a claim.
    #[inline]
    pub(crate) fn count_claim(&mut self, session: Slot, lock: Slot, what: Use, more: i64) {
        self.access.accounts.add(session, what, more);
        if let Some(tally) = &mut self.access.tally {
            tally.add(&self.locks.records[lock].key, what, more);
        }
    }

    pub(crate) fn kept(&self) -> Kept {
        let bytes = self.notes.share_bytes() + self.jobs.share_bytes();
        Kept { bytes, schedules: self.expectations.by_key.len() }
    }

    /// Charges a key with all that has changed since [`Machine::kept`] returned `before`.
    pub(crate) fn count_kept(&mut self, key: &Key, before: Kept) {
        let after = self.kept();
        self.access.count(None, key, Use::Bytes, after.bytes.cast_signed() - before.bytes.cast_signed());
        self.access.count(None, key, Use::Schedule, after.schedules as i64 - before.schedules as i64);
    }

    /// Counts the state of a snapshot.
    pub(crate) async fn count_all(&mut self, budget: &mut StepBudget) {
        self.access.accounts = self.accounts(budget).await;
        self.access.tally = self.tally(budget).await;
    }

    /// Counts again what a new policy charges differently. Unlike other work of a command, this grows with the state.
    pub(crate) fn recount(&mut self, is_first: bool) {
        let budget = &mut StepBudget::default();
        if is_first {
            self.access.accounts = at_once(self.accounts(budget));
        }
        match self.access.tally.as_mut().zip(self.access.in_force.as_ref()) {
            Some((tally, InForce { document, .. })) if tally.document.charges_like(document) => {
                tally.document = Arc::clone(document);
            }
            _ => self.access.tally = at_once(self.tally(budget)),
        }
    }

    async fn accounts(&self, budget: &mut StepBudget) -> Accounts {
        let mut accounts = Accounts::default();
        for (slot, session) in self.sessions.records.iter() {
            budget.one().await;
            self.add_to_accounts(&mut accounts, slot);
            for key in self.values.keys_of(session.opened) {
                budget.one().await;
                accounts.add(slot, Use::Bytes, self.values.find(key).map_or(0, |value| value.cost(key)));
            }
        }
        for claim in self.candidates.claims() {
            budget.one().await;
            accounts.add(self.claims.records[claim].session, Use::Bytes, self.candidates.bytes_of(claim));
        }
        accounts
    }

    async fn tally(&self, budget: &mut StepBudget) -> Option<Box<Tally>> {
        let document = &self.access()?.document;
        document.limits().iter().find(|limit| limit.prefix.is_some())?;
        let mut tally = Box::new(Tally { document: Arc::clone(document), by_prefix: BTreeMap::new() });
        for prefix in document.limited_keys().iter() {
            self.count_under(prefix, &mut tally, budget).await;
        }
        for claim in self.candidates.claims() {
            budget.one().await;
            let key = &self.locks.records[self.claims.records[claim].lock].key;
            tally.add(key, Use::Bytes, self.candidates.bytes_of(claim));
        }
        Some(tally)
    }

    async fn count_under(&self, prefix: &str, tally: &mut Tally, budget: &mut StepBudget) {
        for slot in self.locks.walk_slots(Some(prefix), None) {
            budget.one().await;
            let lock = &self.locks.records[slot];
            tally.add(&lock.key, Use::Key, (self.holding(slot) + lock.queue.len).into());
            tally.add(&lock.key, Use::Waiter, lock.queue.len.into());
            tally.add(&lock.key, Use::Kept, lock.has_reservation().into());
            if lock.has_note() || lock.role != Role::Lock {
                let bytes = self.notes.share_of(&lock.key) + self.jobs.share_of(&lock.key);
                tally.add(
                    &lock.key,
                    Use::Kept,
                    i64::from(lock.has_note()) + i64::from(lock.role != Role::Lock),
                );
                tally.add(&lock.key, Use::Bytes, bytes.cast_signed());
            }
        }
        for (key, value) in self.values.after(prefix, None) {
            budget.one().await;
            tally.add(key, if value.is_lasting() { Use::Kept } else { Use::Key }, 1);
            tally.add(key, Use::Bytes, value.cost(key));
        }
        for (key, _) in with_prefix(&self.expectations.by_key, prefix, None) {
            budget.one().await;
            tally.add(key, Use::Schedule, 1);
        }
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check_accounts(&self) {
        use alloc::vec::Vec;
        use palisade_types::usage::AccountKind;

        let budget = &mut StepBudget::default();
        let by_prefix = |tally: Option<&Tally>| tally.map(|tally| tally.by_prefix.clone());
        assert_eq!(
            by_prefix(self.access.tally.as_deref()),
            by_prefix(at_once(self.tally(budget)).as_deref()),
            "the accounts of prefixes have what the state holds"
        );
        let counted = at_once(self.accounts(budget));
        for kind in [AccountKind::Name, AccountKind::Owner] {
            let rows = |accounts: &Accounts| -> Vec<_> {
                accounts.list(kind, "", None).map(|(name, usage, _)| (name.clone(), *usage)).collect()
            };
            assert_eq!(rows(&self.access.accounts), rows(&counted), "each account has what its sessions use");
        }
    }
}
