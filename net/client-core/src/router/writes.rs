//! Guarded writes, puts, deletes, proclamations, notes and results of runs. A write is sent under a ticket until it is known to be done, or
//! is given up by a release of that ticket. The ticket makes retries harmless: the first application finishes it, and a
//! retry is told how it was finished.
//!
//! A caller that waits for each answer has its writes done in order. Two that are under way together may be done in either
//! order.
//!
//! A refusal is reported only if no attempt can take effect. If an attempt got no answer and the retry is refused without a
//! look at the ticket, a release *settles* the write: it finishes the ticket, and says how.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use palisade_types::write::Change;
use palisade_types::{
    Key, Mutant, Outcome, Refusal, Reply, RequestId, SessionId, SessionToken, ShardId, Ticket, Time,
};
use palisade_wire::Request;

use super::abandoned::AbandonedWrites;
use super::claims::Claims;
use super::outbox::{Item, Outbox, PartId, Subject, of_shard};
use super::part::Part;
use super::parts::Parts;
use crate::api::{Event, SessionHandle, WriteId, WriteSpec};
use crate::io::LinkError;
use crate::retry::{Attempts, cluster_is_full, covers_earlier_attempts, is_hopeless};

/// What is known of the earlier attempts under the present ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    /// None of them can take effect.
    None,
    /// One got no answer.
    Unanswered,
    /// The same, and the ticket is being released to find the outcome.
    Settling,
}

/// A write whose ticket is not known to be finished.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) part: PartId,
    /// Drawn when it is first sent.
    ticket: Option<Ticket>,
    /// `None` once nobody waits for it. Then its ticket is released.
    spec: Option<WriteSpec>,
    attempts: Attempts,
    doubt: Doubt,
    /// It was repeated under a new ticket, because the cluster has forgotten the outcome of the last.
    was_forgotten: bool,
    /// Its session, once this client has given that up.
    lost_session: Option<(SessionToken, SessionId)>,
    timer: Time,
}

impl Write {
    /// Its shard is set when it is added to its session.
    pub(super) fn new(session: SessionHandle, spec: impl Into<Option<WriteSpec>>) -> Write {
        let part = PartId { shard: ShardId(0), session };
        Write {
            part,
            ticket: None,
            spec: spec.into(),
            attempts: Attempts::default(),
            doubt: Doubt::None,
            was_forgotten: false,
            lost_session: None,
            timer: Time::FAR,
        }
    }

    fn is_awaited(&self) -> bool {
        self.spec.is_some()
    }

    pub(super) fn key(&self) -> Option<&str> {
        match self.spec.as_ref()? {
            WriteSpec::Put { key, .. } | WriteSpec::Register { key, .. } | WriteSpec::Delete { key } => {
                Some(key)
            }
            WriteSpec::Guarded(write) => Some(write.as_ref().first_key()),
            _ => None,
        }
    }

    /// Whether it must not take effect twice.
    fn is_guarded(&self) -> bool {
        matches!(self.spec, Some(WriteSpec::Guarded(_)))
    }

    /// The result of a run does not wait. No write can undo it, and without it the slot would run again.
    fn waits_for_abandoned(&self) -> bool {
        self.ticket.is_none()
            && !matches!(self.spec, Some(WriteSpec::FinishRun { .. } | WriteSpec::StopRun { .. }))
    }

    /// The answer to the attempt on its way no longer counts.
    fn forget_attempt(&mut self) {
        if self.attempts.in_flight.take().is_some() && self.is_awaited() {
            self.doubt = Doubt::Unanswered;
        }
    }

    fn request(&self, session: SessionId, ticket: Ticket) -> Request {
        let Some(spec) = self.spec.clone().filter(|_| self.doubt != Doubt::Settling) else {
            return Request::Release { session, ticket };
        };
        match spec {
            WriteSpec::Register { key, value, registration, replace } => {
                Request::Register { session, ticket, key, value, registration, replace }
            }
            WriteSpec::Put { key, value } => Request::Put { session, ticket, key, value },
            WriteSpec::Delete { key } => Request::Delete { session, ticket, key },
            WriteSpec::Guarded(write) => Request::Write { session, ticket, write },
            WriteSpec::Proclaim { leads, value } => Request::Proclaim { session, ticket, leads, value },
            WriteSpec::Note { holds, value, release } => {
                Request::SetNote { session, ticket, holds, value, release }
            }
            WriteSpec::FinishRun { holds, status } => Request::FinishRun { session, ticket, holds, status },
            WriteSpec::StopRun { holds, status } => Request::StopRun { session, ticket, holds, status },
        }
    }

    /// Sets its timer, and queues it.
    fn schedule(&mut self, out: &mut Outbox, id: WriteId) {
        out.timers.set(Item::Write(id), &mut self.timer, self.attempts.pause_end(out.now()));
        out.queue(self.part.shard, Item::Write(id));
    }
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    all: BTreeMap<WriteId, Write>,
    /// By shard.
    abandoned: Vec<AbandonedWrites>,
}

impl Writes {
    /// Takes a write that its part has on record.
    pub(super) fn add(&mut self, out: &mut Outbox, id: WriteId, mut write: Write) {
        write.schedule(out, id);
        self.all.insert(id, write);
    }

