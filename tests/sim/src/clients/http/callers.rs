//! A caller that keeps the rules of `docs/internals/write-a-client.md`. At each step it asks again for whatever it still lacks.

use core::time::Duration;
use std::collections::BTreeMap;

use palisade_client_core::upstream::{Answer, Awaited, Failure, Renewal};
use palisade_client_core::{CallRequest, margin};
use palisade_types::{
    Cause, Class, Fence, Key, Mode, Name, OnDeath, OperatorAct, Outcome, Refusal, Reply, Rng, SessionId,
    SessionToken, Ticket, Time,
};
use palisade_wire::{Request, Wait};

use super::{HttpEvent, PROXIES, Question, Response, Try};
use crate::check::keeping::Way;
use crate::check::locks::Believer;
use crate::check::tally::Rule;
use crate::check::witness::Grant;
use crate::check::writes::End;
use crate::check::{Checked, demand};
use crate::clients::resource::Write;
use crate::environment::clock::{Clock, HolderClock};
use crate::progress::calm::free_key;
use crate::runs::options::{Options, WorkloadOptions};
use crate::workloads::workload::draw_key;
use crate::world::{Event, Phase, World};

/// Tickets that a caller has open at a time.
const TICKETS_MAX: usize = 4;
/// Overdue attempts that a caller leaves open beside its newest one.
const OVERDUE_MAX: usize = 7;

/// What a caller may need an answer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Open,
    Renewal,
    Ticket(Ticket),
    Await,
    Close,
}

/// A try that has no answer yet. Times are by the caller's clock.
struct Asked {
    number: u64,
    sent: Time,
    overdue_at: Time,
    /// Of a renewal: the caller's claims that the log had released by force when it was sent.
    forced: Vec<Ticket>,
}

enum Stage {
    Asking(Request),
    /// The claim is queued, and the session's shared wait names it.
    Awaiting(Request),
    /// Since this true time.
    Holding(Fence, Mode, Time),
    Releasing,
}

struct Session {
    token: SessionToken,
    ttl: Duration,
    id: Option<SessionId>,
    /// When the last acknowledged renewal was sent, or the first try of the open.
    counts_from: Time,
    /// Where the last renewal went, unless it was acknowledged.
    failed_proxy: Option<usize>,
    last_ticket: Ticket,
    tickets: BTreeMap<Ticket, Stage>,
    asked: BTreeMap<Need, Asked>,
    /// Earlier attempts to open or renew, oldest first. Their answers still count.
    overdue: Vec<(Need, Asked)>,
    is_closing: bool,
    /// It waits for all its queued claims with one request.
    shares_waits: bool,
}

impl Session {
    fn deadline(&self) -> Time {
        self.counts_from + self.ttl - margin(self.ttl)
    }

    fn held(&self) -> impl Iterator<Item = (Ticket, &Fence, Mode, Time)> {
        self.tickets.iter().filter_map(|(ticket, stage)| match stage {
            Stage::Holding(fence, mode, since) => Some((*ticket, fence, *mode, *since)),
            _ => None,
        })
    }

    /// From here on the caller believes in nothing of this ticket, whatever answer is on its way.
    fn give_up(&mut self, ticket: Ticket) {
        if !matches!(self.tickets.insert(ticket, Stage::Releasing), Some(Stage::Releasing)) {
            self.asked.remove(&Need::Ticket(ticket));
        }
    }

    /// From here on, the caller releases only the tickets that a refusal of the close names.
    fn close(&mut self) {
        if !core::mem::replace(&mut self.is_closing, true) {
            self.tickets.clear();
        }
    }

    /// The claim is to be asked for by itself, if the shared wait names it.
    fn stop_awaiting(&mut self, ticket: Ticket) {
        if let Some(Stage::Awaiting(request)) = self.tickets.get(&ticket) {
            self.tickets.insert(ticket, Stage::Asking(request.clone()));
        }
    }

