//! Put and delete, and what becomes of a session's keys when it ends.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::num::NonZeroU64;

use palisade_types::limits::VALUE_COST;
use palisade_types::{
    Cause, Happened, Key, LimitKind, Mutant, Outcome, Refusal, Reply, Revision, SessionId, Ticket,
};

use crate::containers::slab::Slot;
use crate::handlers::acquire::{bad_ticket, tickets_full};
use crate::handlers::repeats::Purpose;
use crate::machine::{Effect, Machine};
use crate::records::session::Life;
use crate::records::tally::Use;
use crate::records::tickets::TICKET_MAX;
use crate::records::values::{LASTING, Registration, Value};

/// The answer to a put that would replace a key of an ended session. A sweep must find that key as it was left.
pub(crate) const AFTER_SWEEP: Refusal = Refusal::Busy { retry_after_ms: 50 };

/// What the put of a registration adds to a plain put.
#[derive(Clone, Copy)]
pub(crate) struct Registering {
    pub(crate) id: NonZeroU64,
    pub(crate) replace: bool,
}

impl Registering {
    /// Whether this session may take a key over. A delayed put of an earlier session must not take the key back.
    fn takes(self, session: Revision, present: &Value) -> bool {
        let is_own = present.registration.is_some_and(|it| it.id == self.id) && present.session <= session;
        !present.is_lasting() && (self.replace || is_own)
    }
}

impl Machine {
    /// Gives a key of the session a value. The order of the questions is part of the replicated
    /// behaviour.
    pub(crate) fn put(
        &mut self,
        session: SessionId,
        ticket: Ticket,
        key: &str,
        value: &[u8],
        registering: Option<Registering>,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let purpose = Purpose::Put { key, value };
        let owner = match self.new_ticket(session, ticket, purpose) {
            Ok(owner) => owner,
            Err(reply) => return reply,
        };
        match self.values.find(key).zip(registering) {
            Some((present, how)) if how.takes(session.opened, present) => {
                if present.ending.is_some() {
                    return Reply::Refused(AFTER_SWEEP);
                }
            }
            // Two registrations of one client must not fight over a key either.
            Some((present, _)) if present.registration.is_some() => {
                return self.refuse_ticket(owner, ticket, self.owned_by(present));
            }
            _ if let Some(refusal) = self.owned_by_other(owner, key)
                && !self.mutants.has(Mutant::PutOverwritesForeignKey) =>
            {
                return self.refuse_ticket(owner, ticket, refusal);
            }
            _ => {}
        }
        if let Some(refusal) = self.no_room_to_put(owner, key, value) {
            return self.refuse_ticket(owner, ticket, refusal);
        }
        self.finish_ticket(owner, ticket, Outcome::Done, purpose);
        let key = Key::new(key).expect("checked when the command was decoded");
        let registration = registering.map(|how| Registration { id: how.id, ticket });
        self.set_value(owner, key, Arc::from(value), false, registration, effects);
        Reply::PutDone { session, ticket, revision: self.applied }
    }

    /// Removes a key of the session; one that is not there is as good as removed.
    pub(crate) fn delete(
        &mut self,
        session: SessionId,
        ticket: Ticket,
        key: &str,
        effects: &mut Vec<Effect>,
    ) -> Reply {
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
        Reply::Deleted { session, ticket, existed: self.delete_value(owner, &key, effects) }
    }

    /// Removes a key on behalf of a session. Returns whether the key existed.
    pub(crate) fn delete_value(&mut self, writer: Slot, key: &Key, effects: &mut Vec<Effect>) -> bool {
        let Some(mut value) = self.remove_value(key) else { return false };
        if value.session != self.sessions.records[writer].opened {
            self.displace(&value, effects);
        }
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

    /// Which limit forbids a put. A key that is taken over is new to its session and its account.
    fn no_room_to_put(&mut self, owner: Slot, key: &str, value: &[u8]) -> Option<Refusal> {
        let (session, before) = (&self.sessions.records[owner], self.values.find(key));
        let cost = VALUE_COST + (key.len() + value.len()) as u64;
        let more = before.map_or(cost, |before| value.len().saturating_sub(before.bytes.len()) as u64);
        let over_quota = self.over_quota(more).filter(|_| more > 0);
        if before.is_some_and(|before| before.session == session.opened) {
            return over_quota
                .or_else(|| self.access.over_bounds(owner, key, Use::Bytes, more).filter(|_| more > 0));
        }
        if session.keys() >= self.limits.keys_per_session as usize {
            return Some(LimitKind::KeysPerSession.exceeded(self.limits.keys_per_session));
        }
        over_quota
            .or_else(|| self.access.over_bounds(owner, key, Use::Key, 1))
            .or_else(|| self.access.over_bounds(owner, key, Use::Bytes, cost))
    }

    /// Tells the session of a registered key that somebody else has replaced or deleted the key.
    fn displace(&mut self, value: &Value, effects: &mut Vec<Effect>) {
        if let Some(Registration { ticket, .. }) = value.registration {
            self.lose(value.session, ticket);
            effects.push(Effect::Forced { session: self.id(value.session), ticket });
        }
    }

    fn owned_by(&self, value: &Value) -> Refusal {
        Refusal::OwnedByOther { session: self.id(value.session), owner: value.owner.clone() }
    }

    /// Why a session may not treat a key as its own ephemeral key.
    pub(crate) fn owned_by_other(&self, owner: Slot, key: &str) -> Option<Refusal> {
        let value = self.values.find(key)?;
        if value.is_lasting() {
            return Some(Refusal::other_kind(key, true));
        }
        (value.session != self.sessions.records[owner].opened).then(|| self.owned_by(value))
    }

    /// A lasting key has the same session 0-0 in every shard.
    pub(crate) fn session_of(&self, value: &Value) -> SessionId {
        if value.is_lasting() { SessionId::default() } else { self.id(value.session) }
    }

    /// The one place where a key gets a value.
    pub(crate) fn set_value(
        &mut self,
        writer: Slot,
        key: Key,
        bytes: Arc<[u8]>,
        is_lasting: bool,
        registration: Option<Registration>,
        effects: &mut Vec<Effect>,
    ) {
        let record = &self.sessions.records[writer];
        let (session, tag) = (if is_lasting { LASTING } else { record.opened }, record.owner.clone());
        let before = self.values.find(&key);
        let created = before.map_or(self.applied, |value| value.created);
        let registration =
            registration.or(before.filter(|it| it.session == session).and_then(|it| it.registration));
        let what = Happened::Put { created, value: bytes.clone() };
        let value =
            Value { bytes, session, owner: tag, created, modified: self.applied, ending: None, registration };
        self.tell_value(&key, &value, Some(writer), what);
        self.count_value(&key, &value, 1);
        if let Some(before) = self.values.insert(key.clone(), value) {
            self.count_value(&key, &before, -1);
            if before.registration.map(|it| it.id) != registration.map(|it| it.id) {
                self.displace(&before, effects);
            }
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