    pub(super) fn remove(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId) -> Option<Write> {
        let mut write = self.all.remove(&id)?;
        out.timers.set(Item::Write(id), &mut write.timer, Time::FAR);
        if let Some(part) = parts.get_mut(write.part) {
            part.writes.remove(&id);
        }
        of_shard(&mut self.abandoned, write.part.shard).remove(out, write.part.shard, id);
        Some(write)
    }

    /// Finishes the ticket, whatever became of it, and reports nothing more.
    pub(super) fn give_up(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId) {
        let Some(write) = self.all.get_mut(&id) else { return };
        if write.ticket.is_none() {
            self.remove(out, parts, id);
        } else if write.is_awaited() {
            write.forget_attempt();
            (write.spec, write.attempts) = (None, Attempts::default());
            write.schedule(out, id);
            if write.doubt != Doubt::None {
                of_shard(&mut self.abandoned, write.part.shard).insert(id);
            }
        }
    }

    /// The key that was registered under this ticket is taken away. The cluster says so until the ticket is released.
    pub(super) fn displaced(&mut self, out: &mut Outbox, parts: &mut Parts, name: PartId, ticket: Ticket) {
        let (id, Some(part)) = (WriteId(out.new_handle()), parts.get_mut(name)) else { return };
        part.writes.insert(id);
        self.add(out, id, Write { part: name, ticket: Some(ticket), ..Write::new(name.session, None) });
        out.emit(Event::Displaced { handle: name.session });
    }

    /// The part of a write is being given up, though it may live on in the cluster. Returns whether a caller has waited.
    pub(super) fn lose(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId) -> bool {
        let Some(write) = self.all.get_mut(&id) else { return false };
        write.forget_attempt();
        let was_awaited = write.spec.take().is_some();
        if write.doubt == Doubt::None || out.channel.mutants.has(Mutant::AbandonedWriteForgotten) {
            self.remove(out, parts, id);
            return was_awaited;
        }
        write.lost_session = parts.get(write.part).and_then(|part| Some((part.token, part.id?)));
        let abandoned = of_shard(&mut self.abandoned, write.part.shard);
        abandoned.insert(id);
        if abandoned.are_awaited() {
            write.schedule(out, id);
        }
        was_awaited
    }

    /// The cluster is gone, and the next has none of its sessions.
    pub(super) fn clear_abandoned(&mut self, out: &mut Outbox, parts: &mut Parts) {
        for id in ::core::mem::take(&mut self.abandoned).iter().flat_map(AbandonedWrites::ids) {
            self.remove(out, parts, id);
        }
    }

    pub(super) fn due(&mut self, out: &mut Outbox, id: WriteId) {
        if let Some(write) = self.all.get_mut(&id) {
            write.schedule(out, id);
        }
    }

    /// Nothing is on its way to this shard any more.
    pub(super) fn detach(&mut self, parts: &Parts, shard: ShardId) {
        let abandoned = of_shard(&mut self.abandoned, shard);
        abandoned.detach();
        for id in parts.in_shard(shard).flat_map(|part| &part.writes).copied().chain(abandoned.ids()) {
            self.all.entry(id).and_modify(Write::forget_attempt);
        }
    }

    pub(super) fn send(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId) -> Option<()> {
        let write = self.all.get_mut(&id).filter(|write| write.attempts.is_due(out.now()))?;
        let shard = write.part.shard;
        let abandoned = of_shard(&mut self.abandoned, shard);
        let request = match write.lost_session {
            // Unless a later write waits, the session's expiry does the same.
            Some(_) if !abandoned.are_awaited() => return None,
            Some((token, session)) => {
                Request::WithToken { token, request: Box::new(write.request(session, write.ticket?)) }
            }
            None => {
                let part = parts.get_mut(write.part)?;
                let session = part.usable_id()?;
                if write.waits_for_abandoned()
                    && abandoned.hold_back(out, shard, id)
                    && !out.channel.mutants.has(Mutant::AbandonedWriteOvertaken)
                {
                    return None;
                }
                let ticket = *write.ticket.get_or_insert_with(|| part.next_ticket());
                if let Some(WriteSpec::Register { key, .. }) = &write.spec {
                    part.keys.insert(key.clone());
                    part.has_registered = true;
                }
                write.request(session, ticket)
            }
        };
        write.attempts.in_flight = Some(out.send(shard, Subject::Write(id), &request));
        Some(())
    }

