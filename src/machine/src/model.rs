//! A second machine, written from the rules alone and as plainly as can be: vectors, searched from
//! the front. Tests and the simulator apply the same commands to both and compare what they say.
//! It shares no code with the first but the command's decoder and the types of the answers.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;

use palisade_types::access::Need;
use palisade_types::{
    Caller, Cause, Class, ClusterLimits, ClusterVersion, Description, Epoch, Event, Fence, Happened,
    HolderInfo, Key, LockRow, LogIndex, Members, Mode, Name, Note, NoteEvent, OnDeath, OperatorAct,
    OperatorRow, Outcome, Refusal, Reply, ResourceRow, SessionId, SessionRow, SessionToken, ShardId, SlotRun,
    Standing, Ticket, Transition, TransitionKind, Value, ValueRow, WaiterInfo,
};

use crate::{Applied, ApplyError, Command, Deed, Effect, InForce, Named};
use account::len;
pub use rights::allows;

mod access;
mod account;
mod bounds;
mod calendar;
mod convert;
mod ending;
mod limits;
mod news;
mod no_claim;
mod notes_and_jobs;
mod operate;
mod pools;
mod reads;
mod repeats;
mod resources;
mod rights;
mod roll;
mod values;
mod waits;
mod writes;

#[derive(Clone, Debug)]
struct Session {
    id: SessionId,
    token: SessionToken,
    ttl_ms: u32,
    owner: Option<Name>,
    incarnation: Option<Name>,
    /// Every ticket ever finished.
    finished: BTreeMap<Ticket, Outcome>,
    /// The same in the order of their finishing.
    order: Vec<Ticket>,
    /// Those that were released by force, and since not by their owner.
    lost: Vec<Ticket>,
}

#[derive(Clone, Debug, PartialEq)]
struct Claim {
    session: SessionId,
    owner: Option<Name>,
    incarnation: Option<Name>,
    ticket: Ticket,
    resource: Option<Name>,
    mode: Mode,
    wait: bool,
    on_death: OnDeath,
    /// The ticket of the exclusive claim that this one was.
    was: Option<Ticket>,
    /// A campaign's value, and what was proclaimed since.
    value: Option<Value>,
    proclaimed: Option<Value>,
    /// The slot that it is to run, and the tries that it allows.
    once: Option<(Name, u16)>,
    /// A grant from the queue is only an offer to it.
    on_offer: bool,
    /// It is for a place: the size that it would give a new pool.
    pool: Option<u16>,
    /// When it was queued or granted.
    since: (LogIndex, u64),
    /// Once granted.
    epoch: u64,
    barrier: u64,
    /// Once its session is dead and it is not yet released: in quarantine, or about to be released.
    standing: Standing,
    /// What its caller has said that it holds. It counts only in a queue.
    holding: Option<palisade_types::waits::HeldGrants>,
}

#[derive(Clone, Debug)]
struct Lock {
    class: Class,
    resource: Option<Name>,
    epoch: u64,
    /// In the order of their epochs.
    holders: Vec<Claim>,
    queue: Vec<Claim>,
    /// Of the tenures that ended, those that are kept: of two whose epochs are alike modulo 4 the one
    /// that ended last.
    tenures: Vec<Tenure>,
    note: Option<Note>,
    /// Of a job, oldest first; the clock in place of the time since.
    runs: Vec<SlotRun>,
    /// How often each slot among those was stopped without that counting.
    stops: BTreeMap<Name, u8>,
    /// Of a pool.
    size: Option<u16>,
}

impl Lock {
    fn new(class: Class, epoch: u64) -> Lock {
        let (holders, queue, tenures, runs, stops) = Default::default();
        Lock { class, resource: None, epoch, holders, queue, tenures, note: None, runs, stops, size: None }
    }
}

#[derive(Clone, Debug)]
struct Tenure {
    session: SessionId,
    epoch: u64,
    granted: (LogIndex, u64),
    ended: (LogIndex, u64),
    how: TransitionKind,
}

