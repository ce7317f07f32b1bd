//! Commands that own their names. Tests and the model use them; leader and replicas use [`CommandRef`].

use alloc::vec::Vec;
use core::num::NonZeroU16;

use palisade_types::history::Outage;
use palisade_types::write::Write;
use palisade_types::{
    Cause, Class, ClusterVersion, DecodeError, Key, Mode, Name, OnDeath, OperatorAct, PoolSize, SessionId,
    SessionToken, Ticket, Value,
};

use super::{CommandRef, bytes};

/// What a replica is told to do. No command (zero bytes) is also one: the first of a leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Opens a session, or finds the live one with this token.
    OpenSession {
        /// Drawn by the client.
        token: SessionToken,
        /// TTL in milliseconds; 0 asks for the default.
        ttl_ms: u32,
        /// Free tag.
        owner: Option<Name>,
        /// Free tag.
        incarnation: Option<Name>,
    },
    /// Ends a session.
    EndSession {
        session: SessionId,
        /// Why; never [`Cause::Forgotten`].
        cause: Cause,
        /// How many of its keys to release in this same entry; the rest joins the backlog.
        release_now: u32,
        /// The outage that may have caused an expiry. It is only for the history.
        outage: Option<Outage>,
    },
    /// Releases keys of ended sessions from the backlog.
    Sweep { releases: u32 },
    /// Claims a key.
    Acquire {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// What is claimed.
        key: Key,
        /// What the lock is for.
        class: Class,
        /// What it protects; a fenced claim must say.
        resource: Option<Name>,
        /// Alone, or with others of this mode.
        mode: Mode,
        /// Whether to stand in the queue when the key is held.
        wait: bool,
        /// What becomes of the key should the session die with it.
        on_death: OnDeath,
        /// Whether to put the resource on record, if the claim is granted or queued. The leader decides, because only it
        /// knows the resource's shard.
        registers: bool,
    },
    /// Gives a claim up, whether it holds or waits.
    Release {
        session: SessionId,
        /// The ticket of its acquire.
        ticket: Ticket,
    },
    /// A release after the maximum hold time. Only the history tells it from another release.
    ReleaseOverheld { session: SessionId, ticket: Ticket },
    /// Makes the turn of a queued claim an offer, if the claim is for a leadership or has quarantine.
    ExpectOffer { session: SessionId, ticket: Ticket },
    /// Takes such an offer back, unless it was accepted. The ticket can be used for the same claim again.
    WithdrawOffer { session: SessionId, ticket: Ticket },
    /// Gives a claim up unless it holds.
    Cancel {
        session: SessionId,
        /// The ticket of its acquire.
        ticket: Ticket,
        /// Its time to wait ran out, rather than its client's patience.
        timeout: bool,
    },
    /// An operator acts on another's session or key, and is put on record.
    Operator {
        by: Name,
        reason: Name,
        /// What is to be done.
        act: OperatorAct,
        /// Where a session is ended: how many of its keys to release in this same entry.
        release_now: u32,
    },
    /// Turns an exclusive grant into a shared one, as a new grant under a new ticket.
    Downgrade {
        session: SessionId,
        /// The ticket that takes over the claim.
        ticket: Ticket,
        /// The ticket that holds it.
        holds: Ticket,
    },
    /// Claims an election, with a value.
    Campaign {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The election.
        key: Key,
        /// What observers are shown once the campaign has won.
        value: Value,
        /// Whether to stand in the queue when somebody leads.
        wait: bool,
    },
    /// Changes the value of a leader.
    Proclaim {
        session: SessionId,
        /// The number of this command.
        ticket: Ticket,
        /// The ticket of the campaign that won.
        leads: Ticket,
        /// The new value.
        value: Value,
    },
    /// Gives an ephemeral key of the session a value.
    Put {
        session: SessionId,
        /// The number of the command.
        ticket: Ticket,
        key: Key,
        /// At most [`palisade_types::limits::VALUE_BYTES_MAX`] bytes.
        value: Value,
    },
    /// Removes an ephemeral key of the session.
    Delete {
        session: SessionId,
        /// The number of the command.
        ticket: Ticket,
        key: Key,
    },
    /// Puts a key's claim to a resource on record, or makes it the newest.
    ClaimResource {
        /// What is protected.
        resource: Name,
        /// By which lock.
        key: Key,
    },
    /// Raises the version of the cluster: commands and semantics up to it may be used from the next command on.
    RaiseVersion {
        /// To this one. A lower one than the present changes nothing.
        version: ClusterVersion,
    },
    /// Says that sessions were heard under the present leadership, which may acknowledge their renewals from here on.
    Heard {
        /// The revisions at which they were opened, each as its bytes, at most [`crate::HEARD_MAX`]. None: all that live.
        sessions: Vec<[u8; 8]>,
    },
    /// Says how long ago leaderships began, at least; those that are not named are forgotten.
    Leaderships {
        /// Each as [`crate::Leadership::to_bytes`] has it, in order, at most [`crate::LEADERSHIPS_MAX`].
        began: Vec<[u8; 16]>,
    },
    /// Writes the note of a key that the session holds exclusively.
    SetNote {
        session: SessionId,
        /// The number of this command.
        ticket: Ticket,
        /// The ticket of the grant.
        holds: Ticket,
        /// The note. No bytes remove it.
        value: Value,
        /// Whether to release the key in the same step.
        release: bool,
    },
    /// Claims the key of a job, to run a slot.
    Once {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The job.
        key: Key,
        slot: Name,
        /// The slot runs only if it has had fewer tries than this.
        tries: NonZeroU16,
        /// Whether to stand in the queue while the job runs.
        wait: bool,
        /// A grant from the queue is only an offer, which a repetition of this command takes.
        on_offer: bool,
    },
    /// Records the result of a run, and releases the key of its job.
    FinishRun {
        session: SessionId,
        /// The number of this command.
        ticket: Ticket,
        /// The ticket of the grant.
        holds: Ticket,
        /// 0 is a success.
        status: u8,
        /// It was told to stop from outside.
        stopped: bool,
    },
    /// Claims any free place of a pool.
    AcquirePlace {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The pool.
        key: Key,
        /// What the lock is for.
        class: Class,
        /// What it protects; a fenced claim must say.
        resource: Option<Name>,
        /// That of a new pool. One that exists keeps its own.
        size: PoolSize,
        /// Whether to stand in the queue when no place is free.
        wait: bool,
        /// What becomes of the place should the session die with it.
        on_death: OnDeath,
    },
    /// Changes keys together, if all guards are true.
    Write { session: SessionId, ticket: Ticket, write: Write },
    /// Keeps the claim of a key to a resource on record because the key is held, or ends that. It has no answer.
    PinResource { resource: Name, key: Key, pinned: bool },
    /// Says what the leader's wall clock shows. It dates records, and decides nothing.
    Date {
        /// Since 1970.
        ms: u64,
    },
    /// A command that names its caller.
    Named {
        /// See [`crate::Named`].
        bytes: Vec<u8>,
    },
}