    fn awaited(&self) -> Vec<Ticket> {
        let awaited = self.tickets.iter().filter(|(_, stage)| matches!(stage, Stage::Awaiting(_)));
        awaited.map(|(ticket, _)| *ticket).collect()
    }

    /// Makes way for new attempts. A caller never abandons one that could still extend its lease.
    fn note_overdue(&mut self, local: Time) {
        let overdue = self.asked.extract_if(.., |_, asked| local >= asked.overdue_at);
        self.overdue.extend(overdue.filter(|(need, _)| matches!(need, Need::Open | Need::Renewal)));
        if self.overdue.len() > OVERDUE_MAX {
            self.overdue.remove(OVERDUE_MAX / 2);
        }
    }

    fn take_attempt(&mut self, number: u64) -> Option<(Need, Asked)> {
        let newest = self.asked.extract_if(.., |_, asked| asked.number == number).next();
        newest.or_else(|| self.overdue.extract_if(.., |(_, asked)| asked.number == number).next())
    }

    /// What is to be asked now, with how long to wait for its answer.
    fn questions(&self, local: Time) -> Vec<(Need, Question, Duration)> {
        let Session { token, ttl, .. } = *self;
        let call = |need, request, wait| {
            let request = Request::WithToken { token, request: Box::new(request) };
            (need, Question::Call(request, wait), wait + Duration::from_secs(5))
        };
        // The lease runs from the first try of the open, so that is given no longer than a renewal.
        let patience = (self.deadline().since(local) / 3).min(Duration::from_secs(3));
        let Some(session) = self.id else {
            let open = Request::OpenSession {
                token,
                ttl_ms: ttl.as_millis() as u32,
                owner: None,
                incarnation: None,
            };
            let (need, question, _) = call(Need::Open, open, Duration::ZERO);
            return vec![(need, question, patience)];
        };
        if self.is_closing && self.tickets.is_empty() {
            return vec![call(Need::Close, Request::CloseSession { session }, Duration::ZERO)];
        }
        let renewal = (!self.is_closing && local >= self.counts_from + ttl / 3).then_some((
            Need::Renewal,
            Question::Renew(token, session),
            patience,
        ));
        let shared = Some(self.awaited())
            .filter(|tickets| !tickets.is_empty())
            .map(|tickets| call(Need::Await, Request::Await { session, tickets }, ttl / 3));
        let wait = if self.shares_waits { Duration::ZERO } else { ttl / 3 };
        let tickets = self.tickets.iter().filter_map(|(&ticket, stage)| match stage {
            Stage::Asking(request) => Some(call(Need::Ticket(ticket), request.clone(), wait)),
            Stage::Releasing => {
                Some(call(Need::Ticket(ticket), Request::Release { session, ticket }, Duration::ZERO))
            }
            Stage::Awaiting(_) | Stage::Holding(..) => None,
        });
        renewal.into_iter().chain(shared).chain(tickets).collect()
    }
}

pub(super) struct Caller {
    clock: HolderClock,
    session: Option<Session>,
    /// The process stands still until this true time.
    wakes: Time,
}

impl Caller {
    pub(super) fn new(options: &Options, rng: &mut Rng) -> Caller {
        Caller {
            clock: HolderClock::new(Clock::draw(rng, options.client_clocks())),
            session: None,
            wakes: Time::ZERO,
        }
    }

    /// Its session, while its clock lets it believe in that.
    fn believed(&self, now: Time) -> Option<&Session> {
        self.session.as_ref().filter(|session| self.clock.local(now) < session.deadline())
    }
}

