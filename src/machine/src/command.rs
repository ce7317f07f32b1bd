//! The commands of the log. Their bytes are in `bytes.rs`, and their meaning is told in `owned.rs`.
//!
//! A command is encoded once, by the leader, into its block. Every replica decodes it again when it
//! applies it, borrowing the names from the block ([`CommandRef`]), so that an acquire of a known
//! key allocates nothing; nor are the names of an acquire checked, for the name of a record has been,
//! and most acquires are of a key that has one.

mod bytes;
mod owned;

use core::num::NonZeroU16;

use palisade_types::history::Outage;
use palisade_types::write::WriteRef;
use palisade_types::{
    ActRef, Cause, Class, ClusterVersion, Mode, OnDeath, PoolSize, SessionId, SessionToken, Ticket,
};

pub use owned::Command;

/// A [`Command`] whose names are borrowed from its bytes. Those of an acquire are not yet checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandRef<'a> {
    /// See [`Command::OpenSession`].
    OpenSession {
        /// Drawn by the client.
        token: SessionToken,
        /// TTL in milliseconds; 0 asks for the default.
        ttl_ms: u32,
        /// Free tag.
        owner: Option<&'a str>,
        /// Free tag.
        incarnation: Option<&'a str>,
    },
    /// See [`Command::EndSession`].
    EndSession {
        session: SessionId,
        cause: Cause,
        /// How many of its keys to release in this same entry.
        release_now: u32,
        outage: Option<Outage>,
    },
    /// See [`Command::Sweep`].
    Sweep { releases: u32 },
    /// See [`Command::Acquire`].
    Acquire {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// What is claimed: a name, or not.
        key: &'a [u8],
        /// What the lock is for.
        class: Class,
        /// What it protects: a name, or not.
        resource: Option<&'a [u8]>,
        /// Alone, or with others of this mode.
        mode: Mode,
        /// Whether to stand in the queue.
        wait: bool,
        /// What becomes of the key should the session die with it.
        on_death: OnDeath,
        /// Whether to put the resource on record.
        registers: bool,
    },
    /// See [`Command::Release`].
    Release {
        session: SessionId,
        /// The ticket of its acquire.
        ticket: Ticket,
    },
    /// See [`Command::ReleaseOverheld`].
    ReleaseOverheld { session: SessionId, ticket: Ticket },
    /// See [`Command::ExpectOffer`].
    ExpectOffer { session: SessionId, ticket: Ticket },
    /// See [`Command::WithdrawOffer`].
    WithdrawOffer { session: SessionId, ticket: Ticket },
    /// See [`Command::Cancel`].
    Cancel {
        session: SessionId,
        /// The ticket of its acquire.
        ticket: Ticket,
        /// Its time to wait ran out.
        timeout: bool,
    },
    /// See [`Command::Operator`].
    Operator {
        by: &'a str,
        reason: &'a str,
        /// What is to be done.
        act: ActRef<'a>,
        /// How many keys to release in this same entry.
        release_now: u32,
    },
    /// See [`Command::Downgrade`].
    Downgrade {
        session: SessionId,
        /// The ticket that takes over the claim.
        ticket: Ticket,
        /// The ticket that holds it.
        holds: Ticket,
    },
    /// See [`Command::Campaign`].
    Campaign {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The election: a name, or not.
        key: &'a [u8],
        /// What observers are shown.
        value: &'a [u8],
        /// Whether to stand in the queue.
        wait: bool,
    },
    /// See [`Command::Proclaim`].
    Proclaim {
        session: SessionId,
        /// The number of this command.
        ticket: Ticket,
        /// The ticket of the campaign that won.
        leads: Ticket,
        /// The new value.
        value: &'a [u8],
    },
    /// See [`Command::Put`].
    Put {
        session: SessionId,
        /// The number of the command.
        ticket: Ticket,
        key: &'a str,
        /// Its bytes.
        value: &'a [u8],
    },
    /// See [`Command::Delete`].
    Delete {
        session: SessionId,
        /// The number of the command.
        ticket: Ticket,
        key: &'a str,
    },
    /// See [`Command::Write`].
    Write { session: SessionId, ticket: Ticket, write: WriteRef<'a> },
    /// See [`Command::ClaimResource`].
    ClaimResource {
        /// What is protected.
        resource: &'a str,
        /// By which lock.
        key: &'a str,
    },
    /// See [`Command::RaiseVersion`].
    RaiseVersion {
        /// To this one: known to this build, or not.
        version: ClusterVersion,
    },
    /// See [`Command::Heard`].
    Heard {
        /// The revisions at which they were opened.
        sessions: &'a [[u8; 8]],
    },
    /// See [`Command::Leaderships`].
    Leaderships {
        /// Each with its age.
        began: &'a [[u8; 16]],
    },
    /// See [`Command::SetNote`].
    SetNote {
        session: SessionId,
        /// The number of this command.
        ticket: Ticket,
        /// The ticket of the grant.
        holds: Ticket,
        /// The note. No bytes remove it.
        value: &'a [u8],
        /// Whether to release the key in the same step.
        release: bool,
    },
    /// See [`Command::Once`].
    Once {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The job.
        key: &'a str,
        slot: &'a str,
        /// The slot runs only if it has had fewer tries than this.
        tries: NonZeroU16,
        /// Whether to stand in the queue while the job runs.
        wait: bool,
        /// A grant from the queue is only an offer, which a repetition of this command takes.
        on_offer: bool,
    },
    /// See [`Command::FinishRun`].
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
    /// See [`Command::AcquirePlace`].
    AcquirePlace {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The pool.
        key: &'a str,
        /// What the lock is for.
        class: Class,
        /// What it protects.
        resource: Option<&'a str>,
        /// That of a new pool.
        size: PoolSize,
        /// Whether to stand in the queue.
        wait: bool,
        /// What becomes of the place should the session die with it.
        on_death: OnDeath,
    },
    /// See [`Command::PinResource`].
    PinResource { resource: &'a str, key: &'a str, pinned: bool },
    /// See [`Command::Date`].
    Date {
        /// Since 1970.
        ms: u64,
    },
    /// See [`Command::Named`].
    Named {
        /// Not yet checked.
        bytes: &'a [u8],
    },
}
