//! The machine: its parts, its one way in, and its queries.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use foldhash::fast::FixedState;
use palisade_types::limits::{LASTING_KEYS_DEFAULT, VALUE_COST};
use palisade_types::{
    Cause, Class, ClusterLimits, ClusterVersion, DecodeError, Epoch, Event, Fence, LogIndex, Members, Mode,
    Mutants, Name, NoteEvent, OnDeath, Refusal, Reply, Revision, SessionId, SessionToken, ShardId, SlotRun,
    Ticket, Value,
};

use crate::command::CommandRef;
use crate::containers::garbage::Garbage;
use crate::containers::slab::Slot;
use crate::handlers::access::{Deed, Named};
use crate::handlers::notes::ByHolder;
use crate::handlers::put::Registering;
use crate::handlers::wish::{Wish, flags};
use crate::records::access::Access;
use crate::records::acts::Acts;
use crate::records::calendar::Calendar;
use crate::records::candidates::{Candidates, ceiling_value};
use crate::records::changes::Changes;
use crate::records::claims::{Claims, List, State, flag};
use crate::records::ended::Ended;
use crate::records::expectations::Expectations;
use crate::records::history::Death;
use crate::records::holders::Holders;
use crate::records::jobs::Jobs;
use crate::records::leaps::Leaps;
use crate::records::limits::LimitsPast;
use crate::records::locks::Locks;
use crate::records::lost::Lost;
use crate::records::notes::Notes;
use crate::records::offers::Offers;
use crate::records::past::When;
use crate::records::places::Pools;
use crate::records::receipts::AllReceipts;
use crate::records::registry::Registry;
use crate::records::reservations::Reservations;
use crate::records::roll::Roll;
use crate::records::service::Service;
use crate::records::session::{Session, Sessions};
use crate::records::values::Values;
use crate::snapshot::Freeze;

/// Where in the log a command stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    pub index: LogIndex,
    /// The cluster's clock of its block, in milliseconds. For information only.
    pub clock_ms: u64,
}

/// What applying a command asks to be done or said.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The answer to the command itself. Comes first; exactly one for every command but the empty
    /// one, the sweep, the raise of the version, the date, pins and those of roll calls, which nobody asked for.
    Reply(Reply),
    /// A waiter now holds the key, by another's release or end.
    Granted {
        session: SessionId,
        ticket: Ticket,
        /// What to show the resource.
        fence: Fence,
    },
    /// A key is reserved for a waiter. The waiter gets the fence, and a job's run starts, when it repeats its request.
    Offered { session: SessionId, ticket: Ticket },
    /// An operator took a claim's key away, or another session took a registered key. The session lives on.
    Forced { session: SessionId, ticket: Ticket },
    /// A waiter has lost the right to its key. The ticket is finished as refused.
    Dismissed { session: SessionId, ticket: Ticket },
    /// A waiter does not run its slot: the slot is done, or has had its tries. The ticket is finished.
    SlotOver {
        session: SessionId,
        ticket: Ticket,
        /// The slot's last run.
        run: Box<SlotRun>,
    },
    /// A session was opened: its clock starts. Not repeated when its open is.
    SessionOpened {
        session: SessionId,
        /// Its TTL in milliseconds.
        ttl_ms: u32,
    },
    /// A session has ended. Said once for each.
    SessionEnded { session: SessionId, cause: Cause },
    /// What is known of leaderships has changed: see [`Machine::leaderships`].
    Leaderships,
}

/// A committed command that cannot be applied: damage, or a bug. The node must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// Its bytes are no command.
    #[error("cannot decode the command at log index {index}: {error}")]
    Malformed {
        index: LogIndex,
        /// What is wrong.
        error: DecodeError,
    },
    /// It raises the cluster to a version that this build does not know.
    #[error(
        "the command at log index {index} raises the cluster version to {version}, which this build does not support"
    )]
    Newer { index: LogIndex, version: ClusterVersion },
}

/// A live session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionView<'a> {
    pub session: SessionId,
    /// Its TTL in milliseconds.
    pub ttl_ms: u32,
    /// What proves its ownership.
    pub token: SessionToken,
    /// Its owner tag.
    pub owner: Option<&'a Name>,
    /// Its incarnation tag.
    pub incarnation: Option<&'a Name>,
    /// Keys it holds.
    pub held: u32,
    /// Keys it waits for.
    pub waiting: u32,
    /// It has ended, and keys that it held are in quarantine.
    pub quarantined: bool,
    /// Ephemeral keys it has put.
    pub values: u32,
}

