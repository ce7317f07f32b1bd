//! How much each client and each limited prefix uses. It follows from the state, and is no part of a snapshot.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::access::{Bounds, Document};
use palisade_types::limits::CLEANUP_SESSIONS_MAX;
use palisade_types::usage::{AccountKind, Quota};
use palisade_types::{Name, Refusal};

use crate::containers::slab::Slot;
use crate::records::access::Access;

/// What is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    Session,
    /// A claim or an ephemeral key.
    Key,
    /// A claim in a queue, which is a key as well.
    Waiter,
    /// A note, a job, a reservation or a lasting key. If they counted as keys, a full prefix would refuse the claim
    /// that removes a note.
    Kept,
    /// The size of values, notes and jobs, as the account of the state counts it.
    Bytes,
    /// The record of a job's schedule, which can exist before the job has run.
    Schedule,
    /// A session for deleting keys, which is a session as well.
    Cleanup,
}

pub(crate) type Usage = [i64; 7];

impl Use {
    pub(crate) fn quota(self) -> Quota {
        match self {
            Use::Session | Use::Cleanup => Quota::Sessions,
            Use::Key => Quota::Keys,
            Use::Waiter => Quota::Waiters,
            Use::Kept | Use::Schedule => Quota::StoredKeys,
            Use::Bytes => Quota::Bytes,
        }
    }

    /// The bound that `more` would exceed. `used` is only asked if there is a bound.
    #[inline]
    fn over<'a>(self, more: u64, bounds: &Bounds, used: impl FnOnce() -> Option<&'a Usage>) -> Option<u64> {
        let bound = bounds.get(self.quota())?;
        let used = used().map_or(0, |usage| usage[self as usize].cast_unsigned());
        (used.saturating_add(more) > bound).then_some(bound)
    }
}

/// The accounts of the prefixes that a policy limits.
#[derive(Debug)]
pub(crate) struct Tally {
    /// Only its limits matter here.
    pub(crate) document: Arc<Document>,
    /// Without the prefixes that use nothing.
    pub(crate) by_prefix: BTreeMap<String, Usage>,
}

impl Tally {
    pub(crate) fn add(&mut self, key: &str, what: Use, more: i64) {
        for prefix in self.document.accounts_over(key).filter(|_| more != 0) {
            match self.by_prefix.get_mut(prefix) {
                Some(usage) => {
                    usage[what as usize] += more;
                    if *usage == Usage::default() {
                        self.by_prefix.remove(prefix);
                    }
                }
                None => self.by_prefix.entry(prefix.into()).or_default()[what as usize] = more,
            }
        }
    }
}

impl Access {
    /// Whether the policy has any limit.
    #[inline]
    pub(crate) fn has_bounds(&self) -> bool {
        self.in_force.as_ref().is_some_and(|it| !it.document.limits().is_empty())
    }

    /// Counts a change under the prefixes of a key, and in the account of a session.
    #[inline]
    pub(crate) fn count(&mut self, session: Option<Slot>, key: &str, what: Use, more: i64) {
        if let Some(session) = session {
            self.accounts.add(session, what, more);
        }
        if let Some(tally) = &mut self.tally {
            tally.add(key, what, more);
        }
    }

    /// Why a name may not have one more session.
    pub(crate) fn over_sessions(&self, name: &Name, bounds: Bounds, is_cleanup: bool) -> Option<Refusal> {
        let used = || self.accounts.of_name(name);
        let bound = Use::Session.over(1, &bounds, used)?;
        let cleanups = used().map_or(0, |usage| usage[Use::Cleanup as usize]);
        let has_room = cleanups < bounds.sessions?.min(CLEANUP_SESSIONS_MAX).into();
        (!is_cleanup || !has_room).then(|| Quota::Sessions.exceeded(AccountKind::Name, name, bound))
    }

    /// Why the prefixes of a key may not have `more`.
    #[inline]
    pub(crate) fn over_prefix(&self, key: &str, what: Use, more: u64) -> Option<Refusal> {
        let Tally { document, by_prefix } = self.tally.as_deref().filter(|_| more > 0)?;
        document.limits_over(key).find_map(|(_, prefix, bounds)| {
            let bound = what.over(more, &bounds, || by_prefix.get(prefix))?;
            Some(what.quota().exceeded(AccountKind::Prefix, prefix, bound))
        })
    }

    /// The prefixes of a key that may not have so many more bytes.
    pub(crate) fn prefixes_without_room<'a>(&'a self, key: &'a str, more: u64) -> Vec<&'a str> {
        let Some(Tally { document, by_prefix }) = self.tally.as_deref() else { return Vec::new() };
        let full = document.limits_over(key).filter(|&(_, prefix, bounds)| {
            Use::Bytes.over(more, &bounds, || by_prefix.get(prefix)).is_some()
        });
        full.map(|(_, prefix, _)| prefix).collect()
    }

    /// Whether a key counts toward the quotas of this prefix.
    pub(crate) fn charges(&self, prefix: &str, key: &str) -> bool {
        self.tally.iter().any(|tally| tally.document.accounts_over(key).any(|it| it == prefix))
    }

    /// Why the name of a session, or the prefixes of its key, may not have `more`.
    #[inline]
    pub(crate) fn over_bounds(&mut self, session: Slot, key: &str, what: Use, more: u64) -> Option<Refusal> {
        if more == 0 {
            return None;
        }
        let bounds = self.rights_of(session)?.bounds();
        match what.over(more, &bounds, || Some(self.accounts.of_session(session))) {
            Some(bound) => {
                Some(what.quota().exceeded(AccountKind::Name, self.caller_of(session).name(), bound))
            }
            None => self.over_prefix(key, what, more),
        }
    }

    /// The same for several additions that come together. A lasting key has no session.
    pub(crate) fn over_bounds_of_all(
        &mut self,
        additions: &[(Option<Slot>, &str, Use, u64)],
    ) -> Option<Refusal> {
        let (&(owner, key, what, more), others) = additions.split_first().filter(|_| self.has_bounds())?;
        let refusal = match owner {
            Some(owner) => self.over_bounds(owner, key, what, more),
            None => self.over_prefix(key, what, more),
        };
        refusal.or_else(|| {
            self.count(owner, key, what, more.cast_signed());
            let refusal = self.over_bounds_of_all(others);
            self.count(owner, key, what, -more.cast_signed());
            refusal
        })
    }
}
