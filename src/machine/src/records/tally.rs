//! How much each name and each limited prefix uses. It follows from the state, and is no part of a snapshot.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::access::{Bounds, Document};
use palisade_types::{LimitKind, Name, Refusal};

use crate::containers::slab::Slot;
use crate::records::access::Access;
use crate::records::session::Session;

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

pub(crate) type Usage = [i32; 4];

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
    pub(crate) document: Arc<Document>,
    /// Without the names that use nothing.
    pub(crate) by_name: BTreeMap<Name, Usage>,
    /// By the place of the limit.
    pub(crate) by_prefix: Vec<Usage>,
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
    pub(crate) fn add_session(&mut self, name: &Name, session: &Session, sign: i32) {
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
    pub(crate) fn add(&mut self, session: Option<Slot>, key: &str, what: Use, more: i32) {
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