/// An open claim of a live session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimView {
    /// It holds its key, under this fence.
    Held(Fence),
    /// Its key is reserved for it until it accepts.
    Offered,
    /// It stands in the queue.
    Queued,
}

/// How much there is of everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Counts {
    /// Live sessions.
    pub sessions: u64,
    /// Records of keys.
    pub keys: u64,
    /// Those of them that nobody holds and that may be reclaimed.
    pub idle_keys: u64,
    /// Keys held or awaited, those of ended sessions included.
    pub claims: u64,
    /// Keys of ended sessions still to be released.
    pub backlog: u64,
    /// Ended sessions whose keys are in quarantine.
    pub quarantined_sessions: u64,
    /// Ephemeral keys, those of ended sessions included.
    pub values: u64,
    /// Bytes of their names and values.
    pub value_bytes: u64,
    /// See [`Machine::state_bytes`].
    pub state_bytes: u64,
    /// Ends of sessions remembered.
    pub ended_sessions: u64,
    /// Resources that keys claim to protect.
    pub resources: u64,
    /// Those of them that several keys claim.
    pub resource_conflicts: u64,
    /// Claims of keys to resources, except those that are kept in the records of the keys.
    pub resource_claims: u64,
}

/// How much there is of what only an operator removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct NoteAndJobCounts {
    /// Keys with a note.
    pub notes: u64,
    /// What they use of the share of notes, in bytes.
    pub note_bytes: u64,
    /// Jobs that run once.
    pub jobs: u64,
    /// What they use of the share of jobs, in bytes.
    pub job_bytes: u64,
}

/// How many lasting keys there are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct LastingCounts {
    pub keys: u64,
    /// What they use of their share of the state, in bytes.
    pub bytes: u64,
}

/// The state of one shard.
pub struct Machine {
    /// Those in force.
    pub(crate) limits: ClusterLimits,
    pub(crate) limits_past: LimitsPast,
    /// The limits that [`ClusterLimits`] lacks.
    pub(crate) lasting_keys_max: u64,
    /// `None` until an operator sets it.
    pub(crate) ttl_max_set_ms: Option<u32>,
    pub(crate) shard: ShardId,
    pub(crate) mutants: Mutants,
    /// The revision of the last command applied.
    pub(crate) applied: Revision,
    pub(crate) leaps: Leaps,
    /// Which commands and semantics are in use.
    pub(crate) version: ClusterVersion,
    /// See [`Machine::provisional_since`].
    pub(crate) provisional_since: Option<u64>,
    pub(crate) sessions: Sessions,
    pub(crate) ended: Ended,
    /// See [`Machine::seen_ttl_ms`]. It is recorded from [`ClusterVersion::REPEATS`] on.
    pub(crate) seen_ttl_ms: u32,
    pub(crate) locks: Locks,
    pub(crate) claims: Claims,
    pub(crate) holders: Holders,
    pub(crate) offers: Offers,
    /// What campaigns say.
    pub(crate) candidates: Candidates,
    /// Keys whose waiters may enter as soon as an entry has room, in the order in which they are let in.
    pub(crate) due: VecDeque<Slot>,
    /// Waiters that this entry has let in beside other holders.
    pub(crate) shared_grants: u32,
    /// Keys of ended sessions that somebody waits for, and those that nobody waits for.
    pub(crate) wanted: List,
    pub(crate) unwanted: List,
    /// What operators did.
    pub(crate) acts: Acts,
    pub(crate) lost: Lost,
    pub(crate) values: Values,
    pub(crate) receipts: AllReceipts,
    pub(crate) notes: Notes,
    pub(crate) jobs: Jobs,
    pub(crate) pools: Pools,
    pub(crate) service: Service,
    pub(crate) reservations: Reservations,
    pub(crate) expectations: Expectations,
    pub(crate) changes: Changes,
    pub(crate) calendar: Calendar,
    pub(crate) access: Access,
    /// Which keys claim to protect which resources.
    pub(crate) resources: Registry,
    /// Who was heard under which leadership.
    pub(crate) roll: Roll,
    /// The members, and where in the log their record stands; none before they changed for the first time.
    pub(crate) members: Option<(LogIndex, Members)>,
    /// What the last command changed, for those who watch.
    pub(crate) news: Vec<Event>,
    /// The grants that it has ended, for the history.
    pub(crate) releases: Vec<crate::records::history::Release>,
    pub(crate) stopwatch: crate::timings::Stopwatch,
    /// How the sessions ended that still hold keys, for the history.
    pub(crate) deaths: BTreeMap<Revision, Death>,
    /// The notes that the last command changed.
    pub(crate) noted: Vec<NoteEvent>,
    /// While a snapshot is taken.
    pub(crate) frozen: Option<Box<Freeze>>,
    /// What is no part of the state any more.
    pub(crate) garbage: Garbage,
}

