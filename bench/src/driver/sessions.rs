//! The sessions of a scenario and what each sends next. No sockets and no clock: frames go to an [`Outbox`].

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::ops::Range;

use palisade_types::{Name, OperatorAct, Rng, Selector, SessionId};
use palisade_wire::Request;

use super::ledger::Ledger;
use super::pace::{Pace, Pacer};
use super::renewals::Renewals;
use super::scenario::{Cohort, Mix, Scenario};
use super::session::{Session, State, Tag};
use super::zipf::Zipf;
use crate::clock::{MILLISECOND, NEVER, nanos};
use crate::error::Result;
use crate::keys::randomize;
use crate::measure::Meter;
use crate::wire::Outbox;
use crate::wire::template::{self, KeyNames};

/// The most sessions being opened at once for each connection; a server takes 1,024 requests on one.
const OPEN_AT_ONCE: u32 = 256;
/// The same for all connections together, so that the opening does not overload the leader.
const OPEN_AT_ONCE_IN_ALL: u32 = 2_048;

/// Counts since the start of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    /// Requests that the server put off or that had to be repeated, but for reports of deaths.
    pub(crate) retries: u64,
    /// Operations that are due and not begun.
    pub(crate) backlog: u64,
    /// Operations that were not begun, because catching up would have exceeded the rate.
    pub(crate) skipped: u64,
    /// Grants that the ledger found in order.
    pub(crate) grants: u64,
    /// Times everything was connected anew.
    pub(crate) recoveries: u64,
    /// Renewals in the background, session by session.
    pub(crate) renewed: u64,
    pub(crate) renewals_refused: u64,
    /// Sessions that have ended and are not replaced.
    pub(crate) ended: u32,
    /// Watches that the leader has confirmed.
    pub(crate) watches: u32,
}

impl std::iter::Sum for Totals {
    fn sum<I: Iterator<Item = Totals>>(all: I) -> Totals {
        all.fold(Totals::default(), |a, b| Totals {
            retries: a.retries + b.retries,
            backlog: a.backlog + b.backlog,
            skipped: a.skipped + b.skipped,
            grants: a.grants + b.grants,
            recoveries: a.recoveries + b.recoveries,
            renewed: a.renewed + b.renewed,
            renewals_refused: a.renewals_refused + b.renewals_refused,
            ended: a.ended + b.ended,
            watches: a.watches + b.watches,
        })
    }
}

/// Sessions are numbered from 0: first the workers, then the holders. So are their keys.
pub(super) struct Sessions {
    pub(super) scenario: Scenario,
    pub(super) all: Vec<Session>,
    pub(super) by_id: HashMap<SessionId, u32>,
    pub(super) names: KeyNames,
    /// Picks among the keys of one worker.
    keys: Zipf,
    rng: Rng,
    pacer: Pacer,
    /// Paces the requests that are not operations: opens, kept locks and closes.
    gate: Pacer,
    /// How many requests have passed the gate.
    pub(super) admitted: u64,
    pub(super) meter: Meter,
    pub(super) ledger: Ledger,
    pub(super) renewals: Renewals,
    /// When a session has held its lock for long enough, or is to repeat a request that was put off.
    pub(super) timers: BinaryHeap<Reverse<(u64, u32)>>,
    /// The opens of the sessions before this one have been sent.
    pub(super) next_to_open: u32,
    /// The sessions before this one have been ready.
    next_to_be_ready: u32,
    /// How many sessions a new connection does not know yet.
    pub(super) unattached: u32,
    pub(super) last_received: u64,
    pub(super) is_closing: bool,
    pub(super) counted: Totals,
}

fn gate(scenario: &Scenario, now: u64) -> Pacer {
    Pacer::new(Pace::of(scenario.setup_rate, Pace::TICK_US), 1, now).capped(true)
}

