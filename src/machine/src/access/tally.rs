//! How much each name and each limited prefix uses. It follows from the state, and is no part of a snapshot.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};

use palisade_types::access::{Bounds, Document};
use palisade_types::{LimitKind, Name, Refusal};

use super::Access;
use crate::locks::Role;
use crate::machine::Machine;
use crate::session::Session;
use crate::slab::Slot;
use crate::steps::{StepBudget, at_once};

/// What is counted.
#[derive(Clone, Copy)]
pub(crate) enum Use {
    Session,
    /// A claim or an ephemeral key.
    Key,
    /// A claim in a queue, which is a key as well.
    Waiter,
    /// A note, a job or a lasting key. If they counted as keys, a full prefix would refuse the claim that removes a note.
    Kept,
}

type Usage = [i32; 4];

impl Use {
    /// The refusal of one more, if its bound is reached.
    fn over(self, usage: &Usage, bounds: Bounds, of: &str, whom: &str) -> Option<Refusal> {
        let (what, bound) = match self {
            Use::Session => ("sessions", bounds.sessions?),
            Use::Key => ("keys", bounds.keys?),
            Use::Waiter => ("waiters", bounds.waiters?),
            Use::Kept => ("notes, jobs and lasting keys", bounds.keys?),
        };
        (i64::from(usage[self as usize]) >= i64::from(bound)).then(|| Refusal::QuotaExceeded {
            what: LimitKind::AccessDocument.labelled(format!("the number of {what} {of} {whom:?}")),
            limit: bound.into(),
        })
    }
}

#[derive(Debug)]
pub(crate) struct Tally {
    /// Only its limits matter here.
    document: Arc<Document>,
    /// Without the names that use nothing.
    by_name: BTreeMap<Name, Usage>,
    /// By the place of the limit.
    by_prefix: Vec<Usage>,
}

impl PartialEq for Tally {
    fn eq(&self, other: &Tally) -> bool {
        self.by_name == other.by_name && self.by_prefix == other.by_prefix
    }
}

impl Tally {
    fn add_to_name(&mut self, name: &Name, what: Use, more: i32) {
        let usage = self.by_name.entry(name.clone()).or_default();
        usage[what as usize] += more;
        if *usage == Usage::default() {
            self.by_name.remove(name);
        }
    }

    fn add_to_prefixes(&mut self, key: &str, what: Use, more: i32) {
        for (at, ..) in self.document.limits_over(key) {
            self.by_prefix[at][what as usize] += more;
        }
    }

    /// All that a session's record adds to its name. Once it has ended, those are only the locks that it still holds.
    fn add_session(&mut self, name: &Name, session: &Session, sign: i32) {
        self.add_to_name(name, Use::Session, sign * i32::from(session.is_live()));
        self.add_to_name(name, Use::Key, sign * session.keys() as i32);
        self.add_to_name(name, Use::Waiter, sign * session.waiting() as i32);
    }
}

impl Access {
    #[inline]
    pub(crate) fn has_bounds(&self) -> bool {
        self.tally.is_some()
    }

    /// Counts a change under the prefixes of a key, and under the name of a session.
    #[inline]
    pub(crate) fn count(&mut self, session: Option<Slot>, key: &Name, what: Use, more: i32) {
        if self.has_bounds() {
            self.add(session, key, what, more);
        }
    }

    #[inline(never)]
    fn add(&mut self, session: Option<Slot>, key: &str, what: Use, more: i32) {
        let Some(mut tally) = self.tally.take() else { return };
        tally.add_to_prefixes(key, what, more);
        if let Some(session) = session {
            tally.add_to_name(self.caller_of(session).name(), what, more);
        }
        self.tally = Some(tally);
    }

    /// Why a name may not have one more.
    pub(crate) fn over_name(&self, name: &Name, bounds: Bounds, what: Use) -> Option<Refusal> {
        what.over(self.tally.as_ref()?.by_name.get(name).unwrap_or(&Usage::default()), bounds, "of", name)
    }

    /// Why a key may not be one more under its prefixes.
    pub(crate) fn over_prefix(&self, key: &str, what: Use) -> Option<Refusal> {
        let tally = self.tally.as_ref()?;
        tally
            .document
            .limits_over(key)
            .find_map(|(at, prefix, bounds)| what.over(&tally.by_prefix[at], bounds, "under", prefix))
    }

    /// Both, for a key of a session.
    pub(crate) fn over_bounds(&mut self, session: Slot, key: &str, what: Use) -> Option<Refusal> {
        let bounds = self.rights_of(session)?.bounds();
        self.over_name(self.caller_of(session).name(), bounds, what).or_else(|| self.over_prefix(key, what))
    }

    /// The same for several keys that come together. A lasting key counts for no name.
    pub(crate) fn over_bounds_of_all(&mut self, session: Slot, keys: &[(&str, Use)]) -> Option<Refusal> {
        let (&(key, what), others) = keys.split_first().filter(|_| self.has_bounds())?;
        let owner = matches!(what, Use::Key).then_some(session);
        let refusal = match owner {
            Some(owner) => self.over_bounds(owner, key, what),
            None => self.over_prefix(key, what),
        };
        refusal.or_else(|| {
            self.add(owner, key, what, 1);
            let refusal = self.over_bounds_of_all(session, others);
            self.add(owner, key, what, -1);
            refusal
        })
    }
}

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
    pub(super) fn tally_at_once(&self) -> Option<Box<Tally>> {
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
        for slot in self.locks.walk(Some(prefix), None) {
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
