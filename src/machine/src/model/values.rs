//! Ephemeral and lasting keys in the naive machine: one vector, in the order in which they were put.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;

use palisade_types::{
    Cause, Happened, Key, Outcome, Refusal, Reply, Revision, SessionId, ShardId, Ticket, ValueRow,
};

use super::{Effect, Model, bad_ticket, tickets_full};
use crate::handlers::put::AFTER_SWEEP;

/// What a lasting key has in place of a session.
pub(super) const LASTING: SessionId = SessionId { shard: ShardId(0), opened: Revision(0) };

/// What a key counts in the account of the state.
pub(super) fn cost(key: &str, value: &[u8]) -> u64 {
    192 + key.len() as u64 + value.len() as u64
}

/// The rows as they are read, and the keys of the dead, first to go first.
#[derive(Clone, Debug, Default)]
pub(super) struct Values {
    rows: Vec<ValueRow>,
    dying: Vec<(Key, Cause)>,
    /// The registered keys, each with the number of its registration and the ticket of its last put.
    registered: BTreeMap<Key, (u64, Ticket)>,
    /// The puts whose keys this command has taken from them.
    displaced: Vec<(SessionId, Ticket)>,
}

impl Values {
    pub(super) fn find(&self, key: &str) -> Option<&ValueRow> {
        self.rows.iter().find(|row| row.key.as_str() == key)
    }

    fn remove(&mut self, key: &Key) -> Option<ValueRow> {
        let place = self.rows.iter().position(|row| row.key == *key)?;
        self.registered.remove(key);
        Some(self.rows.remove(place))
    }

    /// All of them, in the order of their keys.
    pub(super) fn sorted(&self) -> Vec<ValueRow> {
        let mut all = self.rows.clone();
        all.sort_by(|a, b| a.key.cmp(&b.key));
        all
    }

    /// How many keys a session has put.
    pub(super) fn of(&self, session: SessionId) -> usize {
        self.rows.iter().filter(|row| row.session == session).count()
    }

    /// What they count in the account of the state.
    pub(super) fn cost(&self) -> u64 {
        self.rows.iter().map(|row| cost(&row.key, &row.value)).sum()
    }

    /// The same of the lasting keys alone.
    pub(super) fn lasting_cost(&self) -> u64 {
        self.rows.iter().filter(|row| row.session == LASTING).map(|row| cost(&row.key, &row.value)).sum()
    }

    /// How many keys of the dead are still there.
    pub(super) fn ending(&self) -> usize {
        self.dying.len()
    }

    /// A session has ended, and so many of its keys may go at once: those are returned.
    pub(super) fn end(&mut self, session: SessionId, cause: Cause, now: usize) -> Vec<ValueRow> {
        let mut gone = Vec::new();
        let own = |row: &&ValueRow| row.session == session;
        let mut keys: Vec<Key> = self.rows.iter().filter(own).map(|row| row.key.clone()).collect();
        keys.sort();
        for (n, key) in keys.into_iter().enumerate() {
            if n < now {
                gone.extend(self.remove(&key));
                continue;
            }
            self.rows.iter_mut().filter(|row| row.key == key).for_each(|row| row.ending = true);
            self.dying.push((key, cause));
        }
        gone
    }

    /// The next key to go, and why.
    pub(super) fn sweep(&mut self) -> Option<(ValueRow, Cause)> {
        if self.dying.is_empty() {
            return None;
        }
        let (key, cause) = self.dying.remove(0);
        Some((self.remove(&key)?, cause))
    }
}

impl Model {
    /// `registering` has the number of a registration, and whether it replaces any key.
    pub(super) fn put(
        &mut self,
        session: SessionId,
        ticket: Ticket,
        key: Key,
        value: &[u8],
        registering: Option<(u64, bool)>,
    ) -> Reply {
        if let Some(reply) = self.not_new(session, ticket) {
            return reply;
        }
        let (known, registered) =
            (self.values.find(&key).cloned(), self.values.registered.get(&key).copied());
        let takes = known.as_ref().zip(registering).is_some_and(|(row, (id, replace))| {
            row.session != LASTING
                && (replace || registered.is_some_and(|it| it.0 == id) && row.session <= session)
        });
        let more = known
            .as_ref()
            .map_or(cost(&key, value), |row| value.len().saturating_sub(row.value.len()) as u64);
        let over_quota = if more > 0 { self.over_quota(more) } else { None };
        let refusal = match &known {
            Some(row) if takes && row.ending => return Reply::Refused(AFTER_SWEEP),
            Some(row) if !takes && (row.session != session || registering.and(registered).is_some()) => {
                Some(other(row))
            }
            Some(row) if row.session == session && more == 0 => None,
            Some(row) if row.session == session => {
                over_quota.or_else(|| self.too_many_bytes(&(key.clone(), more, Some(session)), &[]))
            }
            _ => self
                .full(session)
                .or(over_quota)
                .or_else(|| self.too_many_keys(session, &key, &[]))
                .or_else(|| self.too_many_bytes(&(key.clone(), cost(&key, value), Some(session)), &[])),
        };
        if let Some(refusal) = refusal {
            self.finish(session, ticket, Outcome::Refused);
            return Reply::Refused(refusal);
        }
        self.finish(session, ticket, Outcome::Done);
        if let Some((id, _)) = registering {
            if registered.is_some_and(|it| it.0 != id) {
                self.displace(&key, None);
            }
            self.values.registered.remove(&key);
        }
        self.set(session, session, key.clone(), value);
        self.values.registered.extend(registering.map(|(id, _)| (key, (id, ticket))));
        Reply::PutDone { session, ticket, revision: self.now }
    }