    /// Takes the answer to a write, or to its release.
    pub(super) fn reply(
        &mut self,
        out: &mut Outbox,
        (parts, claims): (&mut Parts, &mut Claims),
        (id, request): (WriteId, RequestId),
        reply: Reply,
    ) -> Result<(), LinkError> {
        let write = self.all.get_mut(&id);
        let written = match reply {
            Reply::Written { revision, .. } => Some(Ok(revision)),
            Reply::GuardFailed { failed, .. } => Some(Err(failed)),
            _ => None,
        };
        let is_done = match reply {
            Reply::Finished { outcome, .. }
                if write.as_ref().is_some_and(|it| it.is_awaited() && it.doubt == Doubt::Settling) =>
            {
                self.settled(out, id, outcome);
                false
            }
            Reply::PutDone { session, ticket, .. }
            | Reply::Written { session, ticket, .. }
            | Reply::GuardFailed { session, ticket, .. }
            | Reply::Deleted { session, ticket, .. }
            | Reply::Finished { session, ticket, .. } => write.is_some_and(|write| {
                let own = write.lost_session.map(|(_, id)| id).or_else(|| parts.get(write.part)?.id);
                (own, write.ticket) == (Some(session), Some(ticket))
            }),
            Reply::Refused(Refusal::SessionEnded { .. })
                if write.as_ref().is_some_and(|it| !it.is_awaited()) =>
            {
                true
            }
            // An answer that does not count is of a write that was given up since. Its release is answered too.
            Reply::Refused(refusal) => {
                write.is_some_and(|write| write.attempts.answered(request))
                    && self.refused(out, parts, id, refusal)
            }
            _ => return Err(LinkError::wrong_answer()),
        };
        let done = is_done.then(|| self.remove(out, parts, id)).flatten();
        let Some(Write { part, spec: Some(spec), .. }) = done else { return Ok(()) };
        match (spec, parts.get_mut(part)) {
            (WriteSpec::Put { key, .. }, Some(part)) => _ = part.keys.insert(key),
            (WriteSpec::Delete { key }, Some(part)) => _ = part.keys.remove(&key),
            (WriteSpec::Guarded(write), Some(part)) if matches!(written, Some(Ok(_))) => {
                for change in write.as_ref().changes() {
                    match change {
                        Change::Ephemeral { key, .. } => part.keys.extend(Key::new(key)),
                        Change::Delete { key } => _ = part.keys.remove(key),
                        Change::Lasting { .. } => {}
                    }
                }
            }
            (
                WriteSpec::Note { holds, release: true, .. }
                | WriteSpec::FinishRun { holds, .. }
                | WriteSpec::StopRun { holds, .. },
                _,
            ) => claims.released_by_write(out, parts, part, holds),
            _ => {}
        }
        out.emit(match written {
            Some(result) => Event::Written { write: id, result },
            None => Event::WriteDone { write: id, result: Ok(()) },
        });
        Ok(())
    }

    /// A release has finished the ticket of a write whose caller still waits. The write is sent again: under a new ticket if
    /// it has failed, and otherwise to get its result.
    fn settled(&mut self, out: &mut Outbox, id: WriteId, outcome: Outcome) {
        let Some(write) = self.all.get_mut(&id) else { return };
        (write.ticket, write.doubt) = match outcome {
            Outcome::Cancelled | Outcome::Refused => (None, Doubt::None),
            _ => (write.ticket, Doubt::Unanswered),
        };
        write.attempts.in_flight = None;
        write.schedule(out, id);
    }

    /// Returns whether the refusal says that an earlier attempt has done the write.
    fn refused(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId, refusal: Refusal) -> bool {
        let Some(write) = self.all.get_mut(&id) else { return false };
        let is_last = is_hopeless(&refusal) || write.is_awaited() && cluster_is_full(&refusal);
        if covers_earlier_attempts(&refusal) || out.channel.mutants.has(Mutant::ClientForgetsAttempt) {
            write.doubt = Doubt::None;
        }
        match refusal {
            Refusal::TicketFinished { outcome: Outcome::Unknown | Outcome::Done, .. }
                if write.is_guarded() =>
            {
                self.hopeless(out, parts, id, refusal);
                return false;
            }
            Refusal::TicketFinished { ticket, outcome: Outcome::Done } if Some(ticket) == write.ticket => {
                return true;
            }
            // An answer that got lost said no, and may have said why: ask again, under a new ticket. Another ticket is
            // named when the campaign of a proclamation is over.
            Refusal::TicketFinished { ticket, outcome }
                if write.is_awaited() && Some(ticket) == write.ticket =>
            {
                write.ticket = None;
                write.was_forgotten |= outcome == Outcome::Unknown;
            }
            _ if is_last && write.doubt != Doubt::None => write.doubt = Doubt::Settling,
            _ if is_last => {
                self.hopeless(out, parts, id, refusal);
                return false;
            }
            Refusal::NotAttached { .. } => _ = parts.update(out, write.part, Part::not_attached),
            _ => {}
        }
        out.postpone(&mut write.attempts, Some(&refusal));
        write.schedule(out, id);
        false
    }

    /// Whether a refused ticket counts as finished depends on who refused, so a release finishes it.
    fn hopeless(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId, refusal: Refusal) {
        if let Some(write) = self.all.get(&id).filter(|write| write.is_awaited()) {
            let hides_doubt = write.was_forgotten && !matches!(refusal, Refusal::TicketFinished { .. });
            let refusal = if hides_doubt { Refusal::NotLeader { leader: None } } else { refusal };
            out.emit(Event::WriteDone { write: id, result: Err(refusal) });
            self.give_up(out, parts, id);
        } else {
            self.remove(out, parts, id);
        }
    }
}