impl Machine {
    /// An empty machine with the limits of its charter. The seed of the hash maps changes nothing that can be seen.
    pub fn new(limits: ClusterLimits, shard: ShardId, hash_seed: u64, mutants: Mutants) -> Machine {
        let hasher = FixedState::with_seed(hash_seed);
        Machine {
            limits,
            limits_past: LimitsPast { formatted: limits, highest: limits, changed: Revision(0) },
            lasting_keys_max: LASTING_KEYS_DEFAULT,
            ttl_max_set_ms: None,
            shard,
            mutants,
            applied: Revision(0),
            leaps: Leaps::default(),
            version: ClusterVersion::FIRST,
            provisional_since: None,
            sessions: Sessions::new(hasher.clone()),
            ended: Ended::new(hasher.clone()),
            seen_ttl_ms: 0,
            locks: Locks::new(hasher.clone(), limits.idle_keys),
            claims: Claims::new(),
            holders: Holders::new(),
            offers: Offers::default(),
            candidates: Candidates::default(),
            due: VecDeque::new(),
            shared_grants: 0,
            wanted: List::EMPTY,
            unwanted: List::EMPTY,
            acts: Acts::default(),
            lost: Lost::default(),
            values: Values::default(),
            receipts: AllReceipts::default(),
            notes: Notes::default(),
            jobs: Jobs::default(),
            pools: Pools::default(),
            service: Service::default(),
            reservations: Reservations::default(),
            expectations: Expectations::default(),
            changes: Changes::default(),
            calendar: Calendar::default(),
            access: Access::new(),
            resources: Registry::new(hasher),
            roll: Roll::default(),
            members: None,
            news: Vec::new(),
            releases: Vec::new(),
            stopwatch: crate::timings::Stopwatch::default(),
            deaths: BTreeMap::new(),
            noted: Vec::new(),
            frozen: None,
            garbage: Garbage::default(),
        }
    }