/// A grant that a dead session left behind.
#[derive(Clone, Debug, PartialEq)]
struct Left {
    key: Key,
    epoch: u64,
    cause: Cause,
}

/// The naive machine.
#[derive(Clone, Debug)]
pub struct Model {
    limits: ClusterLimits,
    limits_changed: LogIndex,
    lasting_keys: u64,
    shard: ShardId,
    version: ClusterVersion,
    sessions: Vec<Session>,
    /// Oldest end first.
    ended: Vec<(SessionId, SessionToken, Cause)>,
    /// Those that have expired without a ticket, from version 7 on.
    unused: Vec<SessionId>,
    /// The command that is being applied.
    command: Option<Command>,
    /// The request of each ticket that was done from version 7 on.
    done: BTreeMap<(SessionId, Ticket), repeats::Asked>,
    locks: BTreeMap<Key, Lock>,
    /// Free keys, idle for longest first.
    idle: Vec<Key>,
    /// What ended sessions hold, with the cause: first keys with waiters.
    wanted: Vec<Left>,
    unwanted: Vec<Left>,
    /// Keys whose waiters may enter as soon as there is room in an entry.
    due: Vec<Key>,
    /// Waiters that this entry has let in beside other holders.
    shared_grants: u32,
    /// Ended sessions with keys in quarantine, in the order of their ids, and their first cause.
    quarantined: Vec<Session>,
    epoch_floor: u64,
    /// Oldest first; the clock in place of the time since.
    operators: Vec<OperatorRow>,
    values: values::Values,
    successes: Vec<writes::Success>,
    /// The index of the last command, and what it changed.
    now: LogIndex,
    news: Vec<Event>,
    noted: Option<NoteEvent>,
    /// Which key claims which resource, the claim that was not made again for longest ahead.
    resources: Vec<(Name, Key)>,
    roll: roll::Roll,
    in_force: Option<InForce>,
    /// Of every session that ever had a name.
    callers: BTreeMap<SessionId, Caller>,
    nobody: Caller,
    /// From the cluster clock to the date, once that was told.
    to_date: Option<i64>,
}

impl Model {
    /// An empty state.
    pub fn new(limits: ClusterLimits, shard: ShardId) -> Model {
        Model {
            limits,
            limits_changed: LogIndex(0),
            lasting_keys: 100_000,
            shard,
            version: ClusterVersion(1),
            sessions: Vec::new(),
            ended: Vec::new(),
            unused: Vec::new(),
            command: None,
            done: BTreeMap::new(),
            locks: BTreeMap::new(),
            idle: Vec::new(),
            wanted: Vec::new(),
            unwanted: Vec::new(),
            due: Vec::new(),
            shared_grants: 0,
            quarantined: Vec::new(),
            epoch_floor: 0,
            operators: Vec::new(),
            values: values::Values::default(),
            successes: Vec::new(),
            now: LogIndex(0),
            news: Vec::new(),
            noted: None,
            resources: Vec::new(),
            roll: roll::Roll::default(),
            in_force: None,
            callers: BTreeMap::new(),
            nobody: Caller::anonymous(),
            to_date: None,
        }
    }

