//! Tests of the whole machine. Every command of every test is also applied to the naive model and to
//! a machine with another hash seed, and all three must say the same.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use palisade_types::{
    Actor, Cause, Class, ClusterLimits, ClusterVersion, Description, Fence, Happened, Key, LogIndex, Mode,
    Mutants, Name, OnDeath, Outcome, Refusal, Reply, Revision, SessionId, SessionToken, ShardId, Standing,
    Ticket,
};

use crate::model::Model;
use crate::{Applied, ApplyError, Command, Effect, Machine};

mod bounds;
mod command;
mod details;
mod elections;
mod ends;
mod expectations;
mod findings;
mod forgetting;
mod key_history;
mod large_sessions;
mod leaps;
mod limits;
mod locks;
mod lost;
mod names;
mod new_keys;
mod news;
mod notes;
mod offers;
mod once;
mod operators;
mod packed;
mod pools;
mod quarantine;
mod random;
mod registrations;
mod repeats;
mod reservations;
mod reserves;
mod resources;
mod restored;
mod retired_places;
mod rights;
mod roll;
mod search;
mod service;
mod set_limits;
mod shared;
mod shares;
mod snapshot;
mod snapshot_damage;
mod tickets;
mod timings;
mod ttl;
mod values;
mod waits;
mod writes;

const SHARD: ShardId = ShardId(4);

pub(crate) struct World {
    pub(crate) machine: Machine,
    twin: Machine,
    model: Model,
    watcher: news::Watcher,
    /// Of the last command.
    timings: Option<alloc::boxed::Box<crate::timings::Timings>>,
    pub(crate) index: u64,
    pub(crate) clock_ms: u64,
    log: Vec<(Applied, Vec<u8>)>,
}

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

pub(crate) fn acquire(session: SessionId, ticket: u64, key: &str, wait: bool) -> Command {
    acquire_as(session, ticket, key, Mode::Exclusive, wait)
}

pub(crate) fn acquire_as(session: SessionId, ticket: u64, key: &str, mode: Mode, wait: bool) -> Command {
    let (ticket, key, class) = (Ticket(ticket), name(key), Class::Advisory);
    let on_death = OnDeath::Release;
    Command::Acquire { session, ticket, key, class, resource: None, mode, wait, on_death, registers: true }
}

impl World {
    pub(crate) fn new() -> World {
        World::with(ClusterLimits::default())
    }

    pub(crate) fn with(limits: ClusterLimits) -> World {
        World {
            machine: Machine::new(limits, SHARD, 1, Mutants::NONE),
            twin: Machine::new(limits, SHARD, 0xfeed, Mutants::NONE),
            model: Model::new(limits, SHARD),
            watcher: news::Watcher::default(),
            timings: None,
            index: 0,
            clock_ms: 1_000,
            log: Vec::new(),
        }
    }

    /// Applies a command; gives its effects.
    pub(crate) fn apply(&mut self, command: &Command) -> Vec<Effect> {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        let effects = self.apply_bytes(bytes);
        let replies = effects.iter().filter(|e| matches!(e, Effect::Reply(_))).count();
        let is_asked = !matches!(
            command,
            Command::Sweep { .. }
                | Command::RaiseVersion { .. }
                | Command::Date { .. }
                | Command::Leap { .. }
                | Command::SeenTtl { .. }
                | Command::PinResource { .. }
                | Command::ExpectOffer { .. }
                | Command::WithdrawOffer { .. }
                | Command::Heard { .. }
                | Command::Leaderships { .. }
        );
        assert_eq!(replies, usize::from(is_asked), "one reply each");
        assert!(effects.iter().skip(1).all(|e| !matches!(e, Effect::Reply(_))) || replies == 0, "and first");
        effects
    }

    /// A leadership begins.
    pub(crate) fn lead(&mut self) -> Vec<Effect> {
        self.apply_bytes(Vec::new())
    }

    fn apply_bytes(&mut self, bytes: Vec<u8>) -> Vec<Effect> {
        self.index += 1;
        let at = Applied { index: LogIndex(self.index), clock_ms: self.clock_ms };
        let (mut effects, mut twins, mut models) = (Vec::new(), Vec::new(), Vec::new());
        // The twin is not warmed: warming changes nothing.
        self.machine.warm(&mut core::iter::once(&bytes[..]));
        self.machine.swap_timings(&mut Some(Default::default()));
        self.machine.apply(at, &bytes, &mut effects).unwrap();
        self.machine.swap_timings(&mut self.timings);
        self.twin.apply(at, &bytes, &mut twins).unwrap();
        self.watcher.learn(self.machine.applied.0, self.machine.news());
        assert_eq!(self.machine.news(), self.twin.news());
        self.model.apply(at, &bytes, &mut models).unwrap();
        let command = || Command::decode(&bytes);
        assert_eq!(self.machine.news(), self.model.news(), "news of {:?} at {}", command(), self.index);
        assert_eq!(self.machine.noted(), self.model.noted(), "note of {:?} at {}", command(), self.index);
        assert_eq!(effects, models, "machine and model disagree on {:?} at {}", command(), self.index);
        assert_eq!((self.machine.index(), self.machine.revision()), (at.index, self.model.revision()));
        assert_eq!(effects, twins, "the hash seed shows at {}", self.index);
        self.compare_trailers(&effects);
        self.compare_timings();
        self.log.push((at, bytes));
        effects
    }

