//! A second machine, written from the rules alone and as plainly as can be: vectors, searched from
//! the front. Tests and the simulator apply the same commands to both and compare what they say.
//! It shares no code with the first but the command's decoder and the types of the answers.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;

use palisade_types::access::Need;
use palisade_types::actions::{Action, ActionRow, Setting};
use palisade_types::{
    Caller, Cause, Class, ClusterLimits, ClusterVersion, Description, Epoch, Event, Fence, Happened,
    HolderInfo, Key, LockRow, LogIndex, Members, Mode, Name, Note, NoteEvent, OnDeath, OperatorAct,
    OperatorRow, OutOfService, Outcome, Refusal, Reply, ResourceRow, Revision, SessionId, SessionRow,
    SessionToken, ShardId, SlotRun, Standing, Ticket, Transition, TransitionKind, Value, ValueRow,
    WaiterInfo,
};

use crate::records::past::When;
use crate::{Applied, ApplyError, Command, Deed, Effect, InForce, Named};
use account::len;
pub use rights::allows;

mod access;
mod account;
mod bounds;
mod budgets;
mod calendar;
mod convert;
mod ending;
mod grants;
mod leaps;
mod limits;
mod news;
mod no_claim;
mod notes_and_jobs;
mod operate;
mod pools;
mod reads;
mod release;
mod repeats;
mod reservations;
mod resources;
mod rights;
mod roll;
mod service;
mod sessions;
mod tickets;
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
    /// Its slot adds no bytes.
    has_room: bool,
    /// A grant from the queue is only an offer to it.
    on_offer: bool,
    /// It is among the holders, but only as an offer, which nobody is shown.
    is_reserved: bool,
    /// It is for a place: the size that it would give a new pool.
    pool: Option<u16>,
    /// It is a step of the reservation with this ID.
    step: Option<Name>,
    /// When it was queued or granted.
    since: (Revision, u64),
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
    /// The key claims that resource for as long as this record exists.
    is_registered: bool,
    /// 0: used once. 1: used once, but with the first ticket, for long, or lost. 2: used again.
    rank: usize,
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
    /// The slots that were forgotten. The model knows no names that rise.
    forgotten: Vec<Name>,
    /// How often each slot among those was stopped without that counting.
    stops: BTreeMap<Name, u8>,
    /// The epoch at which each slot first ran. Before version 7 that of its last run.
    first_epochs: BTreeMap<Name, Epoch>,
    /// The clock at which each remembered slot first ran, oldest first.
    first_runs: Vec<(Name, u64)>,
    /// Of a pool.
    size: Option<u16>,
    /// From version 12 on: the size that its first claim asked for, and all sizes that it has had since.
    sizes: Vec<u16>,
    /// Its drained places, or its pause, each with its revision; the clock in place of the time since.
    out: BTreeMap<Option<u16>, (Revision, OutOfService)>,
    /// With the session that made it; the clock in place of the times since its beginning and until its end.
    reservation: Option<(SessionId, palisade_types::reservation::Reservation)>,
}

impl Lock {
    fn new(class: Class, epoch: u64) -> Lock {
        let (holders, queue, tenures, runs, forgotten, stops) = Default::default();
        let (resource, note, first_epochs, first_runs, size, out) = Default::default();
        Lock {
            class,
            resource,
            is_registered: false,
            rank: 2,
            epoch,
            holders,
            queue,
            tenures,
            note,
            runs,
            forgotten,
            stops,
            first_epochs,
            first_runs,
            size,
            sizes: Vec::new(),
            out,
            reservation: None,
        }
    }
}

