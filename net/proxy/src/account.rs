//! What each name has in progress at this port, within the quotas of the access policy.
//!
//! The nodes cannot count this. They see a few connections for all requests of a token, and one watch for all that are
//! equal.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use palisade_types::Name;
use palisade_types::usage::{AccountKind, Amounts, Quota};

use crate::problem::Problem;
use crate::sync::lock;

/// The accounts that an entry or a request refers to.
#[derive(Default)]
pub(crate) struct Accounts(Mutex<BTreeMap<Name, Weak<Account>>>);

impl Accounts {
    pub(crate) fn of(&self, name: &Name) -> Arc<Account> {
        let mut all = lock(&self.0);
        all.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let account = Arc::new(Account { name: name.clone(), counts: Mutex::default() });
            all.insert(name.clone(), Arc::downgrade(&account));
            account
        })
    }

    pub(crate) fn sweep(&self) {
        lock(&self.0).retain(|_, account| account.strong_count() > 0);
    }
}

/// Shared by all tokens of one name.
pub(crate) struct Account {
    pub(crate) name: Name,
    counts: Mutex<Counts>,
}

/// Counted even without quotas, so that a new quota finds the watches that are already open.
#[derive(Default)]
struct Counts {
    requests: u64,
    watches: u64,
    quotas: Amounts,
}

impl Counts {
    fn of(&mut self, quota: Quota) -> &mut u64 {
        if quota == Quota::Watches { &mut self.watches } else { &mut self.requests }
    }

    /// The quota that leaves no room for one more, and its value. An HTTP watch occupies a connection, so it counts as
    /// one unless watches have a quota of their own.
    fn reached(&self, quota: Quota) -> Option<(Quota, u64)> {
        let (quota, used) = match self.quotas[Quota::Watches] {
            Some(_) if quota == Quota::Watches => (quota, self.watches),
            Some(_) => (Quota::Connections, self.requests),
            None => (Quota::Connections, self.requests + self.watches),
        };
        self.quotas[quota].filter(|limit| used >= *limit).map(|limit| (quota, limit))
    }
}

impl Account {
    pub(crate) fn set_quotas(&self, quotas: Amounts) {
        lock(&self.counts).quotas = quotas;
    }

    /// Counts a watch for [`Quota::Watches`], and any other request for [`Quota::Connections`].
    pub(crate) fn charge(self: Arc<Self>, quota: Quota) -> Charge {
        let mut counts = lock(&self.counts);
        let reached = counts.reached(quota);
        *counts.of(quota) += u64::from(reached.is_none());
        drop(counts);
        match reached {
            Some((quota, limit)) => Charge::Over(Box::new(self.refusal(quota, limit))),
            None => Charge::Counted(self, quota),
        }
    }

    /// As at a node, a client retries if it gets no connection, and fails if it gets no watch.
    fn refusal(&self, quota: Quota, limit: u64) -> Problem {
        let refusal = quota.exceeded(AccountKind::Name, self.name.as_str(), limit);
        match quota {
            Quota::Watches => refusal.into(),
            _ => Problem::busy(refusal).because("access_policy"),
        }
    }
}

/// How a request stands to the quotas of its caller's name.
pub(crate) enum Charge {
    Free,
    /// It counts until this is dropped.
    Counted(Arc<Account>, Quota),
    /// It may go on only if it releases or deletes something.
    Over(Box<Problem>),
}

impl Charge {
    pub(crate) fn check(&self) -> Result<(), Problem> {
        if let Charge::Over(problem) = self { Err(Problem::clone(problem)) } else { Ok(()) }
    }

    /// The charge of a call in this batch. The whole batch occupies one connection.
    pub(crate) fn of_part(&self) -> Charge {
        if let Charge::Over(problem) = self { Charge::Over(problem.clone()) } else { Charge::Free }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if let Charge::Counted(account, quota) = self {
            *lock(&account.counts).of(*quota) -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(account: &Arc<Account>, quota: Quota) -> Vec<Charge> {
        (0..10).map(|_| Arc::clone(account).charge(quota)).filter(|charge| charge.check().is_ok()).collect()
    }

    fn quotas(watches: Option<u64>, connections: Option<u64>) -> Amounts {
        Amounts::of(|quota| if quota == Quota::Watches { watches } else { connections })
    }

    #[test]
    fn a_watch_counts_as_a_connection_unless_watches_have_a_quota() {
        let account = Accounts::default().of(&Name::new("token:a").unwrap());
        for (watches, connections, expected) in [
            (None, None, [10, 10]),
            (Some(5), None, [5, 10]),
            (Some(5), Some(3), [5, 3]),
            (None, Some(3), [3, 0]),
        ] {
            account.set_quotas(quotas(watches, connections));
            let held = [Quota::Watches, Quota::Connections].map(|quota| fill(&account, quota));
            assert_eq!(held.each_ref().map(Vec::len), expected);
        }
    }

    #[test]
    fn a_new_quota_counts_what_is_open_and_an_unused_account_is_forgotten() {
        let (accounts, name) = (Accounts::default(), Name::new("token:a").unwrap());
        let open = fill(&accounts.of(&name), Quota::Watches);
        accounts.sweep();
        accounts.of(&name).set_quotas(quotas(Some(12), None));
        assert_eq!(fill(&accounts.of(&name), Quota::Watches).len(), 2);
        drop(open);
        accounts.sweep();
        assert!(lock(&accounts.0).is_empty());
    }
}
