//! What an application asks of a [`crate::Router`], and what it is told.

use ::core::num::{NonZeroU16, NonZeroU64};
use ::core::time::Duration;
use alloc::boxed::Box;
use alloc::sync::Arc;
use palisade_types::access::Document;
use palisade_types::reply::Consistency;
use palisade_types::reservation::{NewReservation, ReservationOrder};
use palisade_types::write::{FailedGuard, Write};
use palisade_types::{
    Cause, Class, Fence, HolderInfo, Key, LimitChanges, Mode, Name, OnDeath, OperatorAct, Outcome, PoolSize,
    Refusal, Reply, Revision, ServiceOrder, SessionId, ShardId, SlotRun, Ticket, Time, Value,
};
use palisade_wire::{Query, Request, Wait};

macro_rules! handle {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);
    };
}

handle! {
    /// A session of this client, from the call that opens it. Never reused.
    SessionHandle
}
handle! {
    /// A claim of this client, from the call that makes it. Never reused.
    ClaimId
}
handle! {
    /// A call of this client. Never reused.
    CallId
}
handle! {
    /// A put or delete of this client. Never reused.
    WriteId
}

/// A conflict: another key protects the same resource. The two locks do not exclude each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub resource: Name,
    /// The other key. If there are several, this is the first in sort order.
    pub other: Key,
    /// The number of keys that claim the resource, including your key.
    pub keys: u32,
}

/// What a session is to be.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SessionSpec {
    /// The TTL asked for; zero takes the server's default.
    pub ttl: Duration,
    /// A free tag, such as a host.
    pub owner: Option<Name>,
    /// A free tag, such as a pod's uid.
    pub incarnation: Option<Name>,
    pub home: Home,
}

/// The shard in which a session is opened first.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub enum Home {
    /// One that the client has drawn, or the next that answers.
    #[default]
    Any,
    /// That of a key.
    Near(Key),
    Shard(ShardId),
}

/// What is to be acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquireSpec {
    pub key: Key,
    /// What the lock is for.
    pub class: Class,
    /// What it protects; `Fenced` must say.
    pub resource: Option<Name>,
    /// Alone, or with others of this mode. A campaign is exclusive.
    pub mode: Mode,
    /// Whether to stand in the queue, and how long, counted from the call.
    pub wait: Wait,
    /// What becomes of the key should the session die with it. A campaign's is released.
    pub on_death: OnDeath,
    /// Of a campaign (class `Election`), which must have one, and of nothing else: what observers are
    /// shown. At most 16 KiB ([`palisade_types::limits::VALUE_BYTES_MAX`]).
    pub value: Option<Value>,
}

impl AcquireSpec {
    /// An exclusive claim that waits for as long as it takes, and that names no resource.
    pub fn new(key: Key, class: Class) -> AcquireSpec {
        AcquireSpec {
            key,
            class,
            resource: None,
            mode: Mode::Exclusive,
            wait: Wait::Forever,
            on_death: OnDeath::Release,
            value: None,
        }
    }
}

/// The slot of a job that is to be run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnceSpec {
    /// The job.
    pub key: Key,
    pub slot: Name,
    /// The slot runs only if it has had fewer tries than this.
    pub tries: NonZeroU16,
    /// Whether to stand in the queue while the job runs, and how long, counted from the call.
    pub wait: Wait,
}

/// What a session writes: keys, and what it says as a holder or leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteSpec {
    /// Give it a value.
    Put {
        key: Key,
        /// At most 16 KiB ([`palisade_types::limits::VALUE_BYTES_MAX`]): a longer one is refused.
        value: Value,
    },
    /// The same, but the key is taken over from any session that has put it with this number. If the key is taken away
    /// later, [`Event::Displaced`] says so.
    Register {
        key: Key,
        value: Value,
        registration: NonZeroU64,
        /// Take the key from any other session too.
        replace: bool,
    },
    /// Remove it.
    Delete { key: Key },
    /// Change the value under which the session leads an election.
    Proclaim {
        /// The ticket of the campaign.
        leads: Ticket,
        /// At most 16 KiB, as of a put.
        value: Value,
    },
    /// Write the note of a key that the session holds exclusively.
    Note {
        /// The ticket of the grant.
        holds: Ticket,
        /// At most 16 KiB. No bytes remove the note.
        value: Value,
        /// Release the key in the same step.
        release: bool,
    },
    /// Record the result of a run, and release the key of its job.
    FinishRun {
        /// The ticket of the grant.
        holds: Ticket,
        /// 0 is a success.
        status: u8,
    },
    /// The same for a run that was told to stop from outside.
    StopRun {
        /// The ticket of the grant.
        holds: Ticket,
        /// 0 is a success.
        status: u8,
    },
    /// Change keys of one shard together, if all guards are true. [`Event::Written`] has the result.
    Guarded(Write),
}

