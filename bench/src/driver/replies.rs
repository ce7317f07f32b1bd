//! What follows from each reply and push.

use std::cmp::Reverse;

use palisade_types::reply::Consistency;
use palisade_types::{Refusal, Reply, SessionId, Ticket};
use palisade_wire::{Frame, Group, Kind, Push, Query, Request, Wait, decode_reply};

use super::scenario::Mix;
use super::session::{State, Tag};
use super::sessions::Sessions;
use crate::clock::{MILLISECOND, nanos};
use crate::error::{BenchError, Result};
use crate::wire::{Outbox, peek, template};

impl Sessions {
    /// The frequent kinds are told apart by their header, and not decoded.
    pub(super) fn receive(&mut self, frame: &Frame<'_>, now: u64, out: &mut Outbox) -> Result<()> {
        self.last_received = now;
        let (tag, n) = Tag::of(frame.id)
            .filter(|&(tag, n)| tag == Tag::Renewal || (n as usize) < self.all.len())
            .ok_or_else(|| BenchError::Protocol("an answer to nothing that was asked".to_owned()))?;
        match frame.kind {
            _ if tag == Tag::Renewal => self.batch_renewed(n, frame, now, out)?,
            Kind::Watching => self.counted.watches += 1,
            _ if tag == Tag::Watch => return Err(BenchError::unexpected(decode_reply(frame)?)),
            Kind::Granted => self.granted(n, frame.body, now, out)?,
            Kind::PushGranted => {
                // Else it is of a session that has been replaced.
                if let Some(&n) = self.by_id.get(&peek::session(frame.body)?) {
                    self.granted(n, frame.body, now, out)?;
                }
            }
            // Its grant follows.
            Kind::Queued => {}
            Kind::SessionClosed | Kind::Refused if tag == Tag::Close => self.end(n),
            Kind::Finished | Kind::SessionClosed => {
                if self.state(n) == State::CleaningUp {
                    self.meter.service_ns += now.saturating_sub(self.all[n as usize].begun);
                    self.idle(n, now, out);
                }
            }
            Kind::Described => self.answered(n, now, out),
            Kind::Renewed if peek::refusals(frame.body)? == 0 => self.answered(n, now, out),
            Kind::Attached => self.attached(n, now, out),
            Kind::Denied => {
                return Err(BenchError::Protocol("a key of this run is held by another".to_owned()));
            }
            kind if kind.group() == Group::Push => self.pushed(&Push::decode(frame)?, now, out)?,
            _ => match decode_reply(frame)? {
                Reply::Opened { session, .. } => self.opened(n, session, now, out)?,
                Reply::OperatorDone { .. } => self.end(n),
                reply => self.refused(refusals(reply)?, Some(n), now, out)?,
            },
        }
        Ok(())
    }

    /// A read or a renewal is done.
    fn answered(&mut self, n: u32, now: u64, out: &mut Outbox) {
        if self.state(n) == State::Working {
            self.meter.record(self.all[n as usize].due, now);
            self.idle(n, now, out);
        }
    }

    fn granted(&mut self, n: u32, body: &[u8], now: u64, out: &mut Outbox) -> Result<()> {
        let grant = peek::grant(body)?;
        let session = &self.all[n as usize];
        let (state, due) = (session.state, session.due);
        let is_expected = matches!(state, State::Working | State::Preparing);
        if !is_expected || grant.ticket != session.ticket || grant.session != session.id {
            // The same grant may come as an answer and as a push.
            return Ok(());
        }
        self.judge(n, &grant, now).map_err(|why| {
            BenchError::Violation(format!("{why} ({})", String::from_utf8_lossy(grant.key)))
        })?;
        if state == State::Preparing {
            return self.prepare(n, now, out);
        }
        self.meter.record(due, now);
        if self.scenario.hold.is_zero() {
            self.release(n, out);
        } else {
            self.all[n as usize].state = State::Holding;
            self.timers.push(Reverse((now + nanos(self.scenario.hold), n)));
        }
        Ok(())
    }

    /// Says which promise a grant breaks, if any.
    fn judge(&mut self, n: u32, grant: &peek::Grant<'_>, now: u64) -> Result<(), String> {
        let session = &self.all[n as usize];
        if grant.key != template::key_of(&session.request, self.scenario.key_bytes) {
            return Err(format!("session {n} was granted a key it did not ask for"));
        }
        // A kept key is granted once. A session whose lease has run out, or whose close is on its way, passes
        // its key on without a release, so grants may be read in any order.
        if session.key >= self.kept_key(0) || now >= session.lease_until || self.is_closing {
            return Ok(());
        }
        if let Some(holder) = self.ledger.holder(session.key)
            && self.all[holder as usize].lease_until <= now
        {
            // It may have expired, whether or not it has been told.
            self.ledger.released(session.key, holder);
        }
        self.ledger.granted(session.key, n, grant.epoch).map_err(|violation| violation.to_string())
    }

    /// Encodes the session's requests, once for all its operations.
    fn opened(&mut self, n: u32, id: SessionId, now: u64, out: &mut Outbox) -> Result<()> {
        if self.state(n) != State::Opening {
            return Ok(());
        }
        let (is_transient, is_worker) = (self.is_transient(n), self.is_worker(n));
        let frame = |request| template::encode(Tag::Session.id(n), &request);
        let session = &mut self.all[n as usize];
        (session.id, session.attached) = (id, Some(now));
        if is_transient {
            (session.cleanup, session.state) =
                (frame(Request::CloseSession { session: id }), State::CleaningUp);
            self.meter.record(session.due, now);
            self.send(n, out);
            return Ok(());
        }
        if self.is_closing {
            self.enter_gate(n, now, out);
            return Ok(());
        }
        self.by_id.insert(id, n);
        // After a failover the last holder of a worker's own key may still be on its way out.
        let waits = is_worker && (self.scenario.mix == Mix::Contend || self.scenario.survive);
        let wait = if waits { Wait::Forever } else { Wait::No };
        let acquire = if self.scenario.fenced { template::fenced } else { template::acquire };
        session.request = frame(acquire(id, Ticket(0), self.names.name(0)?, wait));
        session.cleanup = frame(Request::Release { session: id, ticket: Ticket(0) });
        self.prepare(n, now, out)
    }