impl Command {
    /// No command has more bytes than this, not counting a caller that it names.
    pub const BYTES_MAX: usize = bytes::WRITE_BYTES_MAX;
    /// No command but those that carry a value, and those of roll calls, has more bytes than this.
    pub const PLAIN_BYTES_MAX: usize = bytes::OPERATOR_BYTES_MAX;
    /// No command of a roll call has more bytes than this.
    pub const ROLL_BYTES_MAX: usize = bytes::ROLL_BYTES_MAX;

    /// Appends the bytes of the command.
    ///
    /// # Panics
    /// On [`Cause::Forgotten`]: nothing ever ends for that reason; and on the causes that are
    /// operators', whose command is another.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.as_ref().encode(out);
    }

    /// The command of these bytes.
    ///
    /// # Errors
    /// When they are not exactly one command.
    pub fn decode(bytes: &[u8]) -> Result<Command, DecodeError> {
        CommandRef::decode(bytes)?.to_command()
    }

    /// The version that a command raises the cluster to, if it is one that does, whatever build knows it.
    pub fn raises_to(bytes: &[u8]) -> Option<ClusterVersion> {
        bytes::raises_to(bytes)
    }

    /// The same command with borrowed names.
    pub fn as_ref(&self) -> CommandRef<'_> {
        match *self {
            Command::OpenSession { token, ttl_ms, ref owner, ref incarnation } => CommandRef::OpenSession {
                token,
                ttl_ms,
                owner: owner.as_deref(),
                incarnation: incarnation.as_deref(),
            },
            Command::EndSession { session, cause, release_now, outage } => {
                CommandRef::EndSession { session, cause, release_now, outage }
            }
            Command::Sweep { releases } => CommandRef::Sweep { releases },
            Command::Acquire {
                session,
                ticket,
                ref key,
                class,
                ref resource,
                mode,
                wait,
                on_death,
                registers,
            } => {
                let (key, resource) = (key.as_bytes(), resource.as_ref().map(|name| name.as_bytes()));
                CommandRef::Acquire { session, ticket, key, class, resource, mode, wait, on_death, registers }
            }
            Command::Release { session, ticket } => CommandRef::Release { session, ticket },
            Command::ReleaseOverheld { session, ticket } => CommandRef::ReleaseOverheld { session, ticket },
            Command::ExpectOffer { session, ticket } => CommandRef::ExpectOffer { session, ticket },
            Command::WithdrawOffer { session, ticket } => CommandRef::WithdrawOffer { session, ticket },
            Command::Cancel { session, ticket, timeout } => CommandRef::Cancel { session, ticket, timeout },
            Command::Operator { ref by, ref reason, ref act, release_now } => {
                CommandRef::Operator { by, reason, act: act.as_ref(), release_now }
            }
            Command::Downgrade { session, ticket, holds } => CommandRef::Downgrade { session, ticket, holds },
            Command::Campaign { session, ticket, ref key, ref value, wait } => {
                CommandRef::Campaign { session, ticket, key: key.as_bytes(), value, wait }
            }
            Command::Proclaim { session, ticket, leads, ref value } => {
                CommandRef::Proclaim { session, ticket, leads, value }
            }
            Command::Put { session, ticket, ref key, ref value } => {
                CommandRef::Put { session, ticket, key, value }
            }
            Command::Delete { session, ticket, ref key } => CommandRef::Delete { session, ticket, key },
            Command::ClaimResource { ref resource, ref key } => CommandRef::ClaimResource { resource, key },
            Command::RaiseVersion { version } => CommandRef::RaiseVersion { version },
            Command::SetNote { session, ticket, holds, ref value, release } => {
                CommandRef::SetNote { session, ticket, holds, value, release }
            }
            Command::Once { session, ticket, ref key, ref slot, tries, wait, on_offer } => {
                CommandRef::Once { session, ticket, key, slot, tries, wait, on_offer }
            }
            Command::FinishRun { session, ticket, holds, status, stopped } => {
                CommandRef::FinishRun { session, ticket, holds, status, stopped }
            }
            Command::AcquirePlace { session, ticket, ref key, class, ref resource, size, wait, on_death } => {
                let resource = resource.as_deref();
                CommandRef::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death }
            }
            Command::Write { session, ticket, ref write } => {
                CommandRef::Write { session, ticket, write: write.as_ref() }
            }
            Command::PinResource { ref resource, ref key, pinned } => {
                CommandRef::PinResource { resource, key, pinned }
            }
            Command::Date { ms } => CommandRef::Date { ms },
            Command::Named { ref bytes } => CommandRef::Named { bytes },
            Command::Heard { ref sessions } => CommandRef::Heard { sessions },
            Command::Leaderships { ref began } => CommandRef::Leaderships { began },
        }
    }
}