#[derive(Clone, Debug)]
struct Tenure {
    session: SessionId,
    epoch: u64,
    granted: (Revision, u64),
    ended: (Revision, u64),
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
    limits_changed: Revision,
    /// The highest limit of keys per session so far, and at least 1,000.
    most_keys: u32,
    lasting_keys: u64,
    ttl_max: Option<u64>,
    /// The TTLs that an upgrade must go on admitting.
    seen_ttls: Vec<u32>,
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
    leap_floor: u64,
    /// The revisions that leaps have left out.
    skipped: u64,
    shown: Revision,
    /// Oldest first; the clock in place of the time since.
    operators: Vec<OperatorRow>,
    /// The same for pauses and drains.
    service_acts: Vec<ActionRow>,
    /// All changes of the access policy and the limits, dated in the same way.
    changes: Vec<ActionRow>,
    /// When something last returned to service.
    returned: Revision,
    values: values::Values,
    successes: Vec<writes::Success>,
    /// The index of the last command, and what it changed.
    now: Revision,
    news: Vec<Event>,
    noted: Vec<NoteEvent>,
    /// Which key claims which resource, the claim that was not made again for longest ahead.
    resources: Vec<(Name, Key)>,
    /// The pinned claims, which are not among `resources`.
    pins: Vec<(Name, Key)>,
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
            limits_changed: Revision(0),
            most_keys: limits.keys_per_session.max(1_000),
            lasting_keys: 100_000,
            ttl_max: None,
            seen_ttls: Vec::new(),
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
            leap_floor: 0,
            skipped: 0,
            shown: Revision(0),
            operators: Vec::new(),
            service_acts: Vec::new(),
            changes: Vec::new(),
            returned: Revision(0),
            values: values::Values::default(),
            successes: Vec::new(),
            now: Revision(0),
            news: Vec::new(),
            noted: Vec::new(),
            resources: Vec::new(),
            pins: Vec::new(),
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
        Applied { index, clock_ms }: Applied,
        command: &[u8],
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApplyError> {
        let was_shown = self.shown == self.now;
        self.now = Revision(index.0 + self.skipped);
        self.apply_at(When { revision: self.now, clock_ms: self.stamp(clock_ms) }, command, effects)?;
        let is_hidden = command.is_empty() || !was_shown && Members::of_command(command).is_some();
        if self.version.0 < 12 || !is_hidden {
            self.shown = self.now;
        }
        Ok(())
    }

    fn raise_version(&mut self, version: ClusterVersion) -> Result<(), ApplyError> {
        if version > ClusterVersion::NEWEST {
            return Err(ApplyError::Newer { index: self.index(), version });
        }
        if self.version.0 < 12 && version.0 >= 12 {
            self.seen_ttls.extend(self.sessions.iter().map(|session| session.ttl_ms));
            if self.limits.keys_per_session == 1_000 {
                (self.limits.keys_per_session, self.most_keys) = (10_000, 10_000);
            }
        }
        self.version = self.version.max(version);
        Ok(())
    }

    fn index(&self) -> LogIndex {
        LogIndex(self.now.0 - self.skipped)
    }