    /// Applies the command at the next index and appends its effects. No bytes: a leadership begins.
    ///
    /// # Errors
    /// [`ApplyError`] when the bytes are no command, or one for later builds; the node must stop.
    ///
    /// # Panics
    /// When the index is not above all indexes before it.
    pub fn apply(
        &mut self,
        Applied { index, clock_ms }: Applied,
        command: &[u8],
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApplyError> {
        assert!(index > self.index(), "commands are applied once, in order");
        let at = When { revision: Revision(index.0 + self.leaps.offset), clock_ms: self.stamp(clock_ms) };
        let before = core::mem::replace(&mut self.applied, at.revision);
        self.stopwatch.now = at.clock_ms;
        self.shared_grants = 0;
        self.clear_news();
        if command.is_empty() {
            if self.version >= ClusterVersion::LEAPS {
                self.leaps.shown.get_or_insert(before);
            }
            self.begin_leadership(at.revision, effects);
            return Ok(());
        }
        if let Some(members) = Members::of_command(command) {
            self.members = Some((index, members.map_err(|error| ApplyError::Malformed { index, error })?));
            return Ok(());
        }
        self.leaps.shown = None;
        self.carry_out(index, at, command, effects)?;
        if self.has_budgets() {
            self.give_way(command.len());
        }
        Ok(())
    }

    #[inline(always)]
    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn carry_out(
        &mut self,
        index: LogIndex,
        at: When,
        command: &[u8],
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApplyError> {
        let refuse = |error| ApplyError::Malformed { index, error };
        match CommandRef::decode(command).map_err(refuse)? {
            CommandRef::EndSession { session, cause, release_now, outage } => {
                self.end_session(at, session, cause, outage, release_now, effects);
            }
            CommandRef::Sweep { releases } => {
                self.sweep(at, releases, effects);
                self.expire_reservation(at, effects);
            }
            CommandRef::Acquire {
                session,
                ticket,
                key: spelled,
                class,
                resource,
                mode,
                wait,
                on_death,
                registers,
            } => {
                let (key, resource) = self.locks.wanted(spelled, resource).map_err(refuse)?;
                let flags = flags(mode, wait, on_death);
                let registers = registers && self.version >= ClusterVersion::REGISTERING;
                let wish = Wish { resource, registers, ..Wish::new(key, spelled, class, flags) };
                self.acquire(at, session, ticket, wish, effects);
            }
            CommandRef::Release { session, ticket } => self.release(at, session, ticket, effects),
            command if let Some(reply) = self.refuse_step(command) => effects.push(Effect::Reply(reply)),
            CommandRef::ReleaseOverheld { session, ticket } => {
                self.release_overheld(at, session, ticket, effects)
            }
            CommandRef::ExpectOffer { session, ticket } => self.expect_offer(session, ticket),
            CommandRef::WithdrawOffer { session, ticket } => self.pass_over(at, session, ticket, effects),
            CommandRef::Cancel { session, ticket, timeout } => {
                self.cancel(at, session, ticket, timeout, effects);
            }
            CommandRef::Downgrade { session, ticket, holds } => {
                self.downgrade(at, session, ticket, holds, effects);
            }
            CommandRef::Campaign { session, ticket, key: spelled, value, wait } => {
                let (key, _) = self.locks.wanted(spelled, None).map_err(refuse)?;
                let flags = flags(Mode::Exclusive, wait, OnDeath::Release);
                let value = Some(Value::from(value));
                let wish = Wish { value, ..Wish::new(key, spelled, Class::Election, flags) };
                self.acquire(at, session, ticket, wish, effects);
            }
            CommandRef::Proclaim { session, ticket, leads, value } => {
                effects.push(Effect::Reply(self.proclaim(session, ticket, leads, Value::from(value))));
            }
            CommandRef::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death } => {
                let (wanted, resource) =
                    self.locks.wanted(key.as_bytes(), resource.map(str::as_bytes)).map_err(refuse)?;
                let flags = flags(Mode::Exclusive, wait, on_death) | flag::PLACE;
                let wish =
                    Wish { resource, pool: Some(size), ..Wish::new(wanted, key.as_bytes(), class, flags) };
                self.acquire(at, session, ticket, wish, effects);
            }
            CommandRef::JoinPool { session, ticket, key, class, resource, size, max_places } => {
                let (wanted, resource) =
                    self.locks.wanted(key.as_bytes(), resource.map(str::as_bytes)).map_err(refuse)?;
                let wish = Wish::new(wanted, key.as_bytes(), class, flag::SHARED);
                let wish =
                    Wish { resource, pool: Some(size), value: Some(ceiling_value(max_places)), ..wish };
                self.acquire(at, session, ticket, wish, effects);
            }
            CommandRef::AcquireStep {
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
                let (wanted, resource) =
                    self.locks.wanted(key.as_bytes(), resource.map(str::as_bytes)).map_err(refuse)?;
                let wish = Wish::new(wanted, key.as_bytes(), class, flags(mode, wait, on_death) | flag::STEP);
                self.acquire(
                    at,
                    session,
                    ticket,
                    Wish { resource, step: Some(reservation), ..wish },
                    effects,
                );
            }
            CommandRef::Once { session, ticket, key, slot, tries, wait, on_offer } => {
                let (wanted, _) = self.locks.wanted(key.as_bytes(), None).map_err(refuse)?;
                let flags = flags(Mode::Exclusive, wait, OnDeath::Release)
                    | if on_offer { flag::ON_OFFER } else { 0 };
                let slot = Name::new(slot).map_err(|e| refuse(e.into()))?;
                let once = Some(Box::new(self.slot_wish(&wanted, slot, tries.get())));
                let wish = Wish { once, ..Wish::new(wanted, key.as_bytes(), Class::Fenced, flags) };
                self.acquire(at, session, ticket, wish, effects);
            }
            CommandRef::FinishRun { session, ticket, holds, status, stopped } => {
                self.finish_run(at, ByHolder { session, ticket, holds }, (status, stopped), effects);
            }
            CommandRef::SetNote { session, ticket, holds, value, release } => {
                self.set_note(at, ByHolder { session, ticket, holds }, value, release, effects);
            }
            CommandRef::Put { session, ticket, key, value } => {
                reply_first(effects, |effects| self.put(session, ticket, key, value, None, effects));
            }
            CommandRef::Register { session, ticket, key, value, registration: id, replace } => {
                let how = (self.version >= ClusterVersion::FLEETS).then_some(Registering { id, replace });
                reply_first(effects, |effects| self.put(session, ticket, key, value, how, effects));
            }
            CommandRef::Write { session, ticket, write } => {
                reply_first(effects, |effects| self.write(session, ticket, write, effects))
            }
            CommandRef::Delete { session, ticket, key } => {
                reply_first(effects, |effects| self.delete(session, ticket, key, effects))
            }
            command @ (CommandRef::OpenSession { .. }
            | CommandRef::Operator { .. }
            | CommandRef::ClaimResource { .. }) => {
                let named = Named { caller: self.access.nobody(), deed: Deed::Plain(command) };
                self.apply_named(at, named, effects).map_err(refuse)?;
            }
            CommandRef::Named { bytes } => {
                Named::decode(bytes).and_then(|named| self.apply_named(at, named, effects)).map_err(refuse)?
            }
            CommandRef::RaiseVersion { version } if version > ClusterVersion::NEWEST => {
                return Err(ApplyError::Newer { index, version });
            }
            CommandRef::RaiseVersion { version } => self.raise_version(version),
            CommandRef::PinResource { resource, key, pinned } => self.pin_resource(resource, key, pinned),
            CommandRef::Date { ms } => self.calendar.set(at.clock_ms, ms),
            CommandRef::Leap { date_ms } => self.leap(date_ms),
            CommandRef::SeenTtl { ttl_ms } => self.see_ttl(ttl_ms),
            CommandRef::Heard { sessions } => self.hear(sessions),
            CommandRef::Leaderships { began } => self.learn_leaderships(began, effects),
        }
        Ok(())
    }

    /// The members as of what is applied; none before they changed for the first time.
    pub fn members(&self) -> Option<&Members> {
        self.members.as_ref().map(|(_, members)| members)
    }

    /// Where in the log their record stands; 0 before the first.
    pub fn members_at(&self) -> LogIndex {
        self.members.as_ref().map_or(LogIndex(0), |(at, _)| *at)
    }

    /// A live session.
    pub fn session(&self, session: SessionId) -> Option<SessionView<'_>> {
        let slot = self.find_session(session)?;
        Some(self.view(&self.sessions.records[slot]))
    }