impl CommandRef<'_> {
    /// The same command with names of its own.
    ///
    /// # Errors
    /// When a name is none.
    pub fn to_command(self) -> Result<Command, DecodeError> {
        Ok(match self {
            CommandRef::OpenSession { token, ttl_ms, owner, incarnation } => Command::OpenSession {
                token,
                ttl_ms,
                owner: owner.map(Name::new).transpose()?,
                incarnation: incarnation.map(Name::new).transpose()?,
            },
            CommandRef::EndSession { session, cause, release_now, outage } => {
                Command::EndSession { session, cause, release_now, outage }
            }
            CommandRef::Sweep { releases } => Command::Sweep { releases },
            CommandRef::Acquire {
                session,
                ticket,
                key,
                class,
                resource,
                mode,
                wait,
                on_death,
                registers,
            } => {
                let (key, resource) = (Key::from_bytes(key)?, resource.map(Name::from_bytes).transpose()?);
                Command::Acquire { session, ticket, key, class, resource, mode, wait, on_death, registers }
            }
            CommandRef::Release { session, ticket } => Command::Release { session, ticket },
            CommandRef::ReleaseOverheld { session, ticket } => Command::ReleaseOverheld { session, ticket },
            CommandRef::ExpectOffer { session, ticket } => Command::ExpectOffer { session, ticket },
            CommandRef::WithdrawOffer { session, ticket } => Command::WithdrawOffer { session, ticket },
            CommandRef::Cancel { session, ticket, timeout } => Command::Cancel { session, ticket, timeout },
            CommandRef::Operator { by, reason, act, release_now } => Command::Operator {
                by: Name::new(by)?,
                reason: Name::new(reason)?,
                act: act.to_act()?,
                release_now,
            },
            CommandRef::Downgrade { session, ticket, holds } => Command::Downgrade { session, ticket, holds },
            CommandRef::Campaign { session, ticket, key, value, wait } => Command::Campaign {
                session,
                ticket,
                key: Key::from_bytes(key)?,
                value: Value::from(value),
                wait,
            },
            CommandRef::Proclaim { session, ticket, leads, value } => {
                Command::Proclaim { session, ticket, leads, value: Value::from(value) }
            }
            CommandRef::Put { session, ticket, key, value } => {
                Command::Put { session, ticket, key: Key::new(key)?, value: Value::from(value) }
            }
            CommandRef::Delete { session, ticket, key } => {
                Command::Delete { session, ticket, key: Key::new(key)? }
            }
            CommandRef::ClaimResource { resource, key } => {
                Command::ClaimResource { resource: Name::new(resource)?, key: Key::new(key)? }
            }
            CommandRef::RaiseVersion { version } => Command::RaiseVersion { version },
            CommandRef::SetNote { session, ticket, holds, value, release } => {
                Command::SetNote { session, ticket, holds, value: Value::from(value), release }
            }
            CommandRef::Once { session, ticket, key, slot, tries, wait, on_offer } => Command::Once {
                session,
                ticket,
                key: Key::new(key)?,
                slot: Name::new(slot)?,
                tries,
                wait,
                on_offer,
            },
            CommandRef::FinishRun { session, ticket, holds, status, stopped } => {
                Command::FinishRun { session, ticket, holds, status, stopped }
            }
            CommandRef::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death } => {
                let (key, resource) = (Key::new(key)?, resource.map(Name::new).transpose()?);
                Command::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death }
            }
            CommandRef::Write { session, ticket, write } => {
                Command::Write { session, ticket, write: write.to_write() }
            }
            CommandRef::PinResource { resource, key, pinned } => {
                Command::PinResource { resource: Name::new(resource)?, key: Key::new(key)?, pinned }
            }
            CommandRef::Date { ms } => Command::Date { ms },
            CommandRef::Named { bytes } => Command::Named { bytes: crate::Named::decode(bytes)?.to_bytes() },
            CommandRef::Heard { sessions } => Command::Heard { sessions: sessions.to_vec() },
            CommandRef::Leaderships { began } => Command::Leaderships { began: began.to_vec() },
        })
    }
}
