//! What a client asks.

mod bytes;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::num::{NonZeroU16, NonZeroU64};
use palisade_types::access::Document;
use palisade_types::reply::Consistency;
use palisade_types::reservation::{NewReservation, ReservationOrder};
use palisade_types::write::Write;
use palisade_types::{
    Class, Cursor, Key, LimitChanges, Mode, Name, NodeId, OnDeath, OperatorAct, PoolSize, Revision, Selector,
    ServiceOrder, SessionId, SessionToken, Ticket, Value,
};

use crate::Query;

/// How long an acquire waits for a key that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Wait {
    /// Not at all: the answer is `Granted` or `Denied`.
    No,
    /// Until it is granted, cancelled, or the session ends.
    Forever,
    /// So many milliseconds. Kept by the leader and started anew by a new one; the client cancels
    /// at its own deadline.
    Millis(u32),
}

/// A request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Opens a session, or finds the live one this token opened.
    OpenSession {
        /// Drawn at random by the client, for this session alone.
        token: SessionToken,
        /// The TTL asked for, in milliseconds; 0 takes the default.
        ttl_ms: u32,
        /// A free tag, such as a host.
        owner: Option<Name>,
        /// A free tag, such as a pod's uid.
        incarnation: Option<Name>,
    },
    /// Presents the token of a session on a new connection. This is no renewal.
    Attach {
        /// The token it was opened with.
        token: SessionToken,
        session: SessionId,
    },
    /// Renews sessions attached to this connection, at most [`crate::RENEW_SESSIONS_MAX`].
    Renew { sessions: Vec<SessionId> },
    /// Ends a session and everything it holds.
    CloseSession { session: SessionId },
    /// Asks for a key. Repeating it with the same ticket is harmless.
    Acquire {
        /// For whom.
        session: SessionId,
        /// The claim's number in its session, from 1.
        ticket: Ticket,
        key: Key,
        /// What the lock is for.
        class: Class,
        /// What it protects; `Fenced` must say.
        resource: Option<Name>,
        /// Alone, or with others of this mode.
        mode: Mode,
        /// Whether to stand in the queue, and how long.
        wait: Wait,
        /// What becomes of the key should the session die with it.
        on_death: OnDeath,
    },
    /// Gives a claim up, whatever became of it: granted, waiting or never seen.
    Release {
        session: SessionId,
        /// The ticket of the acquire.
        ticket: Ticket,
    },
    /// As [`Request::Release`], of a grant that has reached its maximum hold time. The history says so.
    ReleaseOverheld { session: SessionId, ticket: Ticket },
    /// Withdraws a claim that waits. If it was granted first, the answer is the grant.
    Cancel {
        session: SessionId,
        /// The ticket of the acquire.
        ticket: Ticket,
    },
    /// Reads the applied state. Any node answers.
    Read {
        /// How new the answer must be. It says what it is.
        consistency: Consistency,
        /// What is asked.
        query: Query,
    },
    /// Asks a node about itself. Any node answers.
    Status,
    /// Acts on a session or key of somebody else. Repeating it is harmless.
    Operate {
        /// Who does it.
        by: Name,
        reason: Name,
        act: OperatorAct,
    },
    /// The same, but a membership change or a transfer ignores the links and problems that the members report.
    OperateForced { by: Name, reason: Name, act: OperatorAct },
    /// Turns an exclusive grant into a shared one under a new ticket, as a new grant. Repeating it is
    /// harmless.
    Downgrade {
        session: SessionId,
        /// The ticket that takes over the claim.
        ticket: Ticket,
        /// The ticket that holds it.
        holds: Ticket,
    },
    /// Asks to lead an election. Repeating it with the same ticket is harmless.
    Campaign {
        /// For whom.
        session: SessionId,
        /// The claim's number in its session, from 1.
        ticket: Ticket,
        /// The election.
        key: Key,
        /// What observers are shown once it leads; at most [`VALUE_BYTES_MAX`](palisade_types::limits::VALUE_BYTES_MAX) bytes.
        value: Value,
        /// Whether to stand in the queue, and how long.
        wait: Wait,
    },
    /// Changes the value of a leader. Repeating it with the same ticket is harmless.
    Proclaim {
        session: SessionId,
        /// The number of the command in its session, from 1.
        ticket: Ticket,
        /// The ticket of the campaign.
        leads: Ticket,
        /// At most [`VALUE_BYTES_MAX`](palisade_types::limits::VALUE_BYTES_MAX) bytes.
        value: Value,
    },
    /// Gives an ephemeral key of a session a value. Repeating it with the same ticket is harmless.
    Put {
        session: SessionId,
        /// The number of the command in its session, from 1.
        ticket: Ticket,
        key: Key,
        /// At most [`VALUE_BYTES_MAX`](palisade_types::limits::VALUE_BYTES_MAX) bytes.
        value: Value,
    },
    /// Removes an ephemeral key of a session. Repeating it with the same ticket is harmless.
    Delete {
        session: SessionId,
        /// The number of the command in its session, from 1.
        ticket: Ticket,
        key: Key,
    },
    /// Puts on record that a key protects a resource. Belongs to no session, and repeating it is harmless.
    ClaimResource {
        /// What is protected.
        resource: Name,
        /// By which lock.
        key: Key,
    },
    /// Watches what is selected. Any node answers, and pushes from then on.
    Watch {
        /// A number the client chooses, not in use on this connection.
        watch: u64,
        /// What to watch.
        selector: Selector,
        /// Begin with the present state.
        present: bool,
        /// Without the present state: go on behind this cursor, or, if there is none, from now. With
        /// it: the state must be at least as new.
        cursor: Option<Cursor>,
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
    /// Claims the key of a job, to run a slot. A turn in the queue may come as [`crate::Push::Offered`]. Then the run
    /// starts, and counts as a try, when this request is repeated.
    OnceOnOffer {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The job.
        key: Key,
        slot: Name,
        /// The slot runs only if it has had fewer tries than this.
        tries: NonZeroU16,
        /// Whether to stand in the queue while the job runs, and how long.
        wait: Wait,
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
    },
    /// Opens a session for a name below one of the connection's own. It is answered like [`Request::OpenSession`].
    OpenSessionFor {
        /// The connection's name, a slash, and more.
        name: Name,
        /// Drawn at random by the client, for this session alone.
        token: SessionToken,
        /// The TTL asked for, in milliseconds; 0 takes the default.
        ttl_ms: u32,
        /// The tags: owner and incarnation. Boxed, or every request would be larger for them.
        tags: Box<[Option<Name>; 2]>,
    },
    /// Replaces the access document. The answer is `OperatorDone` with its revision.
    SetAccess {
        /// The new one.
        document: Arc<Document>,
        /// Only if the one in force has this revision; 0 if there must be none.
        if_revision: Option<Revision>,
    },
    /// Ends a watch.
    Unwatch {
        /// Its number.
        watch: u64,
    },
    /// Changes limits of the cluster.
    SetLimits {
        /// The new values.
        changes: LimitChanges,
        /// Only if their last change has this revision; 0 if there must have been none.
        if_revision: Revision,
    },
    /// A request that shows its session's token, so it needs no attachment and makes none. It is answered as the request
    /// inside is. The end of a queued claim is pushed to the connection that last asked for that claim.
    WithToken {
        /// The token that the session was opened with. An open has the same inside.
        token: SessionToken,
        /// Of a kind that [goes with a token](crate::Kind::goes_with_token).
        request: Box<Request>,
    },
    /// Renews at most [`crate::ATTACH_SESSIONS_MAX`] sessions, wherever they are attached.
    RenewWithTokens {
        /// Each with its token. The answer speaks of sessions, so none should be here twice.
        sessions: Vec<(SessionToken, SessionId)>,
    },
    /// From now on, the end of each wait of the session is pushed to this connection too. It writes nothing to the log.
    Await {
        session: SessionId,
        /// At most [`crate::AWAIT_TICKETS_MAX`] claims, whose waits may have ended already.
        tickets: Vec<Ticket>,
    },
    /// Makes this connection a standby: it gives up its attachments and watches, and only hears who leads. Any node answers,
    /// with `Reply::Leader`. The next request that [uses the node](Request::uses_node) makes it an ordinary one again.
    StandBy,
    /// Tells a follower that its leader does not serve this client. It is answered with `Reply::Leader`, and holds for
    /// [`crate::UNREACHED_HOLDS`] unless the leader changes or the connection ends.
    Unreached {
        /// Who was tried.
        leader: NodeId,
        /// Drawn at random, once for all connections of a client.
        client: u64,
    },
    /// As [`Request::FinishRun`], of a run that was told to stop from outside. Its failure is no try, within a bound.
    StopRun { session: SessionId, ticket: Ticket, holds: Ticket, status: u8 },
    /// As an exclusive [`Request::Acquire`], for any free place of a pool. The fence's key names the place.
    AcquirePlace {
        session: SessionId,
        ticket: Ticket,
        /// The pool.
        key: Key,
        class: Class,
        resource: Option<Name>,
        /// That of a new pool. One that exists keeps its own.
        size: PoolSize,
        wait: Wait,
        on_death: OnDeath,
    },
    /// Makes the session a member of a pool, which is a shared grant of the pool's own key. It never waits.
    JoinPool {
        session: SessionId,
        ticket: Ticket,
        key: Key,
        class: Class,
        resource: Option<Name>,
        /// That of a new pool. Otherwise it must lie between the pool's smallest size and its present size.
        size: PoolSize,
        max_places: PoolSize,
    },
    /// Asks what the member with this ticket should do. It writes nothing to the log. The answer is `Share`.
    Share { session: SessionId, ticket: Ticket, key: Key },
    /// As [`Request::Put`], for a key that belongs to a client. If another session takes the key, the ticket is lost as
    /// after a forced release.
    Register {
        session: SessionId,
        ticket: Ticket,
        key: Key,
        value: Value,
        /// Drawn at random, once for each registration. The put replaces an earlier session's key of this number.
        registration: NonZeroU64,
        /// Whether to replace any ephemeral key.
        replace: bool,
    },
    /// Changes the size of a pool. The answer is `OperatorDone`, also if it has that size already.
    ResizePool {
        key: Key,
        /// Only if it has this size.
        from: PoolSize,
        to: PoolSize,
    },
    /// Says which grants the caller of a queued claim holds. It finishes no ticket. The answer is `WaitExplained`.
    ExplainWait { session: SessionId, ticket: Ticket, holding: palisade_types::waits::HeldGrants },
    /// Drains a place or pauses a job, or undoes that. The answer is `OperatorDone`, also if it is so already.
    SetService(Box<ServiceOrder>),
    /// Stores the schedule of a job, or a remark on one of its runs. The answer is `OperatorDone`.
    UpdateJob(Box<palisade_types::schedules::JobUpdate>),
    /// As [`Request::Acquire`], for a step of the key's reservation.
    AcquireStep {
        session: SessionId,
        ticket: Ticket,
        key: Key,
        class: Class,
        resource: Option<Name>,
        mode: Mode,
        wait: Wait,
        on_death: OnDeath,
        /// The ID. It is boxed so that all other requests stay small.
        reservation: Box<Name>,
    },
    /// Turns the grant of a ticket into a reservation, and finishes that ticket. The answer is `OperatorDone`.
    Reserve { session: SessionId, holds: Ticket, new: Box<NewReservation> },
    /// Confirms, extends or ends a reservation. The answer is `OperatorDone`.
    ChangeReservation(Box<ReservationOrder>),
    /// Changes keys of one shard together, if all guards are true. The answer is `Written` or `GuardFailed`.
    Write { session: SessionId, ticket: Ticket, write: Write },
}

impl Request {
    /// Whether a connection that sends it is no standby.
    pub fn uses_node(&self) -> bool {
        !matches!(self, Request::StandBy | Request::Unreached { .. } | Request::Status)
    }

    /// What is asked: the request inside a [`Request::WithToken`], and any other itself.
    pub fn inner(&self) -> &Request {
        match self {
            Request::WithToken { request, .. } => request,
            request => request,
        }
    }
}