    /// Events carry the name of their session, or of the one that made a guarded write. A key that vanishes does not,
    /// because it can outlive the session's record.
    fn compare_trailers(&self, effects: &[Effect]) {
        let writer = if let [Effect::Reply(Reply::Written { session, .. }), ..] = effects {
            Some(*session)
        } else {
            None
        };
        let signed = self.model.news().iter().enumerate().filter_map(|(at, event)| {
            let owner = self.model.caller_of(writer.unwrap_or(event.session));
            let is_signed = !owner.is_anonymous() && !matches!(event.what, Happened::Vanished { .. });
            is_signed.then(|| (at, Actor::of(owner).trailer().into()))
        });
        assert_eq!(
            self.machine.trailers(),
            signed.collect::<Vec<_>>(),
            "names of the events at {}",
            self.index
        );
    }

    /// The time of a read.
    fn now(&self) -> u64 {
        assert_eq!(self.machine.stamp(self.clock_ms), self.model.stamp(self.clock_ms));
        self.machine.stamp(self.clock_ms)
    }

    /// Asserts that machine and model look the same from every side.
    pub(crate) fn compare(&self, keys: &[Key]) {
        self.machine.check();
        assert_eq!(self.machine.digest(), self.twin.digest());
        assert_eq!(self.machine.state_bytes(), self.model.state_bytes());
        assert_eq!(self.machine.version(), self.model.version());
        assert_eq!(self.machine.leaderships(), self.model.leaderships());
        assert_eq!(self.machine.access(), self.model.access());
        assert_eq!(self.machine.limits(), self.model.limits());
        for live in self.machine.sessions_iter().map(|view| view.session) {
            assert_eq!(self.machine.last_heard(live), self.model.last_heard(live));
            assert_eq!(self.machine.lost(live).collect::<Vec<_>>(), self.model.lost(live));
            assert_eq!(
                self.machine.owner_of(live),
                Some(self.model.caller_of(live)).filter(|it| !it.is_anonymous())
            );
        }
        self.watcher.compare(&self.model, &self.machine);
        self.compare_notes_and_jobs(keys);
        self.compare_waits();
        self.compare_service();
        self.compare_reservations();
        let pools = self.model.pools();
        assert_pages(&pools, |last| self.machine.list_pools("", last.map(|row| row.key.as_str()), 1));
        for key in keys {
            let description = self.machine.describe(key, self.now());
            assert_eq!(description, self.model.describe(key, self.now()));
            if description.class.is_none() {
                assert_eq!(self.machine.epoch_floor(), description.epoch);
            }
            assert_eq!(self.machine.get(key), self.model.get(key));
            assert_eq!(self.machine.pool(key).as_ref(), pools.iter().find(|row| row.key == *key));
        }
        for (prefix, after, rows) in
            [("", None, 5_000), ("", Some("key 2"), 2), ("key 1", None, 3), ("key 1", Some("a"), 0)]
        {
            let page = self.machine.list_values(prefix, after, rows);
            assert_eq!(page, self.model.list_values(prefix, after, rows));
        }
        for conflicts in [false, true] {
            for (after, rows) in [(None, 5_000), (None, 1), (Some("bucket"), 2), (Some("c"), 0)] {
                let page = self.machine.list_resources(conflicts, after, rows);
                assert_eq!(page, self.model.list_resources(conflicts, after, rows));
            }
        }
        assert_eq!(self.machine.backlog_len(), self.model.backlog_len());
        for (after, rows) in [(0, 2), (self.index / 2, 5_000)] {
            let page = self.machine.list_operator_acts(Revision(after), rows, self.now());
            assert_eq!(page, self.model.list_operator_acts(Revision(after), rows, self.now()));
        }
        for rows in [0, 1, 3, 5_000] {
            let (mut after, mut last) = (None, None);
            loop {
                let page = self.machine.list_locks(after.as_deref(), rows, self.now());
                assert_eq!(page, self.model.list_locks(after.as_deref(), rows, self.now()));
                let sessions = self.machine.list_sessions(last, rows);
                assert_eq!(sessions, self.model.list_sessions(last, rows));
                if let Some(row) = sessions.0.last() {
                    last = Some(row.session);
                }
                let Some(row) = page.0.last().filter(|_| page.1) else { break };
                after = Some(row.key.clone());
            }
        }
    }

