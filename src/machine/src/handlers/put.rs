//! Put and delete, and what becomes of a session's keys when it ends.

use alloc::sync::Arc;

use palisade_types::limits::VALUE_COST;
use palisade_types::{
    Cause, Happened, Key, LimitKind, Mutant, Outcome, Refusal, Reply, Revision, SessionId, Ticket,
};

use crate::containers::slab::Slot;
use crate::handlers::acquire::{bad_ticket, tickets_full};
use crate::handlers::repeats::Purpose;
use crate::machine::Machine;
use crate::records::session::Life;
use crate::records::tally::Use;
use crate::records::tickets::TICKET_MAX;
use crate::records::values::{LASTING, Value};

impl Machine {
    /// Gives a key of the session a value. The order of the questions is part of the replicated
    /// behaviour.
    pub(crate) fn put(&mut self, session: SessionId, ticket: Ticket, key: &str, value: &[u8]) -> Reply {
        let purpose = Purpose::Put { key, value };
        let owner = match self.new_ticket(session, ticket, purpose) {
            Ok(owner) => owner,
            Err(reply) => return reply,
        };
        if let Some(refusal) = self.no_put(owner, key, value) {
            return self.refuse_ticket(owner, ticket, refusal);
        }
        self.finish_ticket(owner, ticket, Outcome::Done, purpose);
        let key = Key::new(key).expect("checked when the command was decoded");
        self.set_value(owner, key, Arc::from(value), false);
        Reply::PutDone { session, ticket, revision: self.applied }
    }

    /// Removes a key of the session; one that is not there is as good as removed.
    pub(crate) fn delete(&mut self, session: SessionId, ticket: Ticket, key: &str) -> Reply {
        let purpose = Purpose::Delete { key };
        let owner = match self.new_ticket(session, ticket, purpose) {
            Ok(owner) => owner,
            Err(reply) => return reply,
        };
        if let Some(refusal) = self.owned_by_other(owner, key) {
            return self.refuse_ticket(owner, ticket, refusal);
        }
        self.finish_ticket(owner, ticket, Outcome::Done, purpose);
        let key = Key::new(key).expect("checked when the command was decoded");
        Reply::Deleted { session, ticket, existed: self.delete_value(owner, &key) }
    }

    /// Removes a key on behalf of a session. Returns whether the key existed.
    pub(crate) fn delete_value(&mut self, writer: Slot, key: &Key) -> bool {
        let Some(mut value) = self.remove_value(key) else { return false };
        if value.is_lasting() {
            value.owner = self.sessions.records[writer].owner.clone();
        }
        self.tell_value(key, &value, Some(writer), Happened::Deleted);
        true
    }

    /// The live session, if this is a ticket that it has not seen and has room for; else the answer.
    pub(crate) fn new_ticket(
        &self,
        session: SessionId,
        ticket: Ticket,
        purpose: Purpose<'_>,
    ) -> Result<Slot, Reply> {
        let Some(owner) = self.find_session(session) else { return Err(self.not_live(session)) };
        if ticket.0 == 0 || ticket > TICKET_MAX {
            return Err(bad_ticket());
        }
        let record = &self.sessions.records[owner];
        if record.open.find(ticket).is_some() {
            return Err(Reply::Refused(Refusal::TicketMismatch { ticket }));
        }
        if record.tickets.is_finished(ticket) {
            return Err(self.answer_finished(owner, ticket, purpose));
        }
        // A put's ticket finishes in this step, so it may join a range and need no entry: with 1..=4
        // finished, ticket 5 fits even a full record. An acquire's ticket may stay open and cannot count on that.
        if record.tickets.count_with(ticket) + record.open.len() > self.ticket_ranges_max() {
            return Err(tickets_full(self.ticket_ranges_max()));
        }
        Ok(owner)
    }

    pub(crate) fn refuse_ticket(&mut self, owner: Slot, ticket: Ticket, refusal: Refusal) -> Reply {
        self.sessions.records[owner].tickets.finish(ticket, Outcome::Refused);
        Reply::Refused(refusal)
    }