    fn apply_at(&mut self, at: When, command: &[u8], effects: &mut Vec<Effect>) -> Result<(), ApplyError> {
        self.news.clear();
        self.noted.clear();
        if command.is_empty() {
            self.begin_leadership(effects);
            return Ok(());
        }
        // Who belongs to the cluster is no matter of locks.
        if Members::of_command(command).is_some() {
            return Ok(());
        }
        self.shared_grants = 0;
        let decoded =
            Command::decode(command).map_err(|error| ApplyError::Malformed { index: self.index(), error })?;
        self.carry_out(at, &self.nobody.clone(), decoded, effects)?;
        self.tell_displaced(effects);
        if self.version.0 >= 8 {
            self.give_way(command);
        }
        Ok(())
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn carry_out(
        &mut self,
        at: When,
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
                let id = SessionId { shard: self.shard, opened: at.revision };
                let ttl_ms = if ttl_ms == 0 { 30_000 } else { ttl_ms };
                let (finished, order) = (BTreeMap::new(), Vec::new());
                self.open(
                    caller,
                    Session { id, token, ttl_ms, owner, incarnation, finished, order, lost: Vec::new() },
                    effects,
                );
            }
            Command::EndSession { session, cause, release_now, .. } => {
                self.end(at, session, cause, release_now, effects);
            }
            Command::Sweep { releases } => {
                self.sweep(at, releases, effects);
                self.expire_reservation(at, effects);
            }
            Command::AcquireStep {
                session,
                ticket,
                key,
                class,
                resource,
                mode,
                wait,
                on_death,
                reservation,
            } => {
                let claim = Claim { resource, mode, wait, on_death, ..self.claim(at, session, ticket) };
                self.acquire(at, key, class, Claim { step: Some(reservation), ..claim }, effects);
            }
            Command::Acquire { session, ticket, key, class, resource, mode, wait, on_death, .. } => {
                let claim = Claim { resource, mode, wait, on_death, ..self.claim(at, session, ticket) };
                self.acquire(at, key, class, claim, effects);
            }
            Command::Campaign { session, ticket, key, value, wait } => {
                let claim = Claim { value: Some(value), wait, ..self.claim(at, session, ticket) };
                self.acquire(at, key, Class::Election, claim, effects);
            }
            Command::Release { session, ticket } | Command::ReleaseOverheld { session, ticket } => {
                self.release(at, session, ticket, effects)
            }
            Command::ExpectOffer { session, ticket } => self.expect_offer(session, ticket),
            Command::WithdrawOffer { session, ticket } => self.withdraw_offer(at, session, ticket, effects),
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
                let row = OperatorRow { revision: at.revision, act, by, reason, ago_ms: at.clock_ms };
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
                self.acquire(at, key, class, claim, effects);
            }
            Command::JoinPool { session, ticket, key, class, resource, size, max_places } => {
                let (pool, value) = (Some(size.get()), Some(max_places.get().to_le_bytes().into()));
                let claim =
                    Claim { resource, pool, value, mode: Mode::Shared, ..self.claim(at, session, ticket) };
                self.acquire(at, key, class, claim, effects);
            }
            Command::Once { session, ticket, key, slot, tries, wait, on_offer } => {
                let claim = Claim {
                    once: Some((slot, tries.get())),
                    wait,
                    on_offer,
                    ..self.claim(at, session, ticket)
                };
                self.acquire(at, key, Class::Fenced, claim, effects);
            }
            Command::FinishRun { session, ticket, holds, status, stopped } => {
                self.finish_run(at, (session, ticket, holds), (status, stopped), effects);
            }
            Command::PinResource { resource, key, pinned } => self.pin((resource, key), pinned),
            Command::Date { ms } => self.set_date(at, ms),
            Command::SetNote { session, ticket, holds, value, release } => {
                self.set_note(at, (session, ticket, holds), value, release, effects);
            }
            Command::Put { session, ticket, key, value } => {
                effects.push(Effect::Reply(self.put(session, ticket, key, &value, None)));
            }
            Command::Register { session, ticket, key, value, registration, replace } => {
                let how = (self.version.0 >= 12).then_some((registration.get(), replace));
                effects.push(Effect::Reply(self.put(session, ticket, key, &value, how)));
            }
            Command::Delete { session, ticket, key } => {
                effects.push(Effect::Reply(self.delete(session, ticket, &key)));
            }
            Command::Write { session, ticket, write } => {
                effects.push(Effect::Reply(self.write(session, ticket, write)));
            }
            Command::ClaimResource { resource, key } => {
                effects.push(Effect::Reply(self.claim_resource(at.revision, caller, &resource, &key)));
            }
            Command::RaiseVersion { version } => self.raise_version(version)?,
            Command::Leap { date_ms } => self.leap(date_ms),
            Command::SeenTtl { ttl_ms } => {
                self.seen_ttls.extend((self.version.0 >= 12).then_some(ttl_ms.min(3_600_000)))
            }
            Command::Heard { sessions } => self.hear(&sessions),
            Command::Leaderships { began } => self.learn_leaderships(&began, effects),
        }
        Ok(())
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
    let reason = "a ticket must be at least 1 and below 2^60";
    Reply::Refused(Refusal::bad_request(reason))
}

fn tickets_full(most_keys: u32) -> Reply {
    let what = "open tickets and ranges of finished ones".to_string();
    Reply::Refused(Refusal::SessionFull { what, limit: (2 * most_keys).into() })
}
