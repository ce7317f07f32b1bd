//! The commands of the log. A new command needs a variant here, and a row for its bytes in `bytes.rs`.
//!
//! A command is encoded once, by the leader, into its block. Every replica decodes it again when it
//! applies it, borrowing the names from the block ([`CommandRef`]), so that an acquire of a known
//! key allocates nothing; nor are the names of an acquire checked, for the name of a record has been,
//! and most acquires are of a key that has one.

mod bytes;
mod owned;

use alloc::vec::Vec;
use core::num::{NonZeroU16, NonZeroU64};

use palisade_types::history::Outage;
use palisade_types::write::{Write, WriteRef};
use palisade_types::{
    ActRef, Cause, Class, ClusterVersion, DecodeError, Key, Mode, Name, OnDeath, OperatorAct, PoolSize,
    SessionId, SessionToken, Ticket, Value,
};

use owned::{Lend, commands};

// A field has its type in `Command`, and after `as` its type in `CommandRef`, if that differs.
commands! {
    /// Opens a session, or finds the live one with this token.
    OpenSession {
        /// Drawn by the client.
        token: SessionToken,
        /// TTL in milliseconds; 0 asks for the default.
        ttl_ms: u32,
        /// Free tag.
        owner: Option<Name> as Option<&'a str>,
        /// Free tag.
        incarnation: Option<Name> as Option<&'a str>,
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
    /// Releases keys of ended sessions from the backlog, and ends one reservation whose time is over.
    Sweep { releases: u32 },
    /// Claims a key.
    Acquire {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// What is claimed.
        key: Key as &'a [u8],
        /// What the lock is for.
        class: Class,
        /// What it protects; a fenced claim must say.
        resource: Option<Name> as Option<&'a [u8]>,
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
        by: Name as &'a str,
        reason: Name as &'a str,
        /// What is to be done.
        act: OperatorAct as ActRef<'a>,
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
        key: Key as &'a [u8],
        /// What observers are shown once the campaign has won.
        value: Value as &'a [u8],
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
        value: Value as &'a [u8],
    },
    /// Gives an ephemeral key of the session a value.
    Put {
        session: SessionId,
        /// The number of the command.
        ticket: Ticket,
        key: Key as &'a str,
        /// At most [`palisade_types::limits::VALUE_BYTES_MAX`] bytes.
        value: Value as &'a [u8],
    },
    /// Removes an ephemeral key of the session.
    Delete {
        session: SessionId,
        /// The number of the command.
        ticket: Ticket,
        key: Key as &'a str,
    },
    /// Puts a key's claim to a resource on record, or makes it the newest.
    ClaimResource {
        /// What is protected.
        resource: Name as &'a str,
        /// By which lock.
        key: Key as &'a str,
    },
    /// Raises the version of the cluster: commands and semantics up to it may be used from the next command on.
    RaiseVersion {
        /// To this one, which this build may not know. A lower one than the present changes nothing.
        version: ClusterVersion,
    },
    /// Says that sessions were heard under the present leadership, which may acknowledge their renewals from here on.
    Heard {
        /// The revisions at which they were opened, each as its bytes, at most [`crate::HEARD_MAX`]. None: all that live.
        sessions: Vec<[u8; 8]> as &'a [[u8; 8]],
    },
    /// Says how long ago leaderships began, at least; those that are not named are forgotten.
    Leaderships {
        /// Each as [`crate::Leadership::to_bytes`] has it, in order, at most [`crate::LEADERSHIPS_MAX`].
        began: Vec<[u8; 16]> as &'a [[u8; 16]],
    },
    /// Writes the note of a key that the session holds exclusively.
    SetNote {
        session: SessionId,
        /// The number of this command.
        ticket: Ticket,
        /// The ticket of the grant.
        holds: Ticket,
        /// The note. No bytes remove it.
        value: Value as &'a [u8],
        /// Whether to release the key in the same step.
        release: bool,
    },
    /// Claims the key of a job, to run a slot.
    Once {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The job.
        key: Key as &'a str,
        slot: Name as &'a str,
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
        key: Key as &'a str,
        /// What the lock is for.
        class: Class,
        /// What it protects; a fenced claim must say.
        resource: Option<Name> as Option<&'a str>,
        /// That of a new pool. One that exists keeps its own.
        size: PoolSize,
        /// Whether to stand in the queue when no place is free.
        wait: bool,
        /// What becomes of the place should the session die with it.
        on_death: OnDeath,
    },
    /// Makes a session a member of a pool.
    JoinPool {
        session: SessionId,
        ticket: Ticket,
        key: Key as &'a str,
        class: Class,
        resource: Option<Name> as Option<&'a str>,
        /// That of a new pool.
        size: PoolSize,
        /// The most places that the member is asked to hold.
        max_places: PoolSize,
    },
    /// A put of a key that belongs to a client, and may pass from one of its sessions to the next.
    Register {
        session: SessionId,
        ticket: Ticket,
        key: Key as &'a str,
        value: Value as &'a [u8],
        /// Drawn by the client.
        registration: NonZeroU64,
        /// Whether to replace any ephemeral key, and not only that of this registration.
        replace: bool,
    },
    /// Claims a reserved key for a step of its reservation. The other fields are those of an acquire.
    AcquireStep {
        session: SessionId,
        ticket: Ticket,
        key: Key as &'a str,
        class: Class,
        resource: Option<Name> as Option<&'a str>,
        mode: Mode,
        wait: bool,
        on_death: OnDeath,
        /// The ID of the reservation.
        reservation: Name as &'a str,
    },
    /// Changes keys together, if all guards are true.
    Write { session: SessionId, ticket: Ticket, write: Write as WriteRef<'a> },
    /// Keeps the claim of a key to a resource on record because the key is held, or ends that. It has no answer.
    PinResource { resource: Name as &'a str, key: Key as &'a str, pinned: bool },
    /// Says what the leader's wall clock shows. It dates records and ends reservations, and a restore compares revisions with it.
    Date {
        /// Since 1970.
        ms: u64,
    },
    /// Raises the revision, and the epochs of later grants, to a date.
    Leap {
        /// The latest date that a majority of the voters' clocks has reached, since 1970.
        date_ms: u64,
    },
    /// Tells the longest TTL that any shard saw before the cluster had a limit on TTLs. Clients use one TTL in all
    /// shards, so this shard admits that TTL too, unless an operator has set the limit. Only logs of 0.2.0 have it.
    SeenTtl {
        ttl_ms: u32,
    },
    /// A command that names its caller.
    Named {
        /// See [`crate::Named`]. A [`CommandRef`] has not checked these bytes yet.
        bytes: Vec<u8> as &'a [u8],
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
}