/// Which node answers a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReadFrom {
    /// The leader: one round among the nodes, and the connection on which sessions live.
    #[default]
    Leader,
    /// Whichever node this client is connected to. A follower asks the leader first how new its answer
    /// must be, so this takes work off the leader, not time off the answer.
    Any,
}

/// A read, an operator's action, or a question to a node about itself. How new the answer to a read
/// must be is told by the variant: no flag makes a read stale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallRequest {
    /// A linearizable read: the answer holds everything acknowledged to anybody before it was asked.
    Read {
        query: Query,
        /// Of whom.
        from: ReadFrom,
    },
    /// A read that the leader may answer by its lease, where its configuration allows that. The answer
    /// says whether it did; otherwise it is linearizable.
    ReadByLease { query: Query },
    /// A read of what whichever node this client is connected to has applied, however old that is.
    /// It needs neither a leader nor a quorum.
    ReadStale { query: Query },
    /// What the node connected to says of itself, whichever it is.
    Status,
    /// Acts on somebody else's session or key.
    Operate {
        /// Who does it.
        by: Name,
        reason: Name,
        act: OperatorAct,
    },
    /// The same, but a membership change or a transfer ignores the links and problems that the members report.
    OperateForced { by: Name, reason: Name, act: OperatorAct },
    /// Says what the caller of a queued claim holds. [`crate::Router::explain_wait`] makes it.
    ExplainWait { session: SessionId, ticket: Ticket, holding: palisade_types::waits::HeldGrants },
    /// Asks how many places a member of a pool should hold. [`crate::Router::ask_share`] makes it.
    Share { session: SessionId, ticket: Ticket, key: Key },
    /// Replaces the access document.
    SetAccess {
        /// The new one.
        document: Arc<Document>,
        /// Only if the one in force has this revision; 0 if there must be none.
        if_revision: Option<Revision>,
    },
    /// Changes limits of the cluster.
    SetLimits {
        /// The new values.
        changes: LimitChanges,
        /// Only if their last change has this revision; 0 if there must have been none.
        if_revision: Revision,
    },
    /// Changes the size of a pool.
    ResizePool {
        key: Key,
        /// Only if it has this size.
        from: PoolSize,
        to: PoolSize,
    },
    /// Drains a place or pauses a job, or undoes that.
    SetService(Box<ServiceOrder>),
    /// Stores the schedule of a job, or a remark on one of its runs.
    UpdateJob(Box<palisade_types::schedules::JobUpdate>),
    /// Turns a grant into a reservation. [`crate::Router::reserve`] makes it.
    Reserve { session: SessionId, holds: Ticket, new: Box<NewReservation> },
    /// Confirms, extends or ends a reservation.
    ChangeReservation(Box<ReservationOrder>),
}

impl From<CallRequest> for Request {
    fn from(request: CallRequest) -> Request {
        let read = |consistency, query| Request::Read { consistency, query };
        match request {
            CallRequest::Read { query, .. } => read(Consistency::Linearizable, query),
            CallRequest::ReadByLease { query } => read(Consistency::Lease, query),
            CallRequest::ReadStale { query } => read(Consistency::Stale, query),
            CallRequest::ExplainWait { session, ticket, holding } => {
                Request::ExplainWait { session, ticket, holding }
            }
            CallRequest::Share { session, ticket, key } => Request::Share { session, ticket, key },
            CallRequest::Status => Request::Status,
            CallRequest::Operate { by, reason, act } => Request::Operate { by, reason, act },
            CallRequest::OperateForced { by, reason, act } => Request::OperateForced { by, reason, act },
            CallRequest::ResizePool { key, from, to } => Request::ResizePool { key, from, to },
            CallRequest::SetService(order) => Request::SetService(order),
            CallRequest::UpdateJob(update) => Request::UpdateJob(update),
            CallRequest::Reserve { session, holds, new } => Request::Reserve { session, holds, new },
            CallRequest::ChangeReservation(order) => Request::ChangeReservation(order),
            CallRequest::SetLimits { changes, if_revision } => Request::SetLimits { changes, if_revision },
            CallRequest::SetAccess { document, if_revision } => Request::SetAccess { document, if_revision },
        }
    }
}

/// Why a session, or a claim of it, is over without the caller having wished it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LostReason {
    /// The cluster says so.
    Ended(Cause),
    /// No renewal was acknowledged in time: from now on silence can end the lease elsewhere.
    DeadlinePassed,
    /// The caller closed the session.
    Closed,
    /// The cluster is gone: it was restored from a backup, or another one stands where it was.
    ClusterReset,
    /// The cluster refuses the session for good.
    Refused(Refusal),
    /// The cluster ended this claim alone.
    Finished(Outcome),
    /// The session named does not exist, or no longer.
    NoSession,
    /// The claim named does not hold its key, or no longer.
    NoClaim,
}