    /// Acquires the next lock that the session keeps for the whole run; when it has all, it is ready.
    fn prepare(&mut self, n: u32, now: u64, out: &mut Outbox) -> Result<()> {
        if self.is_closing {
            return Ok(());
        }
        if self.next_kept_key(n).is_some() {
            self.all[n as usize].state = State::Queued;
            self.enter_gate(n, now, out);
            return Ok(());
        }
        self.open_next(now, out);
        let is_worker = self.is_worker(n);
        let session = &mut self.all[n as usize];
        if !is_worker {
            session.state = State::Idle;
            return Ok(());
        }
        let frame = |request| template::encode(Tag::Session.id(n), &request);
        match self.scenario.mix {
            Mix::Read => {
                let query = Query::Describe { key: self.names.name(session.key)? };
                session.request = frame(Request::Read { consistency: Consistency::Linearizable, query });
            }
            Mix::Renew => session.request = frame(Request::Renew { sessions: vec![session.id] }),
            Mix::Cycle | Mix::Contend | Mix::Session | Mix::Write => {}
        }
        self.idle(n, now, out);
        Ok(())
    }

    pub(super) fn next_kept_key(&self, n: u32) -> Option<u32> {
        let acquired = self.all[n as usize].ticket as u32;
        if self.is_worker(n) && self.scenario.mix == Mix::Read {
            return (acquired == 0).then(|| self.first_key(n));
        }
        // They take the locks in turn.
        let keepers = if self.holders().is_empty() { self.workers() } else { self.holders() };
        let lock = acquired * keepers.len() as u32 + n.checked_sub(keepers.start)?;
        (lock < self.scenario.locks).then(|| self.kept_key(lock))
    }

    fn batch_renewed(&mut self, batch: u32, frame: &Frame<'_>, now: u64, out: &mut Outbox) -> Result<()> {
        let refusals = refusals(decode_reply(frame)?)?;
        // One that names no session is of the whole batch.
        if let Some(refused) = refusals.iter().map(session_of).collect::<Option<Vec<_>>>() {
            self.counted.renewed += self.renewals.extend_leases(batch, &refused, &mut self.all);
            self.counted.renewals_refused += refused.len() as u64;
        }
        self.refused(refusals, None, now, out)
    }

    /// `sender` is the session whose request it was; a renewal in the background has none.
    fn refused(
        &mut self,
        refusals: Vec<Refusal>,
        sender: Option<u32>,
        now: u64,
        out: &mut Outbox,
    ) -> Result<()> {
        if self.is_closing {
            return Ok(());
        }
        for refusal in refusals {
            let named = session_of(&refusal).map(|id| self.by_id.get(&id).copied());
            let n = match (named, sender) {
                (Some(Some(n)), _) => Some(n),
                // Of a session that has been replaced.
                (Some(None), None) => continue,
                _ => sender,
            };
            if !n.is_some_and(|n| matches!(self.state(n), State::Dying | State::Ended)) {
                self.counted.retries += 1;
            }
            match (refusal, n) {
                (Refusal::NotLeader { .. } | Refusal::Interrupted { .. }, _) => return Err(leader_changed()),
                (Refusal::Busy { retry_after_ms }, n) => {
                    let at = now + u64::from(retry_after_ms.max(1)) * MILLISECOND;
                    self.timers.extend(n.map(|n| Reverse((at, n))));
                }
                (_, Some(n)) if self.state(n) == State::Ended => {}
                (Refusal::SessionEnded { .. }, Some(n)) if self.may_end(n) => self.session_ended(n, now, out),
                (Refusal::NotAttached { .. }, Some(n)) if self.scenario.survive => self.detached(n, out),
                (other, _) => return Err(other.into()),
            }
        }
        Ok(())
    }

    fn pushed(&mut self, push: &Push, now: u64, out: &mut Outbox) -> Result<()> {
        match push {
            _ if self.is_closing => {}
            Push::WatchEnded { .. } => return Err(BenchError::Protocol(format!("{push:?}"))),
            Push::LeaderChanged { .. } => return Err(leader_changed()),
            Push::SessionEnded { session, cause } => match self.by_id.get(session).copied() {
                Some(n) if self.may_end(n) => self.session_ended(n, now, out),
                Some(_) => return Err(BenchError::Lost(format!("session {session} ended ({cause})"))),
                // This run closed it.
                None => {}
            },
            Push::Finished { session, .. }
                if self.by_id.get(session).is_some_and(|n| !self.is_worker(*n)) => {}
            Push::Finished { outcome, .. } => {
                return Err(BenchError::Protocol(format!("a claim without a limit ended: {outcome:?}")));
            }
            _ => {}
        }
        Ok(())
    }
}

fn leader_changed() -> BenchError {
    BenchError::Lost("the leader changed".to_owned())
}

fn refusals(reply: Reply) -> Result<Vec<Refusal>> {
    match reply {
        Reply::Refused(refusal) => Ok(vec![refusal]),
        Reply::Renewed { refused } => Ok(refused),
        other => Err(BenchError::unexpected(other)),
    }
}

fn session_of(refusal: &Refusal) -> Option<SessionId> {
    match refusal {
        Refusal::SessionEnded { session, .. } | Refusal::NotAttached { session } => Some(*session),
        _ => None,
    }
}
