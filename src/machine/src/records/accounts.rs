//! The accounts to which sessions are charged: one for each name, or without a policy for each owner tag.
//!
//! Every acquire changes an account, so a session finds its own by a number and not by a name.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::limits::is_for_cleanup;
use palisade_types::usage::AccountKind;
use palisade_types::{Caller, Name};

use crate::containers::garbage::Garbage;
use crate::containers::prefix::with_prefix;
use crate::containers::slab::Slot;
use crate::records::session::Session;
use crate::records::tally::{Usage, Use};

struct Entry {
    usage: Usage,
    /// The records of sessions that are charged here, including those of ended sessions that still hold a key.
    records: u32,
    /// The owner tag, if the account is not that of the caller's name.
    tag: Option<Name>,
    /// The client of one of the sessions. Its names decide which quotas are shown.
    caller: Arc<Caller>,
}

#[derive(Clone, Copy, Default)]
struct Charge {
    account: u32,
    /// The bytes of an ended session no longer count for its name.
    is_live: bool,
    bytes: i64,
}

#[derive(Default)]
pub(crate) struct Accounts {
    by_name: BTreeMap<Name, u32>,
    by_tag: BTreeMap<Name, u32>,
    entries: Vec<Entry>,
    free: Vec<u32>,
    /// By the place of the session's record.
    charges: Vec<Charge>,
}

impl Accounts {
    /// Gives a session an account. The session's usage is added separately.
    pub(crate) fn join(&mut self, session: Slot, caller: &Arc<Caller>, tag: Option<&Name>) {
        let index = if tag.is_some() { &mut self.by_tag } else { &mut self.by_name };
        let account = *index.entry(tag.unwrap_or(caller.name()).clone()).or_insert_with(|| {
            let entry =
                Entry { usage: Usage::default(), records: 0, tag: tag.cloned(), caller: caller.clone() };
            let account = self.free.pop().unwrap_or(self.entries.len() as u32);
            match self.entries.get_mut(account as usize) {
                Some(unused) => *unused = entry,
                None => self.entries.push(entry),
            }
            account
        });
        self.entries[account as usize].records += 1;
        self.charges.resize(self.charges.len().max(session as usize + 1), Charge::default());
        self.charges[session as usize].account = account;
    }

    /// Takes a session out of its account, after its usage has been subtracted.
    pub(crate) fn leave(&mut self, session: Slot) {
        let account = self.charges[session as usize].account;
        let entry = &mut self.entries[account as usize];
        entry.records -= 1;
        if entry.records == 0 {
            match &entry.tag {
                Some(tag) => self.by_tag.remove(tag),
                None => self.by_name.remove(entry.caller.name()),
            };
            self.free.push(account);
        }
    }

    #[inline]
    pub(crate) fn add(&mut self, session: Slot, what: Use, more: i64) {
        let charge = &mut self.charges[session as usize];
        if what == Use::Bytes {
            if !charge.is_live {
                return;
            }
            charge.bytes += more;
        }
        self.entries[charge.account as usize].usage[what as usize] += more;
    }

    /// Adds all that a session uses (1), or subtracts it (-1). Once it has ended, that is only the locks that it holds.
    pub(crate) fn add_session(&mut self, slot: Slot, session: &Session, sign: i64) {
        let charge = &mut self.charges[slot as usize];
        charge.is_live = session.is_live();
        charge.bytes *= i64::from(charge.is_live);
        let usage = &mut self.entries[charge.account as usize].usage;
        usage[Use::Session as usize] += sign * i64::from(charge.is_live);
        usage[Use::Cleanup as usize] +=
            sign * i64::from(charge.is_live && is_for_cleanup(session.incarnation.as_deref()));
        usage[Use::Key as usize] += sign * session.keys() as i64;
        usage[Use::Waiter as usize] += sign * i64::from(session.waiting());
        usage[Use::Bytes as usize] += sign * charge.bytes;
    }

    pub(crate) fn of_session(&self, session: Slot) -> &Usage {
        &self.entries[self.charges[session as usize].account as usize].usage
    }

    pub(crate) fn of_name(&self, name: &Name) -> Option<&Usage> {
        Some(&self.entries[*self.by_name.get(name)? as usize].usage)
    }

    /// The accounts of names or of owner tags that begin with `prefix`, in order.
    pub(crate) fn list<'a>(
        &'a self,
        kind: AccountKind,
        prefix: &'a str,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&'a Name, &'a Usage, &'a Caller)> + use<'a> {
        let index = if kind == AccountKind::Owner { &self.by_tag } else { &self.by_name };
        with_prefix(index, prefix, after).map(|(name, account)| {
            let entry = &self.entries[*account as usize];
            (name, &entry.usage, &*entry.caller)
        })
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.by_name);
        garbage.add(self.by_tag);
        garbage.add(self.entries);
    }
}