/// How a claim ended that was not lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimResult {
    /// It did not want to wait, and the key was held.
    Denied {
        /// By whom; unknown when the answer got lost on the way and was asked for again.
        holder: Option<Box<HolderInfo>>,
        /// How many wait.
        waiting: u32,
    },
    /// Its time to wait ran out. It holds nothing.
    TimedOut,
    /// It was granted, and an operator took the key away before the grant was heard of. It holds nothing.
    Taken,
    /// Withdrawn by the cluster before a grant. It holds nothing.
    Cancelled,
    /// The slot is done, or has had its tries. It holds nothing.
    SlotOver(Box<SlotRun>),
    /// Released as the caller wished.
    Released,
    /// Refused for good, or because the session holds and awaits as much as it may, or when it did not want to wait.
    /// With `NotLeader`, its session could not be opened in the key's shard within a TTL. It holds nothing.
    Refused(Refusal),
}

/// What the application learns.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The session is open and its lease runs.
    SessionOpened {
        handle: SessionHandle,
        /// Its id in the cluster.
        session: SessionId,
        /// The TTL granted.
        ttl: Duration,
        /// Once silent it is gone within this time, without a change of leader.
        gone_within: Duration,
        /// The TTL is short: a failover may outlast it.
        short_ttl: bool,
    },
    /// The session could not be opened. A caller that still wants one opens another, with another
    /// token.
    SessionFailed { handle: SessionHandle, reason: LostReason },
    /// The open is refused at present, and tried again until the caller closes the session.
    SessionDelayed { handle: SessionHandle, refusal: Refusal },
    /// The session is over. Its claims were reported lost just before.
    SessionLost { handle: SessionHandle, reason: LostReason },
    /// The session is closed as the caller wished, or was out of reach for so long that its lease
    /// has run out.
    SessionClosed { handle: SessionHandle },
    /// A renewal was acknowledged.
    Renewed {
        handle: SessionHandle,
        /// Until when it may be believed in, margin taken off.
        deadline: Time,
    },
    /// The claim stands in the queue. Comes again when the connection has changed.
    ClaimQueued {
        claim: ClaimId,
        /// How many are ahead of it, the holder not counted.
        place: u32,
        /// Who holds the key.
        holder: Box<HolderInfo>,
    },
    /// The claim is refused at present, and tried again.
    ClaimDelayed { claim: ClaimId, refusal: Refusal },
    /// The claim holds its key, as long as its session lives.
    ClaimGranted {
        claim: ClaimId,
        /// What to show the resource.
        fence: Fence,
    },
    /// The claim shares its key from now on, under a new fence.
    ClaimDowngraded {
        claim: ClaimId,
        /// What to show the resource from now on.
        fence: Fence,
    },
    /// The claim was not downgraded and holds its key as it did.
    ClaimKept { claim: ClaimId, refusal: Refusal },
    /// The resource that the claim names is protected by another key too. Said at most once of each claim,
    /// before or after the grant.
    ClaimConflict { claim: ClaimId, conflict: Conflict },
    /// For logs: the same, said once for each key and resource.
    ResourceConflict {
        /// The key of this client.
        key: Key,
        conflict: Conflict,
    },
    /// The claim is over.
    ClaimDone {
        claim: ClaimId,
        /// How it ended.
        result: ClaimResult,
    },
    /// The claim is over because its session is, or because the cluster says so.
    ClaimLost { claim: ClaimId, reason: LostReason },
    /// A write is done, or refused. After `TicketFinished` and `NotLeader` it may have been applied, and after any other
    /// refusal it has changed nothing.
    WriteDone {
        write: WriteId,
        /// How it ended.
        result: Result<(), Refusal>,
    },
    /// A guarded write has changed its keys at this revision, or has changed nothing because of this guard. Any other
    /// refusal is a `WriteDone`.
    Written { write: WriteId, result: Result<Revision, FailedGuard> },
    /// The session is over, and whether the put or delete took effect before is not known. That matters
    /// only for lasting keys, notes and results of runs: the session's ephemeral keys are gone, or about to be.
    WriteLost { write: WriteId, reason: LostReason },
    /// Another session has replaced or deleted a key that this session has registered. This can be reported twice.
    Displaced { handle: SessionHandle },
    /// A call is answered, or refused for good or for lack of room.
    CallDone {
        call: CallId,
        /// The answer.
        result: Result<Box<Reply>, Refusal>,
    },
    /// A node has greeted, so [`crate::Driven::layout`] is known.
    Greeted { call: CallId },
}
