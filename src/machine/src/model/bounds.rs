//! The limits of the access document in the naive machine. Everything is counted anew for each question.

use alloc::format;
use alloc::string::String;

use palisade_types::access::{Bounds, Limit};

use super::rights::{account_of, is_named};
use super::values::{LASTING, cost};
use super::*;

type Bound = fn(Bounds) -> Option<u64>;

const KEYS: Bound = |it| it.keys.map(u64::from);
const WAITERS: Bound = |it| it.waiters.map(u64::from);

/// A key, its size, and the session to whose name the size is charged.
pub(super) type Charge = (Key, u64, Option<SessionId>);

/// `wanted` includes what is asked for.
fn over(wanted: u64, limit: u64, what: core::fmt::Arguments<'_>) -> Option<Refusal> {
    let what = format!("by the access document, the number of {what}");
    (wanted > limit).then_some(Refusal::QuotaExceeded { what, limit })
}

impl Model {
    fn bounds(&self) -> &[Limit] {
        self.access().map_or(&[], |it| it.document.limits())
    }

    /// `users` yields a session and an amount for each thing that is used.
    fn over_name(
        &self,
        caller: &Caller,
        (what, bound, more): (&str, Bound, u64),
        users: impl Iterator<Item = (SessionId, u64)>,
    ) -> Option<Refusal> {
        let applies =
            |it: &&Limit| is_named(&it.who, caller.names()) && !is_named(&it.except, caller.names());
        let lowest = self.bounds().iter().filter(applies).filter_map(|limit| bound(limit.bounds)).min()?;
        let own = users.filter(|(session, _)| self.caller_of(*session).name() == caller.name());
        over(
            more + own.map(|it| it.1).sum::<u64>(),
            lowest,
            format_args!("{what} of {:?}", caller.name().as_str()),
        )
    }

    fn over_prefix<'a>(
        &self,
        key: &Key,
        (what, bound, more): (&str, Bound, u64),
        keys: impl Iterator<Item = (&'a Key, u64)> + Clone,
    ) -> Option<Refusal> {
        let document = &self.access()?.document;
        self.bounds().iter().find_map(|limit| {
            let (prefix, bound) = (account_of(document, limit, key)?, bound(limit.bounds)?);
            let used: u64 =
                keys.clone().filter(|(key, _)| self.is_charged(&prefix, key)).map(|it| it.1).sum();
            over(used + more, bound, format_args!("{what} under {prefix:?}"))
        })
    }

    pub(super) fn is_charged(&self, prefix: &str, key: &Key) -> bool {
        let has = |document| {
            self.bounds().iter().any(|it| account_of(document, it, key).as_deref() == Some(prefix))
        };
        self.access().is_some_and(|it| has(&it.document))
    }

    /// The prefixes of a key that lack room for so many bytes.
    pub(super) fn full_prefixes(&self, key: &Key, more: u64) -> Vec<String> {
        let full = self.bounds().iter().filter_map(|limit| {
            let (prefix, bound) = (account_of(&self.access()?.document, limit, key)?, limit.bounds.bytes?);
            let used: u64 =
                self.charges().iter().filter(|it| self.is_charged(&prefix, &it.0)).map(|it| it.1).sum();
            (used + more > bound).then_some(prefix)
        });
        full.collect()
    }

    fn charges(&self) -> Vec<Charge> {
        let live = |session| self.live(session).map(|_| session);
        let values = self.values.sorted().into_iter();
        let mut all: Vec<_> =
            values.map(|it| (it.key.clone(), cost(&it.key, &it.value), live(it.session))).collect();
        for (key, lock) in &self.locks {
            let kept = [lock.note_cost(), lock.job_cost()].into_iter().filter(|cost| *cost > 0);
            all.extend(kept.map(|cost| (key.clone(), 448 + key.len() as u64 + cost, None)));
            for claim in lock.holders.iter().chain(&lock.queue) {
                let said = [&claim.value, &claim.proclaimed].into_iter().flatten();
                all.extend(said.map(|value| (key.clone(), value.len() as u64, live(claim.session))));
            }
        }
        all
    }