fn draw_request(rng: &mut Rng, o: &WorkloadOptions, session: SessionId, ticket: Ticket) -> Request {
    let name = |text: String| Key::new(&text).expect("a name");
    let (value, wait) = (vec![7; 3].into(), if rng.per_mille(200) { Wait::No } else { Wait::Forever });
    match rng.below(10) {
        0 => Request::Put { session, ticket, key: name(format!("value-{}", rng.below(9))), value },
        1 => Request::Campaign {
            session,
            ticket,
            key: name(format!("election-{}", rng.below(3))),
            value,
            wait,
        },
        _ => {
            let key = draw_key(rng, o);
            // Only keys that few want, because a dead caller leaves them closed.
            let closes = key.starts_with("cold") && ticket.0.is_multiple_of(3);
            let on_death = if closes { OnDeath::Quarantine } else { OnDeath::Release };
            let class = if key.ends_with('3') { Class::Advisory } else { Class::Fenced };
            let resource = (class == Class::Fenced).then(|| key.clone());
            let mode = if rng.per_mille(o.shared) { Mode::Shared } else { Mode::Exclusive };
            Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death }
        }
    }
}

/// How a write has ended, unless it is to be sent again or may have been applied.
fn end_of_write(response: &Response) -> Option<End> {
    match response {
        Response::Answered(Answer { reply: Reply::Written { revision, .. }, .. }) => {
            Some(End::Written(*revision))
        }
        Response::Answered(Answer { reply: Reply::GuardFailed { failed, .. }, .. }) => {
            Some(End::GuardFailed(*failed))
        }
        Response::Failed(Failure::Refused(refusal)) => match refusal {
            Refusal::Busy { .. }
            | Refusal::NotYet { .. }
            | Refusal::SessionEnded { .. }
            | Refusal::TicketFinished { outcome: Outcome::Unknown, .. } => None,
            _ => Some(End::Refused),
        },
        _ => None,
    }
}

impl World {
    /// The number by which the checkers of locks know a caller.
    fn client_of_caller(&self, caller: usize) -> usize {
        self.client_of_proxy(self.http.proxies()) + caller
    }

    pub(super) fn caller_step(&mut self, caller: usize) -> Checked {
        // One that wakes writes before it looks at its clock.
        if self.http.callers[caller].wakes == self.now {
            self.caller_writes(caller);
        }
        self.look_at_lease(caller)?;
        if self.phase == Phase::Quiet {
            let Some(session) = &mut self.http.callers[caller].session else { return Ok(()) };
            session.close();
        } else {
            self.caller_acts(caller);
        }
        self.ask_what_is_lacking(caller);
        let mut pause = Duration::from_millis(self.http.rng.between(20, 120));
        if self.phase == Phase::Storm && self.http.rng.per_mille(4) {
            pause = Duration::from_millis(self.http.rng.below(8_000)).min(self.calm_at().since(self.now));
            self.trace.line(|| format!("h{caller} is paused for {pause:?}"));
            self.http.callers[caller].wakes = self.now + pause;
        }
        self.later(pause, HttpEvent::Step { caller });
        Ok(())
    }

    /// A session that has passed its deadline stays lost.
    fn look_at_lease(&mut self, caller: usize) -> Checked {
        if self.http.callers[caller].believed(self.now).is_some() {
            Ok(())
        } else {
            self.lose_to_silence(caller)
        }
    }

    fn lose_to_silence(&mut self, caller: usize) -> Checked {
        let Some(Session { id: Some(id), ttl, is_closing: false, .. }) =
            self.http.callers[caller].session.take()
        else {
            return Ok(());
        };
        self.trace.line(|| format!("h{caller} has lost {id}"));
        self.keeping.on_lost(self.now, self.options.workload.clients + caller, Some(id), ttl)
    }