    /// The live session with this token.
    pub fn session_by_token(&self, token: SessionToken) -> Option<SessionView<'_>> {
        let slot = self.sessions.find_token(token)?;
        Some(self.view(&self.sessions.records[slot]))
    }

    /// Why a session ended, while that is remembered.
    pub fn ended(&self, session: SessionId) -> Option<Cause> {
        if session.shard != self.shard {
            return None;
        }
        Some(self.ended.find(session.opened)?.cause)
    }

    /// The live sessions that were opened after this revision, in the order of their ids.
    pub fn sessions_after(&self, after: Revision) -> impl Iterator<Item = SessionView<'_>> {
        self.sessions.after(after).map(|session| self.view(session))
    }

    /// An open claim of a live session.
    pub fn claim(&self, session: SessionId, ticket: Ticket) -> Option<ClaimView> {
        let slot = self.find_session(session)?;
        let claim = self.sessions.records[slot].open.find(ticket)?;
        Some(match self.claims.records[claim].state {
            State::Queued => ClaimView::Queued,
            State::Offered => ClaimView::Offered,
            State::Held | State::Ending | State::Quarantined => ClaimView::Held(self.fence(claim)),
        })
    }

    /// Whether a live session has this claim open.
    pub fn has_claim(&self, session: SessionId, ticket: Ticket) -> bool {
        self.find_session(session).is_some_and(|slot| self.sessions.records[slot].open.find(ticket).is_some())
    }

    /// Whether an open claim is a job's. Its turn may only be an offer, which a repeat of its request takes.
    pub fn is_job(&self, session: SessionId, ticket: Ticket) -> bool {
        let claim = self.find_session(session).and_then(|slot| self.sessions.records[slot].open.find(ticket));
        claim.is_some_and(|claim| self.locks.records[self.claims.records[claim].lock].is_job())
    }

    /// Whether a ticket is open or finished, or its session is gone: not if nothing that was applied has named it.
    pub fn has_seen(&self, session: SessionId, ticket: Ticket) -> bool {
        let record = self.find_session(session).map(|slot| &self.sessions.records[slot]);
        record.is_none_or(|r| r.open.find(ticket).is_some() || r.tickets.is_finished(ticket))
    }

    /// Keys of ended sessions still to be released by sweeps.
    pub fn backlog_len(&self) -> usize {
        self.wanted.len as usize + self.unwanted.len as usize + self.values.ending_len()
    }

    /// Whether there is something left that sweeps go on with: keys of ended sessions, or waiters that
    /// may enter a shared key.
    pub fn has_backlog(&self) -> bool {
        self.backlog_len() > 0 || !self.due.is_empty()
    }

    /// How much there is of everything.
    pub fn counts(&self) -> Counts {
        Counts {
            sessions: self.sessions.live() as u64,
            keys: self.locks.len() as u64,
            idle_keys: u64::from(self.locks.idle_len()),
            claims: self.claims.records.len() as u64,
            backlog: self.backlog_len() as u64,
            quarantined_sessions: self.sessions.quarantined() as u64,
            values: self.values.ephemeral().keys,
            value_bytes: self.values.ephemeral().bytes,
            state_bytes: self.state_bytes(),
            ended_sessions: self.ended.len() as u64,
            resources: (self.resources.resources_len() + self.locks.registered_len()) as u64,
            resource_conflicts: self.resources.conflicts().len() as u64,
            resource_claims: self.resources.len() as u64,
        }
    }

    /// How much there is of notes and jobs.
    pub fn note_and_job_counts(&self) -> NoteAndJobCounts {
        NoteAndJobCounts {
            notes: self.notes.by_key.len() as u64,
            note_bytes: self.notes.share_bytes(),
            jobs: self.jobs.len() as u64,
            job_bytes: self.jobs.share_bytes(),
        }
    }

    /// How much there is of lasting keys.
    pub fn lasting_counts(&self) -> LastingCounts {
        let total = self.values.lasting();
        LastingCounts { keys: total.keys, bytes: total.keys * VALUE_COST + total.bytes }
    }

    /// The highest epoch of all reclaimed records: a key without a record starts above it.
    pub fn epoch_floor(&self) -> Epoch {
        self.locks.epoch_floor
    }

    /// The version of the cluster as of the last command applied: what is newer must not be proposed.
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// The index of the last command applied.
    pub fn index(&self) -> LogIndex {
        LogIndex(self.applied.0 - self.leaps.offset)
    }

    /// The revision of this state, as clients see it.
    ///
    /// The entry that begins a leadership comes before the leap, so a history that was rolled back may have used its
    /// number. That number is never shown, and a client that names it is known to have seen such a history.
    pub fn revision(&self) -> Revision {
        self.leaps.shown.unwrap_or(self.applied)
    }

    /// Which shard's state this is.
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// Changes a bit of the state, which one it is told: for tests of those who must notice it. Does nothing unless
    /// [`Mutants::ENABLED`].
    pub fn harm(&mut self, which: u32) {
        if Mutants::ENABLED {
            // The higher floor decides the next epochs.
            (&mut self.leaps.floor).max(&mut self.locks.epoch_floor).0 ^= 1 << (16 + which % 16);
        }
    }

    pub(crate) fn find_session(&self, session: SessionId) -> Option<Slot> {
        if session.shard != self.shard {
            return None;
        }
        self.sessions.find(session.opened)
    }

    /// What a session gets to hear that is not among the living.
    pub fn gone(&self, session: SessionId) -> Refusal {
        Refusal::SessionEnded { session, cause: self.ended(session).unwrap_or(Cause::Forgotten) }
    }

    /// What a command of a session gets that is not among the living.
    pub(crate) fn not_live(&self, session: SessionId) -> Reply {
        Reply::Refused(self.gone(session))
    }

    pub(crate) fn id(&self, opened: Revision) -> SessionId {
        SessionId { shard: self.shard, opened }
    }

    pub(crate) fn view<'a>(&self, session: &'a Session) -> SessionView<'a> {
        let offered = self.ungranted(self.offers.of_session(session.opened)).count() as u32;
        SessionView {
            session: self.id(session.opened),
            ttl_ms: session.ttl_ms(),
            token: session.token,
            owner: session.owner.as_ref(),
            incarnation: session.incarnation.as_ref(),
            held: session.open.held - offered,
            waiting: session.waiting() + offered,
            quarantined: !session.is_live(),
            values: session.values(),
        }
    }
}

/// Puts a handler's reply ahead of the other effects that the handler has caused.
fn reply_first(effects: &mut Vec<Effect>, handler: impl FnOnce(&mut Vec<Effect>) -> Reply) {
    let first = effects.len();
    let reply = handler(effects);
    effects.insert(first, Effect::Reply(reply));
}