impl Sessions {
    /// Begins to open the sessions. The seed makes keys and tokens that no other run has.
    pub(super) fn open(scenario: Scenario, seed: u64, now: u64, out: &mut Outbox) -> Sessions {
        let (mut all, mut renewals) = (Vec::new(), Renewals::default());
        for cohort in [&scenario.workers, &scenario.holders] {
            renewals.add(cohort, all.len() as u32, now);
            let connections = cohort.connections.clone().cycle().take(cohort.sessions as usize);
            all.extend(connections.map(|n| Session { connection: n as usize, ..Session::default() }));
        }
        let sharers = if scenario.mix == Mix::Contend { 1 } else { scenario.workers.sessions.max(1) };
        let keys = scenario.keys.max(scenario.workers.sessions);
        let mut sessions = Sessions {
            by_id: HashMap::with_capacity(all.len()),
            all,
            names: KeyNames::of(scenario.part, (seed >> 32) as u32, scenario.key_bytes),
            keys: Zipf::new((scenario.keys / sharers).max(1), scenario.zipf),
            rng: Rng::new(seed),
            pacer: Pacer::Paused,
            gate: gate(&scenario, now),
            admitted: 0,
            meter: Meter::new(NEVER..NEVER),
            ledger: Ledger::new(keys),
            renewals,
            timers: BinaryHeap::new(),
            next_to_open: 0,
            next_to_be_ready: 0,
            unattached: 0,
            last_received: now,
            is_closing: false,
            counted: Totals::default(),
            scenario,
        };
        if sessions.scenario.mix == Mix::Session {
            // To open is their operation.
            sessions.next_to_open = sessions.scenario.workers.sessions;
            sessions.workers().for_each(|n| sessions.all[n as usize].state = State::Idle);
        }
        for _ in 0..sessions.scenario.connections().saturating_mul(OPEN_AT_ONCE).min(OPEN_AT_ONCE_IN_ALL) {
            sessions.open_next(now, out);
        }
        sessions
    }

    pub(super) fn workers(&self) -> Range<u32> {
        0..self.scenario.workers.sessions
    }

    pub(super) fn holders(&self) -> Range<u32> {
        self.scenario.workers.sessions..self.all.len() as u32
    }

    pub(super) fn is_worker(&self, n: u32) -> bool {
        n < self.scenario.workers.sessions
    }

    /// Whether the session exists only during its operation.
    pub(super) fn is_transient(&self, n: u32) -> bool {
        self.scenario.mix == Mix::Session && self.is_worker(n)
    }

    pub(super) fn cohort(&self, n: u32) -> &Cohort {
        if self.is_worker(n) { &self.scenario.workers } else { &self.scenario.holders }
    }

    pub(super) fn state(&self, n: u32) -> State {
        self.all[n as usize].state
    }

    /// The first of a worker's keys.
    pub(super) fn first_key(&self, n: u32) -> u32 {
        if self.scenario.mix == Mix::Contend { 0 } else { n * self.keys.bound() }
    }

    /// The key of one of the locks that are kept for the whole run.
    pub(super) fn kept_key(&self, lock: u32) -> u32 {
        self.scenario.keys.max(self.scenario.workers.sessions) + lock
    }

    pub(super) fn totals(&self) -> Totals {
        Totals {
            backlog: self.pacer.backlog(),
            skipped: self.pacer.skipped(),
            grants: self.ledger.grants(),
            ..self.counted
        }
    }

    /// How many sessions there are from the first on that has not been ready yet.
    pub(super) fn unready(&mut self) -> u32 {
        let rest = &self.all[self.next_to_be_ready as usize..];
        let ready =
            rest.iter().take_while(|s| !matches!(s.state, State::Opening | State::Queued | State::Preparing));
        self.next_to_be_ready += ready.count() as u32;
        self.all.len() as u32 - self.next_to_be_ready
    }

    pub(super) fn are_all_ended(&self) -> bool {
        self.counted.ended as usize == self.all.len()
    }

    pub(super) fn set_pace(&mut self, pace: Pace, now: u64, out: &mut Outbox) {
        self.pacer = Pacer::new(pace, self.scenario.workers.connections.len(), now)
            .capped(self.scenario.setup_rate.is_some());
        for n in self.workers() {
            if self.state(n) == State::Idle {
                self.idle(n, now, out);
            }
        }
    }