    /// The quota of bytes that a charge would exceed. `before` is what the same command has added already.
    pub(super) fn too_many_bytes(&self, (key, more, session): &Charge, before: &[Charge]) -> Option<Refusal> {
        self.bounds().iter().find(|limit| limit.bounds.bytes.is_some() && *more > 0)?;
        let (all, bytes) = ([&self.charges(), before].concat(), ("bytes", (|it| it.bytes) as Bound, *more));
        let users = all.iter().filter_map(|(_, size, session)| Some(((*session)?, *size)));
        session
            .and_then(|session| self.over_name(self.caller_of(session), bytes, users))
            .or_else(|| self.over_prefix(key, bytes, all.iter().map(|(key, size, _)| (key, *size))))
    }

    /// A session for deleting keys also passes if such sessions alone are within the quota, and at most four.
    pub(super) fn too_many_sessions(&self, caller: &Caller, fresh: &Session) -> Option<Refusal> {
        let cleans = |s: &Session| s.incarnation.as_ref().is_some_and(|tag| tag.starts_with("cleanup-"));
        let cleanups = self.sessions.iter().filter(|s| cleans(s)).map(|s| (s.id, 1));
        let reserve: Bound = |it| it.sessions.map(|quota| quota.min(4).into());
        if self.version.0 >= 11 && cleans(fresh) {
            self.over_name(caller, ("sessions", reserve, 1), cleanups)?;
        }
        let sessions = self.sessions.iter().map(|s| (s.id, 1));
        self.over_name(caller, ("sessions", |it| it.sessions.map(u64::from), 1), sessions)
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
        self.over_name(self.caller_of(session), ("keys", KEYS, 1), users.map(|it| (it, 1)))
            .or_else(|| self.over_prefix(key, ("keys", KEYS, 1), keys.map(|it| (it, 1))))
    }

    fn too_many_waiters(&self, session: SessionId, key: &Key) -> Option<Refusal> {
        let all = self.locks.iter().flat_map(|(key, lock)| lock.queue.iter().map(move |c| (key, c.session)));
        self.over_name(self.caller_of(session), ("waiters", WAITERS, 1), all.clone().map(|it| (it.1, 1)))
            .or_else(|| self.over_prefix(key, ("waiters", WAITERS, 1), all.map(|it| (it.0, 1))))
    }

    pub(super) fn too_many_kept(&self, key: &Key, before: &[&Key]) -> Option<Refusal> {
        let notes = self.locks.iter().filter(|(_, lock)| lock.note.is_some());
        let jobs = self.locks.iter().filter(|(_, lock)| !lock.runs.is_empty() || lock.size.is_some());
        let jobs = jobs.chain(self.locks.iter().filter(|(_, lock)| lock.reservation.is_some()));
        let values = self.values.sorted();
        let lasting = values.iter().filter(|row| row.session == LASTING).map(|row| &row.key);
        let keys = notes.chain(jobs).map(|(key, _)| key).chain(lasting).chain(before.iter().copied());
        self.over_prefix(key, ("notes, jobs and lasting keys", KEYS, 1), keys.map(|it| (it, 1)))
    }

    /// The limit that a claim would exceed.
    pub(super) fn too_many_for(&self, key: &Key, claim: &Claim) -> Option<Refusal> {
        let further = match self.locks.get(key) {
            Some(_) => self.too_many_waiters(claim.session, key).filter(|_| !self.may_enter(key, claim)),
            None => self.too_many_kept(key, &[]).filter(|_| claim.once.is_some() || claim.pool.is_some()),
        };
        let runs = self.locks.get(key).map_or(&[][..], |lock| &lock.runs);
        let (more, session) = match (&claim.once, &claim.value) {
            _ if claim.has_room => (0, None),
            (Some((slot, _)), _) if runs.is_empty() => (640 + 448 + key.len() + 224 + slot.len(), None),
            (Some((slot, _)), _) => (224 + slot.len(), None),
            (_, Some(value)) if value.len() > 512 => (value.len(), Some(claim.session)),
            _ => (0, None),
        };
        let bytes = || self.too_many_bytes(&(key.clone(), more as u64, session), &[]);
        self.too_many_keys(claim.session, key, &[]).or(further).or_else(bytes)
    }
}