    /// What the application does, and what befalls it.
    fn caller_acts(&mut self, caller: usize) {
        let (now, o, rng) = (self.now, self.options.workload, &mut self.http.rng);
        let holds_back = self.calm.probes.caller_holds_back(caller, now);
        let c = &mut self.http.callers[caller];
        let session = c.session.get_or_insert_with(|| Session {
            token: SessionToken(u128::from(rng.next_u64()) << 1),
            ttl: Duration::from_millis(if holds_back { 9_000 } else { rng.between(1_000, 9_000) }),
            id: None,
            counts_from: c.clock.local(now),
            failed_proxy: None,
            last_ticket: Ticket(0),
            tickets: BTreeMap::new(),
            asked: BTreeMap::new(),
            overdue: Vec::new(),
            is_closing: false,
            shares_waits: rng.per_mille(500),
        });
        let Some(id) = session.id.filter(|_| !session.is_closing) else { return };
        let old: Vec<Ticket> =
            session.held().filter(|held| now.since(held.3) > o.hold).map(|held| held.0).collect();
        old.into_iter().for_each(|ticket| session.give_up(ticket));
        let probe = self.calm.probes.of_caller(caller);
        let is_asked =
            |&(of, ticket): &(SessionId, Ticket)| of == id && session.tickets.contains_key(&ticket);
        if let Some(probe) = probe.filter(|probe| !probe.attempt.as_ref().is_some_and(is_asked)) {
            session.last_ticket.0 += 1;
            let (ticket, key, wait) = (session.last_ticket, free_key(o.clients + caller, now), Wait::No);
            let (class, mode, on_death) = (Class::Advisory, Mode::Exclusive, OnDeath::Release);
            let request =
                Request::Acquire { session: id, ticket, key, class, resource: None, mode, wait, on_death };
            session.tickets.insert(ticket, Stage::Asking(request));
            probe.attempt = Some((id, ticket));
        }
        if holds_back {
            return;
        }
        let any = session.tickets.keys().nth(rng.below(TICKETS_MAX as u64) as usize).copied();
        let held = session.held().next().map(|(_, fence, ..)| fence.clone());
        match (rng.below(1_000), any, held) {
            (0..3, ..) => c.session = None,
            (3..6, ..) => session.close(),
            (6..40, Some(ticket), _) => session.give_up(ticket),
            (40..70, _, Some(fence)) => self.force_release(&fence),
            (70..100, ..) => self.forge(caller),
            (100..200, ..) => self.caller_writes(caller),
            (200..400, ..) if session.tickets.len() < TICKETS_MAX => {
                session.last_ticket.0 += 1;
                let request = draw_request(rng, &o, id, session.last_ticket);
                session.tickets.insert(session.last_ticket, Stage::Asking(request));
            }
            (400..420, ..) => self.open_stray(caller),
            (420..460, ..) => self.reuse_ticket(caller),
            (460..800, _, held) if o.writes && session.tickets.len() <= TICKETS_MAX => {
                session.last_ticket.0 += 1;
                let (ticket, write) = (session.last_ticket, self.writers.begin(held.as_ref()));
                session.tickets.insert(ticket, Stage::Asking(Request::Write { session: id, ticket, write }));
            }
            _ => {}
        }
    }

    /// The caller that has this session closes it, and waits for nothing else.
    pub(crate) fn close_callers_session(&mut self, id: SessionId) {
        let mut sessions = self.http.callers.iter_mut().filter_map(|caller| caller.session.as_mut());
        if let Some(session) = sessions.find(|session| session.id == Some(id)) {
            session.close();
        }
    }

    /// Opens a session and never reads the answer, always with the same token.
    fn open_stray(&mut self, caller: usize) {
        let token = SessionToken((1 << 100) + 2 * caller as u128);
        self.send_unheeded(
            caller,
            token,
            Request::OpenSession { token, ttl_ms: 500, owner: None, incarnation: None },
        );
    }

    /// Sends some request under a ticket that is finished. The witness judges the answer.
    fn reuse_ticket(&mut self, caller: usize) {
        let Some(Session { id: Some(id), token, last_ticket, ref tickets, .. }) =
            self.http.callers[caller].session
        else {
            return;
        };
        let ticket = Ticket(last_ticket.0.saturating_sub(self.http.rng.below(8)));
        if ticket.0 > 0 && !tickets.contains_key(&ticket) {
            let request = draw_request(&mut self.http.rng, &self.options.workload, id, ticket);
            self.send_unheeded(caller, token, request);
        }
    }

    fn send_unheeded(&mut self, caller: usize, token: SessionToken, request: Request) {
        let question =
            Question::Call(Request::WithToken { token, request: Box::new(request) }, Duration::ZERO);
        let (proxy, number) = (self.draw_proxy(), self.http.next_number());
        self.ask_proxy(proxy, Try { caller, number }, question);
    }