    /// Why a session may not put a key.
    fn no_put(&mut self, owner: Slot, key: &str, value: &[u8]) -> Option<Refusal> {
        if let Some(refusal) = self.owned_by_other(owner, key)
            && !self.mutants.has(Mutant::PutOverwritesForeignKey)
        {
            return Some(refusal);
        }
        let (keys_max, size) = (self.limits.keys_per_session, value.len() as u64);
        let Some(before) = self.values.find(key) else {
            if self.sessions.records[owner].keys() >= keys_max as usize {
                return Some(LimitKind::KeysPerSession.exceeded(keys_max));
            }
            let cost = VALUE_COST + key.len() as u64 + size;
            return self
                .over_quota(cost)
                .or_else(|| self.access.over_bounds(owner, key, Use::Key, 1))
                .or_else(|| self.access.over_bounds(owner, key, Use::Bytes, cost));
        };
        let more = size.checked_sub(before.bytes.len() as u64).filter(|more| *more > 0)?;
        self.over_quota(more).or_else(|| self.access.over_bounds(owner, key, Use::Bytes, more))
    }

    /// Why a session may not treat a key as its own ephemeral key.
    pub(crate) fn owned_by_other(&self, owner: Slot, key: &str) -> Option<Refusal> {
        let value = self.values.find(key)?;
        if value.is_lasting() {
            return Some(Refusal::other_kind(key, true));
        }
        let is_other = value.session != self.sessions.records[owner].opened;
        is_other
            .then(|| Refusal::OwnedByOther { session: self.id(value.session), owner: value.owner.clone() })
    }

    /// A lasting key has the same session 0-0 in every shard.
    pub(crate) fn session_of(&self, value: &Value) -> SessionId {
        if value.is_lasting() { SessionId::default() } else { self.id(value.session) }
    }

    /// The one place where a key gets a value.
    pub(crate) fn set_value(&mut self, writer: Slot, key: Key, bytes: Arc<[u8]>, is_lasting: bool) {
        let record = &self.sessions.records[writer];
        let (session, tag) = (if is_lasting { LASTING } else { record.opened }, record.owner.clone());
        let created = self.values.find(&key).map_or(self.applied, |value| value.created);
        let what = Happened::Put { created, value: bytes.clone() };
        let value = Value { bytes, session, owner: tag, created, modified: self.applied, ending: None };
        self.tell_value(&key, &value, Some(writer), what);
        self.count_value(&key, &value, 1);
        if let Some(before) = self.values.insert(key.clone(), value) {
            self.count_value(&key, &before, -1);
        }
    }

    /// The one place where a key goes, whatever the reason.
    pub(crate) fn remove_value(&mut self, key: &Key) -> Option<Value> {
        let value = self.values.remove(key)?;
        self.count_value(key, &value, -1);
        Some(value)
    }

    /// There is one key more (1) or less (-1), of a session or lasting.
    fn count_value(&mut self, key: &Key, value: &Value, sign: i32) {
        let slot = self.sessions.find(value.session);
        self.access.count(slot, key, if value.is_lasting() { Use::Kept } else { Use::Key }, sign.into());
        self.access.count(slot, key, Use::Bytes, i64::from(sign) * value.cost(key));
        let Some(slot) = slot else { return };
        if let Life::Live { values, .. } = &mut self.sessions.records[slot].life {
            *values = values.strict_add_signed(sign);
        }
    }

    /// Removes some of the keys that a session has put which has just ended; the rest joins the backlog.
    pub(crate) fn drop_values(&mut self, session: Revision, cause: Cause, budget: u32) {
        for (n, key) in self.values.take_keys(session).into_iter().enumerate() {
            if n < budget as usize {
                self.vanish(&key, cause);
            } else {
                self.values.leave(key, cause);
            }
        }
    }

    /// Removes a key from the backlog, if one is there.
    pub(crate) fn sweep_value(&mut self) {
        let Some(key) = self.values.next_ending() else { return };
        let cause = self.values.find(&key).and_then(|value| value.ending);
        self.vanish(&key, cause.expect("only keys of ended sessions are in the backlog"));
    }

    /// Removes a key whose session has ended.
    fn vanish(&mut self, key: &Key, cause: Cause) {
        if let Some(value) = self.remove_value(key)
            && !self.mutants.has(Mutant::SessionKeyLossNotWatched)
        {
            self.tell_value(key, &value, None, Happened::Vanished { cause });
        }
    }
}