    /// The same for notes and jobs, which are read in small pages.
    fn compare_notes_and_jobs(&self, keys: &[Key]) {
        let (machine, now, notes) = (&self.machine, self.now(), self.model.notes());
        assert_pages(&notes, |last| machine.list_notes("", last.map(|row| row.key.as_str()), 2));
        for key in keys {
            assert_eq!(machine.note(key), notes.iter().find(|row| row.key == *key).map(|row| &row.note));
            assert_pages(&self.model.runs(key, now), |last| {
                machine.list_runs(key, last.map(|run| run.epoch), 2, now)
            });
        }
        let locks = self.model.list_locks(None, 1_000, now).0;
        let jobs: Vec<_> =
            locks.iter().filter_map(|row| self.model.runs(&row.key, now).into_iter().next()).collect();
        assert_pages(&jobs, |last| machine.list_jobs("", last.map(|run| run.key.as_str()), 2, now));
    }

    /// The reply to a command.
    pub(crate) fn reply(&mut self, command: &Command) -> Reply {
        match self.apply(command).swap_remove(0) {
            Effect::Reply(reply) => reply,
            other => panic!("the reply comes first, not {other:?}"),
        }
    }

    pub(crate) fn refusal(&mut self, command: &Command) -> Refusal {
        match self.reply(command) {
            Reply::Refused(refusal) => refusal,
            other => panic!("expected a refusal, not {other:?}"),
        }
    }

    /// Opens a session whose token and owner tell its number.
    pub(crate) fn open(&mut self, number: u128) -> SessionId {
        let owner = Some(name(&alloc::format!("owner {number}")));
        let open = Command::OpenSession { token: SessionToken(number), ttl_ms: 0, owner, incarnation: None };
        match self.reply(&open) {
            Reply::Opened { session, .. } => session,
            other => panic!("expected a session, not {other:?}"),
        }
    }

    /// Acquires a key that is free; gives the fence.
    pub(crate) fn take(&mut self, session: SessionId, ticket: u64, key: &str) -> Fence {
        match self.reply(&acquire(session, ticket, key, false)) {
            Reply::Granted { session: s, ticket: t, fence } => {
                assert_eq!((s, t), (session, Ticket(ticket)));
                fence
            }
            other => panic!("expected a grant, not {other:?}"),
        }
    }

    /// Stands in the queue of a key that is held; gives the place.
    pub(crate) fn queue(&mut self, session: SessionId, ticket: u64, key: &str) -> u32 {
        match self.reply(&acquire(session, ticket, key, true)) {
            Reply::Queued { place, .. } => place,
            other => panic!("expected a place in the queue, not {other:?}"),
        }
    }

    /// Releases; gives who is granted the key in the same step.
    pub(crate) fn release(&mut self, session: SessionId, ticket: u64) -> Vec<(SessionId, Ticket)> {
        let effects = self.apply(&Command::Release { session, ticket: Ticket(ticket) });
        let outcome = Outcome::Released;
        assert_eq!(effects[0], Effect::Reply(Reply::Finished { session, ticket: Ticket(ticket), outcome }));
        granted(&effects)
    }

    pub(crate) fn end(&mut self, session: SessionId, cause: Cause, release_now: u32) -> Vec<Effect> {
        self.apply(&Command::EndSession { session, cause, release_now, outage: None })
    }

    pub(crate) fn describe(&self, key: &str) -> Description {
        self.machine.check();
        self.machine.describe(&name(key), self.now())
    }

    pub(crate) fn holder(&self, key: &str) -> Option<SessionId> {
        self.describe(key).holders.first().map(|h| h.session)
    }
}

pub(crate) fn granted(effects: &[Effect]) -> Vec<(SessionId, Ticket)> {
    let grant = |e: &Effect| match e {
        Effect::Granted { session, ticket, .. } => Some((*session, *ticket)),
        _ => None,
    };
    effects.iter().filter_map(grant).collect()
}

/// Asserts that the pages, each from behind the last row of the one before, are these rows.
fn assert_pages<R: PartialEq + core::fmt::Debug>(wanted: &[R], page: impl Fn(Option<&R>) -> (Vec<R>, bool)) {
    let mut all = Vec::new();
    for _ in 0..=wanted.len() {
        let (rows, more) = page(all.last());
        all.extend(rows);
        if !more {
            break;
        }
    }
    assert_eq!(all, wanted);
}