    /// Does what is due by the clock, and says when something is due next.
    pub(super) fn tick(&mut self, now: u64, out: &mut Outbox) -> Result<u64> {
        self.meter.publish();
        while let Some(&Reverse((at, n))) = self.timers.peek()
            && at <= now
        {
            self.timers.pop();
            match self.state(n) {
                State::Holding => self.release(n, out),
                _ => self.send(n, out),
            }
        }
        let gate = self.pass_gate(now, out);
        self.pacer.tick_noting(now, |lag| self.meter.lag.saturating_record(lag / 1_000));
        while let Some((n, due)) = self.pacer.next() {
            self.begin_operation(n, due, now, out);
        }
        self.renewals.send_due(&self.all, now, out);
        let timer = self.timers.peek().map_or(NEVER, |&Reverse((at, _))| at);
        Ok(timer
            .min(gate)
            .min(self.pacer.wake_at())
            .min(self.renewals.wake_at())
            .min(self.check_silence(now)?))
    }

    /// Sends the requests whose turn has come, and says when the next turn comes.
    fn pass_gate(&mut self, now: u64, out: &mut Outbox) -> u64 {
        if self.gate.waiting().next().is_none() {
            return NEVER;
        }
        self.gate.tick(now);
        while let Some((n, _)) = self.gate.next() {
            self.admit(n, out);
        }
        self.gate.wake_at()
    }

    /// Sends a session's open, its next kept lock or its close, as soon as the rate allows.
    pub(super) fn enter_gate(&mut self, n: u32, now: u64, out: &mut Outbox) {
        if self.gate.idle(n, now).is_some() {
            self.admit(n, out);
        }
    }

    fn admit(&mut self, n: u32, out: &mut Outbox) {
        self.admitted += 1;
        let session = &self.all[n as usize];
        if self.is_closing {
            Request::CloseSession { session: session.id }
                .encode(Tag::Close.id(n), out.to(session.connection));
        } else if session.state == State::Opening {
            self.send(n, out);
        } else if let Some(key) = self.next_kept_key(n).filter(|_| session.state == State::Queued) {
            self.acquire(n, key, State::Preparing, out);
        }
    }

    /// Sends one connection's share of so many watches.
    pub(super) fn watch_locks(&self, connection: u32, watches: u32, out: &mut Outbox) -> Result<()> {
        for lock in (connection..watches).step_by(self.scenario.connections() as usize) {
            let selector = Selector::Key(self.names.name(self.kept_key(lock))?);
            Request::Watch { watch: lock.into(), selector, present: false, cursor: None }
                .encode(Tag::Watch.id(0), out.to(connection as usize));
        }
        Ok(())
    }

    pub(super) fn report_holders_dead(&mut self, out: &mut Outbox) {
        for n in self.holders() {
            if self.state(n) == State::Idle {
                self.all[n as usize].state = State::Dying;
                self.send(n, out);
            }
        }
    }

    pub(super) fn silence_holders(&mut self, now: u64, out: &mut Outbox) {
        self.renewals.send_all(&self.all, now, out);
        self.renewals.stop(self.holders());
    }

    /// Begins to close the sessions. One whose open is unanswered is closed after the reply.
    pub(super) fn close(&mut self, now: u64, out: &mut Outbox) {
        (self.is_closing, self.pacer) = (true, Pacer::Paused);
        let unsent = std::mem::replace(&mut self.gate, gate(&self.scenario, now));
        for n in unsent.waiting().chain(self.next_to_open..self.all.len() as u32) {
            if self.state(n) == State::Opening {
                self.end(n);
            }
        }
        for n in 0..self.all.len() as u32 {
            let session = &self.all[n as usize];
            if self.is_transient(n) {
                // The others close themselves.
                if session.state == State::Idle {
                    self.end(n);
                }
            } else if session.attached.is_some() {
                self.enter_gate(n, now, out);
            } else if session.state != State::Opening {
                self.end(n);
            }
        }
    }

    pub(super) fn open_next(&mut self, now: u64, out: &mut Outbox) {
        if (self.next_to_open as usize) < self.all.len() {
            self.next_to_open += 1;
            self.open_session(self.next_to_open - 1, now, out);
        }
    }