    /// The version of the cluster.
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// Applies the command at the next index and appends its effects.
    ///
    /// # Errors
    /// When the bytes are no command.
    pub fn apply(
        &mut self,
        at: Applied,
        command: &[u8],
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApplyError> {
        self.now = at.index;
        let at = Applied { clock_ms: self.stamp(at.clock_ms), ..at };
        self.news.clear();
        self.noted = None;
        if command.is_empty() {
            self.begin_leadership(effects);
            return Ok(());
        }
        // Who belongs to the cluster is no matter of locks.
        if Members::of_command(command).is_some() {
            return Ok(());
        }
        self.shared_grants = 0;
        let command =
            Command::decode(command).map_err(|error| ApplyError::Malformed { index: at.index, error })?;
        self.carry_out(at, &self.nobody.clone(), command, effects)
    }

    fn carry_out(
        &mut self,
        at: Applied,
        caller: &Caller,
        command: Command,
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApplyError> {
        self.command = Some(command.clone());
        match command {
            _ if let Some(refusal) = self.forbid(caller, &command) => {
                effects.push(Effect::Reply(Reply::Refused(refusal)))
            }
            Command::Named { bytes } => self.named(at, &bytes, effects)?,
            Command::OpenSession { token, ttl_ms, owner, incarnation } => {
                let id = SessionId { shard: self.shard, opened: at.index };
                let ttl_ms = if ttl_ms == 0 { 30_000 } else { ttl_ms };
                let (finished, order) = (BTreeMap::new(), Vec::new());
                self.open(
                    caller,
                    Session { id, token, ttl_ms, owner, incarnation, finished, order, lost: Vec::new() },
                    effects,
                );
            }
            Command::EndSession { session, cause, release_now } => {
                self.end(at, session, cause, release_now, effects);
            }
            Command::Sweep { releases } => self.sweep(at, releases, effects),
            Command::Acquire { session, ticket, key, class, resource, mode, wait, on_death } => {
                let claim = Claim { resource, mode, wait, on_death, ..self.claim(at, session, ticket) };
                let reply = self.acquire(at, key, class, claim);
                effects.push(Effect::Reply(reply));
            }
            Command::Campaign { session, ticket, key, value, wait } => {
                let claim = Claim { value: Some(value), wait, ..self.claim(at, session, ticket) };
                let reply = self.acquire(at, key, Class::Election, claim);
                effects.push(Effect::Reply(reply));
            }
            Command::Release { session, ticket } => self.release(at, session, ticket, effects),
            Command::Cancel { session, ticket, timeout } => {
                let outcome = if timeout { Outcome::TimedOut } else { Outcome::Cancelled };
                self.cancel(at, session, ticket, outcome, effects);
            }
            Command::Downgrade { session, ticket, holds } => {
                self.downgrade(at, session, ticket, holds, effects);
            }
            Command::Proclaim { session, ticket, leads, value } => {
                effects.push(Effect::Reply(self.proclaim(session, ticket, leads, value)));
            }
            Command::Operator { by, reason, act, release_now } => {
                let row = OperatorRow { revision: at.index, act, by, reason, ago_ms: at.clock_ms };
                self.order(at, row, release_now, effects);
            }
            Command::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death } => {
                let claim = Claim {
                    resource,
                    pool: Some(size.get()),
                    wait,
                    on_death,
                    ..self.claim(at, session, ticket)
                };
                effects.push(Effect::Reply(self.acquire(at, key, class, claim)));
            }
            Command::Once { session, ticket, key, slot, tries, wait, on_offer } => {
                let claim = Claim {
                    once: Some((slot, tries.get())),
                    wait,
                    on_offer,
                    ..self.claim(at, session, ticket)
                };
                effects.push(Effect::Reply(self.acquire(at, key, Class::Fenced, claim)));
            }
            Command::FinishRun { session, ticket, holds, status, stopped } => {
                self.finish_run(at, (session, ticket, holds), (status, stopped), effects);
            }
            Command::Date { ms } => self.set_date(at, ms),
            Command::SetNote { session, ticket, holds, value, release } => {
                self.set_note(at, (session, ticket, holds), value, release, effects);
            }
            Command::Put { session, ticket, key, value } => {
                effects.push(Effect::Reply(self.put(session, ticket, key, &value)));
            }
            Command::Delete { session, ticket, key } => {
                effects.push(Effect::Reply(self.delete(session, ticket, &key)));
            }
            Command::Write { session, ticket, write } => {
                effects.push(Effect::Reply(self.write(session, ticket, write)));
            }
            Command::ClaimResource { resource, key } => {
                effects.push(Effect::Reply(self.claim_resource(at.index, caller, &resource, &key)));
            }
            Command::RaiseVersion { version } => {
                if version > ClusterVersion::NEWEST {
                    return Err(ApplyError::Newer { index: at.index, version });
                }
                self.version = self.version.max(version);
            }
            Command::Heard { sessions } => self.hear(&sessions),
            Command::Leaderships { began } => self.learn_leaderships(&began, effects),
        }
        Ok(())
    }

    fn release(&mut self, at: Applied, session: SessionId, ticket: Ticket, effects: &mut Vec<Effect>) {
        let finished = |outcome| Effect::Reply(Reply::Finished { session, ticket, outcome });
        let loser = self.sessions.iter_mut().find(|s| s.id == session && s.lost.contains(&ticket));
        if let Some(loser) = loser.filter(|_| self.version.0 >= 6) {
            loser.lost.retain(|lost| *lost != ticket);
            effects.push(finished(Outcome::Forced));
        } else if let Some((key, claim)) = self.held_by(session, ticket) {
            self.finish(session, ticket, Outcome::Released);
            effects.push(finished(Outcome::Released));
            self.free(at, &key, claim.epoch, TransitionKind::Released, effects);
        } else {
            self.withdraw(at, session, ticket, Outcome::Cancelled, effects);
        }
    }

    fn cancel(
        &mut self,
        at: Applied,
        session: SessionId,
        ticket: Ticket,
        outcome: Outcome,
        effects: &mut Vec<Effect>,
    ) {
        match self.held_by(session, ticket) {
            Some((key, claim)) if self.locks[&key].is_offered() => {
                self.finish(session, ticket, outcome);
                effects.push(Effect::Reply(Reply::Finished { session, ticket, outcome }));
                self.free(at, &key, claim.epoch, TransitionKind::Released, effects);
            }
            Some((key, claim)) => {
                effects.push(Effect::Reply(Reply::Granted { session, ticket, fence: fence(&key, &claim) }))
            }
            None => self.withdraw(at, session, ticket, outcome, effects),
        }
    }

    /// See `Machine::lost`.
    pub fn lost(&self, session: SessionId) -> &[Ticket] {
        self.live(session).map_or(&[], |s| &s.lost)
    }

    fn open(&mut self, caller: &Caller, fresh: Session, effects: &mut Vec<Effect>) {
        let (session, ttl_ms) = (fresh.id, fresh.ttl_ms);
        if let Some(s) = self.sessions.iter().find(|s| s.token == fresh.token) {
            let session = s.id;
            let opened = |ttl_ms| Reply::Opened { session, ttl_ms, gone_within_ms: 0, short_ttl: false };
            let reply = self.attach(caller, session, fresh.token).map_or_else(|no| no, opened);
            return effects.push(Effect::Reply(reply));
        }
        let spent = self.ended.iter().find(|e| e.1 == fresh.token && !self.unused.contains(&e.0));
        let refusal = if let Some(&(session, _, cause)) = spent {
            Some(Refusal::SessionEnded { session, cause })
        } else if let Some(refusal) = self.lacks(caller, Need::Session).or(self.too_many_sessions(caller)) {
            Some(refusal)
        } else if !(500..=3_600_000).contains(&ttl_ms) {
            Some(Refusal::BadRequest { reason: "a TTL is between 500 ms and 1 h".to_string() })
        } else if self.sessions.len() >= self.limits.sessions as usize {
            let what = "the number of live sessions".to_string();
            Some(Refusal::QuotaExceeded { what, limit: self.limits.sessions.into() })
        } else {
            self.over_quota(256 + len(&fresh.owner) + len(&fresh.incarnation))
        };
        if let Some(refusal) = refusal {
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        self.tell(None, session, fresh.owner.as_ref(), Happened::SessionOpened { ttl_ms });
        self.sessions.push(fresh);
        self.callers.extend((!caller.is_anonymous()).then(|| (session, caller.clone())));
        self.hear(&[session.opened.0.to_le_bytes()]);
        effects.push(Effect::Reply(Reply::Opened { session, ttl_ms, gone_within_ms: 0, short_ttl: false }));
        effects.push(Effect::SessionOpened { session, ttl_ms });
    }

    fn live(&self, session: SessionId) -> Option<&Session> {
        self.sessions.iter().find(|s| s.id == session)
    }

    /// Why a session ended, while that is remembered.
    pub fn ended(&self, session: SessionId) -> Option<Cause> {
        self.ended.iter().find(|e| e.0 == session).map(|e| e.2)
    }

    fn gone(&self, session: SessionId) -> Reply {
        Reply::Refused(Refusal::SessionEnded {
            session,
            cause: self.ended(session).unwrap_or(Cause::Forgotten),
        })
    }

    fn claim(&self, at: Applied, session: SessionId, ticket: Ticket) -> Claim {
        let tags = self.live(session).map(|s| (s.owner.clone(), s.incarnation.clone()));
        let (owner, incarnation) = tags.unwrap_or_default();
        Claim {
            holding: None,
            session,
            owner,
            incarnation,
            ticket,
            resource: None,
            mode: Mode::Exclusive,
            wait: false,
            on_death: OnDeath::Release,
            was: None,
            value: None,
            proclaimed: None,
            once: None,
            on_offer: false,
            pool: None,
            since: (at.index, at.clock_ms),
            epoch: 0,
            barrier: 0,
            standing: Standing::Live,
        }
    }

    fn held_by(&self, session: SessionId, ticket: Ticket) -> Option<(Key, Claim)> {
        self.live(session)?;
        let holds = |c: &&Claim| c.session == session && c.ticket == ticket;
        self.locks.iter().find_map(|(k, l)| Some((k.clone(), l.holders.iter().find(holds)?.clone())))
    }

    fn awaited_by(&self, session: SessionId, ticket: Ticket) -> Option<(Key, usize)> {
        let waits = |c: &Claim| c.session == session && c.ticket == ticket;
        self.locks.iter().find_map(|(k, l)| Some((k.clone(), l.queue.iter().position(waits)?)))
    }

    /// The keys a session holds and awaits, by ticket, with the epochs of its grants.
    fn claims_of(&self, session: SessionId) -> Vec<(Ticket, Key, u64)> {
        let mut all = Vec::new();
        for (key, lock) in &self.locks {
            let claims = lock.holders.iter().chain(&lock.queue).filter(|c| c.session == session);
            all.extend(claims.map(|c| (c.ticket, key.clone(), c.epoch)));
        }
        all.sort();
        all
    }

    /// How many open tickets and ranges of finished ones the session would have with these finished.
    fn ticket_weight(&self, session: &Session, also: Option<Ticket>) -> usize {
        let mut set: Vec<u64> = session.finished.keys().chain(&also).map(|t| t.0).collect();
        set.sort_unstable();
        let ranges = set.iter().enumerate().filter(|&(i, &t)| i == 0 || set[i - 1] + 1 != t).count();
        ranges + self.claims_of(session.id).len()
    }

    fn finish(&mut self, session: SessionId, ticket: Ticket, outcome: Outcome) {
        self.remember((session, ticket), outcome, None);
        let s = self.sessions.iter_mut().find(|s| s.id == session).expect("only the living finish tickets");
        s.finished.insert(ticket, outcome);
        s.order.push(ticket);
        s.lost.extend((outcome == Outcome::Forced).then_some(ticket));
        if self.version.0 < 6 {
            s.lost.retain(|lost| s.order.iter().rev().take(256).any(|kept| kept == lost));
        } else if s.lost.len() > 1_000 {
            s.lost.remove(0);
        }
    }

    fn outcome(session: &Session, ticket: Ticket) -> Option<Outcome> {
        let outcome = *session.finished.get(&ticket)?;
        let kept = session.order.iter().rev().take(256).any(|&t| t == ticket);
        Some(if kept { outcome } else { Outcome::Unknown })
    }

    fn acquire(&mut self, at: Applied, key: Key, class: Class, claim: Claim) -> Reply {
        let (session, ticket) = (claim.session, claim.ticket);
        let Some(s) = self.live(session) else { return self.gone(session) };
        if let Some(reply) = self.old_or_bad_ticket(at, s, &key, class, &claim) {
            if let (Reply::Granted { .. }, Some(lock)) = (&reply, self.locks.get_mut(&key)) {
                lock.start_run(at, &key);
            }
            return reply;
        }
        if let Some(refusal) = self.may_not_lock(session, &key).or_else(|| self.no_place(&key, &claim)) {
            self.finish(session, ticket, Outcome::Refused);
            return Reply::Refused(refusal);
        }
        if let Some((outcome, reply)) = self.no_run(at, &key, &claim) {
            self.finish(session, ticket, outcome);
            return reply;
        }
        if let Some(reply) = self.no_claim(at, s, &key, class, &claim) {
            let denied = matches!(reply, Reply::Denied { .. });
            self.finish(session, ticket, if denied { Outcome::Denied } else { Outcome::Refused });
            return reply;
        }
        let enters = self.may_enter(&key, claim.mode);
        let new = Lock { size: claim.pool, ..Lock::new(class, self.epoch_floor) };
        let lock = self.locks.entry(key.clone()).or_insert(new);
        lock.queue.push(claim);
        if enters && lock.size.is_some() {
            return Reply::Granted { session, ticket, fence: self.grant_place(at, &key) };
        }
        if enters {
            self.idle.retain(|k| *k != key);
            let fence = self.grant(at, &key);
            self.locks.get_mut(&key).expect("granted").start_run(at, &key);
            return Reply::Granted { session, ticket, fence };
        }
        let place = lock.queue.len() as u32 - 1;
        self.sort_backlog();
        let holder = self.holder(&key, at.clock_ms).expect("held");
        Reply::Queued { session, ticket, place, holder: Box::new(holder) }
    }

    /// Whether a claim that comes now is granted at once.
    fn may_enter(&self, key: &Key, mode: Mode) -> bool {
        let Some(lock) = self.locks.get(key) else { return true };
        if lock.size.is_some() {
            return lock.queue.is_empty() && self.has_room(key);
        }
        let joins = lock.queue.is_empty() && mode == Mode::Shared;
        lock.holders.first().is_none_or(|holder| joins && holder.mode == Mode::Shared)
    }

    /// Makes the first of a key's queue a holder.
    fn grant(&mut self, at: Applied, key: &Key) -> Fence {
        let lock = self.locks.get_mut(key).expect("a key with a queue");
        let mut claim = lock.queue.remove(0);
        lock.epoch += 1;
        lock.resource = claim.resource.clone();
        claim.since = (at.index, at.clock_ms);
        claim.epoch = lock.epoch;
        claim.barrier = lock.holders.first().map_or(lock.epoch, |first| first.epoch);
        let fence = fence(key, &claim);
        lock.holders.push(claim.clone());
        self.tell_grant(key, &claim);
        fence
    }

    /// Ends the grant of a key with this epoch; who is next in line enters.
    fn free(&mut self, at: Applied, key: &Key, epoch: u64, how: TransitionKind, effects: &mut Vec<Effect>) {
        let lock = self.locks.get_mut(key).expect("a held key");
        let place = lock.holders.iter().position(|c| c.epoch == epoch).expect("a grant that holds");
        let old = lock.holders.remove(place);
        let ended = (at.index, at.clock_ms);
        let tenure = Tenure { session: old.session, epoch, granted: old.since, ended, how };
        keep(lock, tenure.clone());
        self.tell_release(key, &old, how);
        self.end_run(at, key, effects);
        self.admit(at, key, effects);
        if let Some(pool) = self.pool_of(key) {
            keep(self.locks.get_mut(&pool).expect("a pool"), tenure);
            self.admit(at, &pool, effects);
        }
    }

    /// Lets in whoever may enter from the head of the queue.
    fn admit(&mut self, at: Applied, key: &Key, effects: &mut Vec<Effect>) {
        let mut has_granted = false;
        loop {
            let lock = &self.locks[key];
            let Some(next) = lock.queue.first() else { break };
            let (is_pool, on_offer) = (lock.size.is_some(), next.on_offer);
            let excludes = |holder: &Claim| (next.mode, holder.mode) != (Mode::Shared, Mode::Shared);
            if lock.holders.first().is_some_and(excludes) || (is_pool && !self.has_room(key)) {
                break;
            }
            let joins = !lock.holders.is_empty() || has_granted;
            if joins && self.shared_grants == 950 {
                if !self.due.contains(key) {
                    self.due.push(key.clone());
                }
                return;
            }
            self.shared_grants += u32::from(joins);
            let (session, ticket) = (next.session, next.ticket);
            if self.may_not_lock(session, key).is_some() {
                self.locks.get_mut(key).expect("found").queue.remove(0);
                self.finish(session, ticket, Outcome::Refused);
                effects.push(Effect::Dismissed { session, ticket });
                continue;
            }
            let fence = if is_pool { self.grant_place(at, key) } else { self.grant(at, key) };
            has_granted = true;
            if on_offer {
                effects.push(Effect::Offered { session, ticket });
            } else {
                self.locks.get_mut(key).expect("found").start_run(at, key);
                effects.push(Effect::Granted { session, ticket, fence });
            }
        }
        self.due.retain(|k| k != key);
        self.sort_backlog();
        let lock = &self.locks[key];
        if !lock.holders.is_empty() || lock.note.is_some() || !lock.runs.is_empty() || lock.size.is_some() {
            return;
        }
        self.idle.push(key.clone());
        for _ in 0..limits::evictions(self.idle.len(), self.limits.idle_keys) {
            let oldest = self.idle.remove(0);
            let record = self.locks.remove(&oldest).expect("an idle key has a record");
            self.epoch_floor = self.epoch_floor.max(record.epoch);
        }
    }

    /// Gives up a claim that does not hold its key.
    fn withdraw(
        &mut self,
        at: Applied,
        session: SessionId,
        ticket: Ticket,
        outcome: Outcome,
        effects: &mut Vec<Effect>,
    ) {
        let reply = 'reply: {
            let Some(s) = self.live(session) else { break 'reply self.gone(session) };
            if ticket.0 == 0 || ticket.0 >= 1 << 60 {
                break 'reply bad_ticket();
            }
            if let Some((key, place)) = self.awaited_by(session, ticket) {
                self.locks.get_mut(&key).expect("found").queue.remove(place);
                self.sort_backlog();
                self.finish(session, ticket, outcome);
                effects.push(Effect::Reply(Reply::Finished { session, ticket, outcome }));
                return self.admit(at, &key, effects);
            }
            if let Some(outcome) = Model::outcome(s, ticket) {
                break 'reply Reply::Finished { session, ticket, outcome };
            }
            if self.ticket_weight(s, Some(ticket)) > 2_000 {
                break 'reply tickets_full();
            }
            self.finish(session, ticket, Outcome::Cancelled);
            Reply::Finished { session, ticket, outcome: Outcome::Cancelled }
        };
        effects.push(Effect::Reply(reply));
    }
}

fn fence(key: &Key, claim: &Claim) -> Fence {
    Fence::new(key.clone(), Epoch(claim.epoch), Epoch(claim.barrier)).expect("a granted epoch")
}

fn keep(lock: &mut Lock, tenure: Tenure) {
    lock.tenures.retain(|kept| kept.epoch % 4 != tenure.epoch % 4);
    lock.tenures.push(tenure);
}

fn bad_ticket() -> Reply {
    let reason = "tickets count 1, 2, 3 … and stay below 2^60".to_string();
    Reply::Refused(Refusal::BadRequest { reason })
}

fn tickets_full() -> Reply {
    let what = "open tickets and ranges of finished ones".to_string();
    Reply::Refused(Refusal::SessionFull { what, limit: 2_000 })
}