    /// A registered key is taken from its session, unless that session is the writer.
    fn displace(&mut self, key: &Key, writer: Option<SessionId>) {
        if let Some(session) = self.values.find(key).map(|row| row.session).filter(|it| Some(*it) != writer) {
            self.values
                .displaced
                .extend(self.values.registered.remove(key).map(|(_, ticket)| (session, ticket)));
        }
    }

    pub(super) fn tell_displaced(&mut self, effects: &mut Vec<Effect>) {
        for (session, ticket) in core::mem::take(&mut self.values.displaced) {
            let lost = &mut self.sessions.iter_mut().find(|s| s.id == session).expect("it lives").lost;
            lost.push(ticket);
            lost.drain(..lost.len().saturating_sub(self.most_keys as usize));
            effects.push(Effect::Forced { session, ticket });
        }
    }

    /// A writer gives a key a value, and makes it a key of this session, or a lasting key.
    pub(super) fn set(&mut self, writer: SessionId, session: SessionId, key: Key, value: &[u8]) {
        self.displace(&key, Some(writer));
        let registered = self.values.registered.remove_entry(&key);
        let created = self.values.remove(&key).map_or(self.now, |row| row.created);
        self.values.registered.extend(registered);
        let owner = self.live(writer).and_then(|s| s.owner.clone());
        self.tell(Some(&key), session, owner.as_ref(), Happened::Put { created, value: value.into() });
        let (value, modified) = (value.into(), self.now);
        self.values.rows.push(ValueRow { key, value, session, owner, created, modified, ending: false });
    }

    /// A writer deletes a key. Returns whether the key existed.
    pub(super) fn unset(&mut self, writer: SessionId, key: &Key) -> bool {
        self.displace(key, Some(writer));
        let Some(row) = self.values.remove(key) else { return false };
        let owner = self
            .live(if row.session == LASTING { writer } else { row.session })
            .and_then(|s| s.owner.clone());
        self.tell(Some(key), row.session, owner.as_ref(), Happened::Deleted);
        true
    }

    pub(super) fn delete(&mut self, session: SessionId, ticket: Ticket, key: &Key) -> Reply {
        if let Some(reply) = self.not_new(session, ticket) {
            return reply;
        }
        if let Some(row) = self.values.find(key).filter(|row| row.session != session).cloned() {
            self.finish(session, ticket, Outcome::Refused);
            return Reply::Refused(other(&row));
        }
        self.finish(session, ticket, Outcome::Done);
        Reply::Deleted { session, ticket, existed: self.unset(session, key) }
    }

    /// The answer to a command of one step whose session or ticket alone decides it.
    pub(super) fn not_new(&self, session: SessionId, ticket: Ticket) -> Option<Reply> {
        let Some(s) = self.live(session) else { return Some(self.gone(session)) };
        if ticket.0 == 0 || ticket.0 >= 1 << 60 {
            return Some(bad_ticket());
        }
        if self.held_by(session, ticket).is_some() || self.awaited_by(session, ticket).is_some() {
            return Some(Reply::Refused(Refusal::TicketMismatch { ticket }));
        }
        if let Some(reply) = self.repeated(s, ticket) {
            return Some(reply);
        }
        (self.ticket_weight(s, Some(ticket)) > 2 * self.most_keys as usize)
            .then(|| tickets_full(self.most_keys))
    }

    /// Why a session may have no key more.
    pub(super) fn full(&self, session: SessionId) -> Option<Refusal> {
        self.full_with(session, 0)
    }

    /// The same once it has so many more.
    pub(super) fn full_with(&self, session: SessionId, more: usize) -> Option<Refusal> {
        let limit = self.limits.keys_per_session;
        let keys = self.claims_of(session).len() + self.values.of(session) + more;
        let what = "keys held, awaited or put".to_string();
        (keys >= limit as usize).then_some(Refusal::SessionFull { what, limit: limit.into() })
    }

    /// See `Machine::get`.
    pub fn get(&self, key: &Key) -> Option<Box<ValueRow>> {
        self.values.find(key).cloned().map(Box::new)
    }

    /// See `Machine::list_values`.
    pub fn list_values(&self, prefix: &str, after: Option<&str>, rows: u32) -> (Vec<ValueRow>, bool) {
        let mut all = self.values.sorted();
        all.retain(|row| row.key.starts_with(prefix) && after.is_none_or(|after| row.key.as_str() > after));
        let mut bytes = 0;
        let fits = |row: &&ValueRow| {
            bytes += row.value.len();
            bytes <= 256 * 1024
        };
        let most = all.iter().take(rows.min(1_000) as usize).take_while(fits).count();
        let more = all.len() > most;
        all.truncate(most);
        (all, more)
    }
}

/// Why a session may not treat this key as an ephemeral key of its own.
pub(super) fn other(row: &ValueRow) -> Refusal {
    if row.session == LASTING {
        return Refusal::other_kind(&row.key, true);
    }
    Refusal::OwnedByOther { session: row.session, owner: row.owner.clone() }
}
