//! The limits of the access document in the naive machine. Everything is counted anew for each question.

use alloc::format;

use palisade_types::access::{Bounds, Limit};

use super::rights::pieces;
use super::values::LASTING;
use super::*;

type Bound = fn(Bounds) -> Option<u32>;

fn over(used: usize, bound: u32, what: core::fmt::Arguments<'_>) -> Option<Refusal> {
    let what = format!("by the access document, the number of {what}");
    (used >= bound as usize).then_some(Refusal::QuotaExceeded { what, limit: bound.into() })
}

impl Model {
    fn bounds(&self) -> &[Limit] {
        self.access().map_or(&[], |it| it.document.limits())
    }

    /// `users` yields a session once for each thing that it uses.
    fn over_name(
        &self,
        caller: &Caller,
        what: &str,
        bound: Bound,
        users: impl Iterator<Item = SessionId>,
    ) -> Option<Refusal> {
        let fits = |pattern: &str| caller.names().iter().any(|name| pieces(pattern, name).is_some());
        let own = self.bounds().iter().filter(|limit| limit.who.iter().any(|pattern| fits(pattern)));
        let lowest = own.filter_map(|limit| bound(limit.bounds)).min()?;
        let used = users.filter(|session| self.caller_of(*session).name() == caller.name()).count();
        over(used, lowest, format_args!("{what} of {:?}", caller.name().as_str()))
    }

    fn over_prefix<'a>(
        &self,
        key: &Key,
        what: &str,
        bound: Bound,
        keys: impl Iterator<Item = &'a Key> + Clone,
    ) -> Option<Refusal> {
        self.bounds().iter().find_map(|limit| {
            let prefix = limit.prefix.as_deref().filter(|prefix| key.starts_with(prefix))?;
            let used = keys.clone().filter(|key| key.starts_with(prefix)).count();
            over(used, bound(limit.bounds)?, format_args!("{what} under {prefix:?}"))
        })
    }

    pub(super) fn too_many_sessions(&self, caller: &Caller) -> Option<Refusal> {
        self.over_name(caller, "sessions", |b| b.sessions, self.sessions.iter().map(|s| s.id))
    }

    /// Ephemeral keys of an ended session count under their prefix, but no longer for its name. `before` are the
    /// keys that the same command has added already.
    pub(super) fn too_many_keys(&self, session: SessionId, key: &Key, before: &[&Key]) -> Option<Refusal> {
        self.bounds().first()?;
        let mut values = self.values.sorted();
        values.retain(|row| row.session != LASTING);
        let claims = self
            .locks
            .iter()
            .flat_map(|(key, lock)| lock.holders.iter().chain(&lock.queue).map(move |c| (key, c.session)))
            .chain(before.iter().map(|key| (*key, session)));
        let users = claims
            .clone()
            .map(|claim| claim.1)
            .chain(values.iter().filter(|row| !row.ending).map(|row| row.session));
        let keys = claims.map(|claim| claim.0).chain(values.iter().map(|row| &row.key));
        self.over_name(self.caller_of(session), "keys", |b| b.keys, users)
            .or_else(|| self.over_prefix(key, "keys", |b| b.keys, keys))
    }

    fn too_many_waiters(&self, session: SessionId, key: &Key) -> Option<Refusal> {
        let all = self.locks.iter().flat_map(|(key, lock)| lock.queue.iter().map(move |c| (key, c.session)));
        self.over_name(self.caller_of(session), "waiters", |b| b.waiters, all.clone().map(|waiter| waiter.1))
            .or_else(|| self.over_prefix(key, "waiters", |b| b.waiters, all.map(|waiter| waiter.0)))
    }

    pub(super) fn too_many_kept(&self, key: &Key, before: &[&Key]) -> Option<Refusal> {
        let notes = self.locks.iter().filter(|(_, lock)| lock.note.is_some());
        let jobs = self.locks.iter().filter(|(_, lock)| !lock.runs.is_empty() || lock.size.is_some());
        let values = self.values.sorted();
        let lasting = values.iter().filter(|row| row.session == LASTING).map(|row| &row.key);
        let keys = notes.chain(jobs).map(|(key, _)| key).chain(lasting).chain(before.iter().copied());
        self.over_prefix(key, "notes, jobs and lasting keys", |b| b.keys, keys)
    }

    /// The limit that a claim would exceed.
    pub(super) fn too_many_for(&self, key: &Key, claim: &Claim) -> Option<Refusal> {
        let further = match self.locks.get(key) {
            Some(_) => self.too_many_waiters(claim.session, key).filter(|_| !self.may_enter(key, claim.mode)),
            None => self.too_many_kept(key, &[]).filter(|_| claim.once.is_some() || claim.pool.is_some()),
        };
        self.too_many_keys(claim.session, key, &[]).or(further)
    }
}