    /// An operator does it, as an ordinary client.
    fn force_release(&mut self, fence: &Fence) {
        let name = |text| Name::new(text).expect("a name");
        let act = OperatorAct::ForceRelease { key: fence.key().clone(), epoch: fence.epoch() };
        if !self.clients[0].paused {
            self.call(0, CallRequest::Operate { by: name("operator"), reason: name("a drill"), act });
        }
    }

    /// Asks for one of the latest sessions, alive or not, with a token that is not its own. The answer is not read.
    fn forge(&mut self, caller: usize) {
        let (rng, sessions) = (&mut self.http.rng, &self.http.sessions);
        let Some(&session) = sessions.iter().nth_back(rng.below(6) as usize) else { return };
        let (token, ticket) = (SessionToken(u128::from(rng.next_u64()) | 1), Ticket(rng.between(1, 20)));
        let call = |request| {
            Question::Call(Request::WithToken { token, request: Box::new(request) }, Duration::ZERO)
        };
        let question = match rng.below(6) {
            0 => call(Request::CloseSession { session }),
            1 => call(Request::Release { session, ticket }),
            2 => call(draw_request(rng, &self.options.workload, session, ticket)),
            3 => call(Request::Await { session, tickets: vec![ticket] }),
            _ => Question::Renew(token, session),
        };
        let (proxy, number) = (self.draw_proxy(), self.http.next_number());
        self.ask_proxy(proxy, Try { caller, number }, question);
    }

    fn caller_writes(&mut self, caller: usize) {
        let (client, c) = (self.client_of_caller(caller), &self.http.callers[caller]);
        let zombie = c.believed(self.now).is_none();
        for (_, fence, mode, _) in c.session.iter().flat_map(Session::held) {
            let write = Write { client, fence: fence.clone(), mode, sent: self.now, zombie };
            let delay = Duration::from_micros(self.http.rng.between(50, 5_000));
            self.queue.push(self.now + delay, Event::Write(Box::new(write)));
        }
    }

    fn ask_what_is_lacking(&mut self, caller: usize) {
        let c = &mut self.http.callers[caller];
        let (local, Some(mut session)) = (c.clock.local(self.now), c.session.take()) else { return };
        session.note_overdue(local);
        for (need, question, patience) in session.questions(local) {
            if session.asked.contains_key(&need) {
                continue;
            }
            let (mut proxy, number, mut forced) = (self.draw_proxy(), self.http.next_number(), Vec::new());
            if let Question::Renew(_, id) = question {
                proxy = session.failed_proxy.map_or(proxy, |failed| (failed + 1) % PROXIES);
                session.failed_proxy = Some(proxy);
                let wanted = session.tickets.iter().filter(|(_, stage)| !matches!(stage, Stage::Releasing));
                forced.extend(
                    wanted.map(|(ticket, _)| *ticket).filter(|ticket| self.witness.is_forced(id, *ticket)),
                );
            }
            session.asked.insert(need, Asked { number, sent: local, overdue_at: local + patience, forced });
            self.ask_proxy(proxy, Try { caller, number }, question);
        }
        self.http.callers[caller].session = Some(session);
    }