    pub(super) fn open_session(&mut self, n: u32, now: u64, out: &mut Outbox) {
        let token = u128::from(self.rng.next_u64()) << 64 | u128::from(self.rng.next_u64());
        // The lease counts from the first try.
        let lease_until = now.saturating_add(nanos(self.cohort(n).ttl));
        let Session { connection, due, .. } = self.all[n as usize];
        self.all[n as usize] = Session { connection, due, token, lease_until, ..Session::default() };
        if self.is_transient(n) { self.send(n, out) } else { self.enter_gate(n, now, out) }
    }

    /// A worker has nothing to do: it begins its next operation, or waits for one.
    pub(super) fn idle(&mut self, n: u32, now: u64, out: &mut Outbox) {
        self.all[n as usize].state = State::Idle;
        if let Some(due) = self.pacer.idle(n, now) {
            self.begin_operation(n, due, now, out);
        } else if self.is_closing && self.is_transient(n) {
            self.end(n);
        }
    }

    fn begin_operation(&mut self, n: u32, due: u64, now: u64, out: &mut Outbox) {
        let session = &mut self.all[n as usize];
        (session.due, session.begun) = (due, now);
        match self.scenario.mix {
            Mix::Cycle | Mix::Contend => {
                let key = self.first_key(n) + self.keys.pick(&mut self.rng);
                self.acquire(n, key, State::Working, out);
            }
            Mix::Read | Mix::Renew => {
                self.all[n as usize].state = State::Working;
                self.send(n, out);
            }
            Mix::Session => self.open_session(n, now, out),
            Mix::Write => unreachable!("the options allow writes only through the client crate"),
        }
    }

    pub(super) fn acquire(&mut self, n: u32, key: u32, state: State, out: &mut Outbox) {
        let session = &mut self.all[n as usize];
        (session.ticket, session.key, session.state) = (session.ticket + 1, key, state);
        if self.scenario.new_keys && state == State::Working {
            self.ledger.forget(key);
            template::fill_acquire(&mut session.request, session.ticket, |name| {
                randomize(name, &mut self.rng)
            });
        } else {
            template::fill_acquire(&mut session.request, session.ticket, |name| {
                template::renumber(name, key)
            });
        }
        self.send(n, out);
    }

    pub(super) fn release(&mut self, n: u32, out: &mut Outbox) {
        let session = &mut self.all[n as usize];
        session.state = State::CleaningUp;
        self.ledger.released(session.key, n);
        template::fill_release(&mut session.cleanup, session.ticket);
        self.send(n, out);
    }

    /// The session is over, as far as this run is concerned.
    pub(super) fn end(&mut self, n: u32) {
        if self.state(n) != State::Ended {
            self.all[n as usize].state = State::Ended;
            self.counted.ended += 1;
        }
    }

    /// Sends what the session's state calls for, if anything: once, or again.
    pub(super) fn send(&self, n: u32, out: &mut Outbox) {
        let session = &self.all[n as usize];
        let name = |text| Name::new(text).expect("a fixed name that follows the rules");
        let request = match session.state {
            State::Ended => return,
            State::Opening => {
                let Cohort { ttl, owner, .. } = *self.cohort(n);
                let ttl_ms = u32::try_from(nanos(ttl) / MILLISECOND).unwrap_or(u32::MAX);
                Request::OpenSession {
                    token: session.token(),
                    ttl_ms,
                    owner: owner.map(name),
                    incarnation: None,
                }
            }
            _ if session.attached.is_none() => {
                Request::Attach { token: session.token(), session: session.id }
            }
            State::Queued | State::Idle | State::Holding => return,
            State::Preparing | State::Working => {
                return out.to(session.connection).extend_from_slice(&session.request);
            }
            State::CleaningUp => return out.to(session.connection).extend_from_slice(&session.cleanup),
            State::Dying => {
                let act = OperatorAct::ReportDead { session: session.id };
                Request::Operate { by: name("bench"), reason: name("deaths"), act }
            }
        };
        request.encode(Tag::Session.id(n), out.to(session.connection));
    }
}
