//! Guarded writes, puts, deletes, proclamations, notes and results of runs. A write is sent under a ticket until it is known to be done, or
//! is given up by a release of that ticket. The ticket makes retries harmless: the first application finishes it, and a
//! retry is told how it was finished.
//!
//! A caller that waits for each answer has its writes done in order. Two that are under way together may be done in either
//! order.

use alloc::collections::BTreeMap;
use palisade_types::write::Change;
use palisade_types::{Key, LimitKind, Outcome, Refusal, Reply, RequestId, SessionId, ShardId, Ticket, Time};
use palisade_wire::Request;

use super::claims::Claims;
use super::outbox::{Item, Outbox, PartId, Subject};
use super::part::Part;
use super::parts::Parts;
use crate::api::{Event, SessionHandle, WriteId, WriteSpec};
use crate::channel::Peer;
use crate::io::LinkError;
use crate::retry::{Attempts, cluster_is_full, is_hopeless};

/// A write whose ticket is not known to be finished.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) part: PartId,
    /// Drawn when it is first sent.
    ticket: Option<Ticket>,
    /// `None` once nobody waits for it. Then its ticket is released.
    spec: Option<WriteSpec>,
    attempts: Attempts,
    /// How often it was sent under this ticket.
    sent: u32,
    timer: Time,
}

impl Write {
    /// Its shard is set when it is added to its session.
    pub(super) fn new(session: SessionHandle, spec: WriteSpec) -> Write {
        let part = PartId { shard: ShardId(0), session };
        Write {
            part,
            ticket: None,
            spec: Some(spec),
            attempts: Attempts::default(),
            sent: 0,
            timer: Time::FAR,
        }
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.spec.is_some()
    }

    pub(super) fn key(&self) -> Option<&str> {
        match self.spec.as_ref()? {
            WriteSpec::Put { key, .. } | WriteSpec::Delete { key } => Some(key),
            WriteSpec::Guarded(write) => Some(write.as_ref().first_key()),
            _ => None,
        }
    }

    /// Whether it must not take effect twice, nor be reported as refused if it has taken effect.
    fn is_guarded(&self) -> bool {
        matches!(self.spec, Some(WriteSpec::Guarded(_)))
    }

    /// Whether its caller is told that the cluster is full. A leader that has no room in its log does not look at the
    /// ticket, so that says nothing about an earlier attempt.
    fn ends_at_limit(&self, refusal: &Refusal) -> bool {
        let is_unread =
            matches!(refusal, Refusal::DiskFull { .. }) || refusal.limit_kind() == Some(LimitKind::Log);
        self.is_awaited() && cluster_is_full(refusal) && !(self.is_guarded() && is_unread && self.sent > 1)
    }

    fn request(&self, session: SessionId, ticket: Ticket) -> Request {
        let Some(spec) = self.spec.clone() else { return Request::Release { session, ticket } };
        match spec {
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
pub(super) struct Writes(BTreeMap<WriteId, Write>);

impl Writes {
    /// Takes a write that its part has on record.
    pub(super) fn add(&mut self, out: &mut Outbox, id: WriteId, mut write: Write) {
        write.schedule(out, id);
        self.0.insert(id, write);
    }

    pub(super) fn remove(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId) -> Option<Write> {
        let mut write = self.0.remove(&id)?;
        out.timers.set(Item::Write(id), &mut write.timer, Time::FAR);
        if let Some(part) = parts.get_mut(write.part) {
            part.writes.remove(&id);
        }
        Some(write)
    }

    /// Finishes the ticket, whatever became of it, and reports nothing more.
    pub(super) fn give_up(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId) {
        let Some(write) = self.0.get_mut(&id) else { return };
        if write.ticket.is_none() {
            self.remove(out, parts, id);
        } else if write.spec.take().is_some() {
            write.attempts = Attempts::default();
            write.schedule(out, id);
        }
    }

    pub(super) fn due(&mut self, out: &mut Outbox, id: WriteId) {
        if let Some(write) = self.0.get_mut(&id) {
            write.schedule(out, id);
        }
    }

    /// Nothing of this part is on its way any more.
    pub(super) fn detach(&mut self, part: &Part) {
        for id in &part.writes {
            self.0.entry(*id).and_modify(|write| write.attempts.in_flight = None);
        }
    }

    pub(super) fn send(
        &mut self,
        out: &mut Outbox,
        parts: &mut Parts,
        id: WriteId,
        leader: Peer,
    ) -> Option<()> {
        let write = self.0.get_mut(&id).filter(|write| write.attempts.is_due(out.now()))?;
        let part = parts.get_mut(write.part)?;
        let session = part.usable_id()?;
        let ticket = *write.ticket.get_or_insert_with(|| part.next_ticket());
        match leader.translate(write.request(session, ticket)) {
            Ok(request) => {
                write.sent = write.sent.saturating_add(1);
                write.attempts.in_flight = Some(out.send(write.part.shard, Subject::Write(id), &request))
            }
            Err(refusal) => self.hopeless(out, parts, id, refusal),
        }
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
        let write = self.0.get_mut(&id);
        let written = match reply {
            Reply::Written { revision, .. } => Some(Ok(revision)),
            Reply::GuardFailed { failed, .. } => Some(Err(failed)),
            _ => None,
        };
        let is_done = match reply {
            Reply::PutDone { session, ticket, .. }
            | Reply::Written { session, ticket, .. }
            | Reply::GuardFailed { session, ticket, .. }
            | Reply::Deleted { session, ticket, .. }
            | Reply::Finished { session, ticket, .. } => write.is_some_and(|write| {
                write.ticket == Some(ticket)
                    && parts.get(write.part).is_some_and(|part| part.id == Some(session))
            }),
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

    /// Returns whether the refusal says that an earlier attempt has done the write.
    fn refused(&mut self, out: &mut Outbox, parts: &mut Parts, id: WriteId, refusal: Refusal) -> bool {
        let Some(write) = self.0.get_mut(&id) else { return false };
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
            Refusal::TicketFinished { ticket, .. } if write.is_awaited() && Some(ticket) == write.ticket => {
                (write.ticket, write.sent) = (None, 0);
            }
            _ if is_hopeless(&refusal) || write.ends_at_limit(&refusal) => {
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
        if self.0.get(&id).is_some_and(Write::is_awaited) {
            out.emit(Event::WriteDone { write: id, result: Err(refusal) });
            self.give_up(out, parts, id);
        } else {
            self.remove(out, parts, id);
        }
    }
}