    pub(super) fn caller_is_answered(&mut self, to: Try, response: Response) -> Checked {
        let (caller, wakes) = (to.caller, self.http.callers[to.caller].wakes);
        if self.now < wakes {
            self.later(wakes.since(self.now), HttpEvent::Response { to, response });
            return Ok(());
        }
        self.look_at_lease(caller)?;
        let is_mismatch =
            matches!(response, Response::Failed(Failure::Refused(Refusal::TicketMismatch { .. })));
        self.http.counts.mismatches += u64::from(is_mismatch);
        let Some(session) = &mut self.http.callers[caller].session else { return Ok(()) };
        let Some((need, asked)) = session.take_attempt(to.number) else { return Ok(()) };
        self.trace.event(self.now, 31, &[caller as u64, to.number]);
        self.trace.line(|| format!("h{caller} is answered {}: {response:?}", to.number));
        if let Some(probe) = self.calm.probes.of_caller(caller)
            && (need == Need::Open
                || probe
                    .attempt
                    .is_some_and(|(id, ticket)| (Some(id), Need::Ticket(ticket)) == (session.id, need)))
        {
            match &response {
                Response::Answered(answer) => probe.is_served = Grant::of_reply(&answer.reply).is_some(),
                Response::Failed(Failure::Refused(refusal)) => probe.on_refused(self.now, refusal),
                _ => {}
            }
        }
        if let Need::Ticket(ticket) = need
            && let Some(Stage::Asking(Request::Write { write, .. })) = session.tickets.get(&ticket)
            && let Some(end) = end_of_write(&response)
        {
            self.writers.check.counts.by_callers += u64::from(matches!(end, End::Written(_)));
            self.writers.end(&self.watched, write, end)?;
        }
        match (need, response) {
            (_, Response::Renewed(renewal)) => return self.renewed(caller, &asked, &renewal),
            (_, Response::Failed(Failure::Refused(Refusal::SessionEnded { cause, .. }))) => {
                return self.session_ended(caller, cause);
            }
            (_, Response::Awaited(awaited)) => return self.await_answered(caller, awaited),
            // An older build knows no shared waits.
            (Need::Await, Response::Failed(Failure::Refused(_))) => {
                session.shares_waits = false;
                session.awaited().into_iter().for_each(|ticket| session.stop_awaiting(ticket));
            }
            (Need::Ticket(ticket), Response::Answered(answer)) => {
                return self.ticket_answered(caller, ticket, &answer.reply);
            }
            (_, Response::Answered(answer)) => match answer.reply {
                Reply::Opened { session: id, .. } => {
                    session.id = Some(id);
                    session.asked.remove(&Need::Open);
                    session.overdue.clear();
                    self.http.sessions.push(id);
                    self.keeping.on_opened(self.now, self.options.workload.clients + caller);
                    self.note_lease(caller);
                }
                _ => self.http.callers[caller].session = None,
            },
            (Need::Ticket(ticket), Response::Failed(Failure::Refused(refusal))) => match refusal {
                Refusal::Busy { .. } | Refusal::NotYet { .. } => {}
                Refusal::TicketFinished { .. } => drop(session.tickets.remove(&ticket)),
                Refusal::TicketMismatch { .. } => {
                    return demand(false, "S8", || {
                        format!("caller {caller} is refused a true repeat of {ticket}")
                    });
                }
                _ => session.give_up(ticket),
            },
            (Need::Close, Response::Failed(Failure::Refused(refusal))) => {
                refusal.tickets_to_release().for_each(|ticket| session.give_up(ticket));
            }
            (_, Response::Failed(_)) => {}
        }
        Ok(())
    }

    fn session_ended(&mut self, caller: usize, cause: Cause) -> Checked {
        if let Cause::Expired { .. } = cause {
            return self.lose_to_silence(caller);
        }
        self.http.callers[caller].session = None;
        Ok(())
    }

    fn note_lease(&mut self, caller: usize) {
        let c = &self.http.callers[caller];
        if let Some(Session { id: Some(id), counts_from, ttl, .. }) = c.session {
            self.sessions.on_lease(id, c.clock.shows_by(self.now, counts_from + ttl));
        }
    }

    /// T1: after this the caller wants nothing that had been released by force when it sent the renewal.
    fn renewed(&mut self, caller: usize, asked: &Asked, renewal: &Renewal) -> Checked {
        if let Some((_, refusal)) = renewal.refused.first() {
            let cause =
                if let Refusal::SessionEnded { cause, .. } = refusal { *cause } else { Cause::Forgotten };
            return self.session_ended(caller, cause);
        }
        let Some(session) = &mut self.http.callers[caller].session else { return Ok(()) };
        (session.counts_from, session.failed_proxy) = (asked.sent, None);
        session.overdue.retain(|(_, other)| other.sent > asked.sent);
        renewal.lost.iter().for_each(|(_, ticket)| session.give_up(*ticket));
        let is_wanted =
            |ticket: &&Ticket| !matches!(session.tickets.get(ticket), None | Some(Stage::Releasing));
        let missed = asked.forced.iter().find(is_wanted);
        demand(missed.is_none(), "T1", || {
            format!("caller {caller} is renewed, and not told that {missed:?} was released by force before")
        })?;
        self.http.counts.renewals += 1;
        self.http.counts.forced += asked.forced.len() as u64;
        self.note_lease(caller);
        Ok(())
    }

    fn await_answered(&mut self, caller: usize, Awaited { granted, ask_again }: Awaited) -> Checked {
        let Some(session) = &mut self.http.callers[caller].session else { return Ok(()) };
        let awaited = session.awaited();
        ask_again.iter().chain(granted.keys()).for_each(|ticket| session.stop_awaiting(*ticket));
        granted.iter().filter(|(ticket, _)| awaited.contains(ticket)).try_for_each(|(ticket, grant)| {
            self.http.counts.awaited += 1;
            self.ticket_answered(caller, *ticket, &grant.reply)
        })
    }

    fn ticket_answered(&mut self, caller: usize, ticket: Ticket, reply: &Reply) -> Checked {
        let Some(session) = &mut self.http.callers[caller].session else { return Ok(()) };
        if let Reply::Queued { .. } = reply {
            if let Some(Stage::Asking(request)) =
                session.tickets.get(&ticket).filter(|_| session.shares_waits)
            {
                session.tickets.insert(ticket, Stage::Awaiting(request.clone()));
                // A new wait replaces the one that does not name this claim.
                session.asked.remove(&Need::Await);
            }
            return Ok(());
        }
        let (Some(Stage::Asking(request)), Some(grant)) =
            (session.tickets.remove(&ticket), Grant::of_reply(reply))
        else {
            return Ok(());
        };
        demand((Some(grant.session), grant.ticket) == (session.id, ticket), "S8", || {
            format!("{request:?} got {reply:?}")
        })?;
        let (mode, leads) = match request {
            Request::Acquire { mode, .. } => (mode, false),
            _ => (Mode::Exclusive, true),
        };
        if self.tally.judges(Rule::S1, !self.witness.ousted(grant.fence)) {
            let others = self.believers(grant.fence.key(), None);
            self.locks.on_holding(self.client_of_caller(caller), grant.fence, mode, leads, &others)?;
        }
        self.http.counts.grants += 1;
        self.witness.on_caller_granted(grant.session, ticket);
        self.writers.on_grant(grant.fence);
        if let Some(session) = &mut self.http.callers[caller].session {
            session.tickets.insert(ticket, Stage::Holding(grant.fence.clone(), mode, self.now));
        }
        Ok(())
    }

    /// The callers that believe to hold a key, by their own clocks.
    pub(crate) fn believing_callers(&self, key: &Key) -> impl Iterator<Item = Believer> {
        let sessions =
            self.http.callers.iter().enumerate().filter_map(|(at, c)| Some((at, c.believed(self.now)?)));
        sessions.flat_map(move |(caller, session)| {
            let client = self.client_of_caller(caller);
            let held = session.held().filter(move |(_, fence, ..)| fence.key() == key);
            held.map(move |(_, fence, mode, _)| Believer { client, fence: fence.clone(), mode })
        })
    }

    /// For S12. A caller's way is open only while it is through every proxy.
    pub(crate) fn way_of_caller(&self, caller: usize, leader: Option<usize>) -> Way {
        let c = &self.http.callers[caller];
        let sessions = c.session.iter().filter_map(|session| session.id);
        let Some(leader) =
            leader.filter(|leader| self.now >= c.wakes && !self.awaits_commit(sessions, *leader))
        else {
            return Way::Shut;
        };
        let is_hindered = self.loss_per_mille() > 0 || !self.proxies_reach(leader);
        if is_hindered { Way::Shut } else { Way::Open }
    }
}
