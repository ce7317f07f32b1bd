//! The commands that handles send to the driver.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use palisade_client_core::{
    AcquireSpec, CallRequest, Layout, OnceSpec, SessionHandle, SessionSpec, WriteSpec,
};
use palisade_types::write::{FailedGuard, Write};
use palisade_types::{Name, PoolSize, Refusal, Reply, Revision, SessionId, ShardId, Time, Value};
use palisade_wire::Wait;
use tokio::sync::{Notify, SetOnce, oneshot, watch};

use crate::errors::error::{CallError, LostReason};
use crate::state::claim::{Report, Reporter, Shown};
use crate::system::clock;

/// A handle's number for a session, a read or a write: drawn by the handle, so that it can give up what the
/// driver has not seen yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Tag(pub(crate) u64);

/// The sessions that are being closed.
#[derive(Clone, Copy)]
pub(crate) enum Scope {
    Client,
    Session(Tag, SessionHandle),
}

/// Where the driver answers an order.
pub(crate) type Answer<T> = oneshot::Sender<Result<T, CallError>>;

/// Where the driver reports that a session is lost; at its own end it drops the sender, which says
/// the same.
pub(crate) type LostSender = watch::Sender<Option<LostReason>>;
/// The other side.
pub(crate) type LostReceiver = watch::Receiver<Option<LostReason>>;

/// Set when the close of a client gives its signal. All sessions read this one value, so they stop in the same instant.
pub(crate) type ClientSignal = Arc<AssertUnwindSafe<SetOnce<()>>>;

/// The steps of a close or a shutdown.
pub(crate) struct ClosePlan {
    pub(crate) scope: Scope,
    /// What the work sees at the signal.
    pub(crate) reason: LostReason,
    /// The end of the grace.
    pub(crate) signal_at: Time,
    /// When the renewals stop if a block is still open.
    pub(crate) gives_up_at: Time,
}

/// The cluster's confirmation for each session that is being closed.
pub(crate) type Confirmations = Vec<oneshot::Receiver<Result<(), CallError>>>;

/// How the wait for the blocks has ended. The error has the keys of the blocks that are still open.
pub(crate) type Drained = Result<Confirmations, Vec<String>>;

/// An order from a handle to the driver. They are carried out in order.
pub(crate) enum Command {
    /// Opens a session.
    Open {
        tag: Tag,
        spec: SessionSpec,
        lease: Arc<Lease>,
        lost: LostSender,
        reply: Answer<Opened>,
    },
    /// Closes a session whose last handle is gone, or gives up opening it.
    Close(Tag),
    /// Closes sessions when their blocks have ended.
    Drain(ClosePlan, oneshot::Sender<Drained>),
    /// Asks for a key.
    Acquire {
        session: SessionHandle,
        spec: ClaimSpec,
        /// The caller's time to wait has already run out.
        is_late: bool,
        reporter: Reporter,
    },
    /// Releases a granted claim, which ends when that is done.
    Release(Arc<Report>),
    /// The sender is dropped when the keys that lapsed sessions have left behind are freed.
    AwaitLeftovers(oneshot::Sender<()>),
    /// Loses and releases a granted claim at this time.
    LimitHold(Arc<Report>, Time),
    /// Downgrades a granted claim and says under which fence it holds from then on.
    Downgrade {
        claim: Arc<Report>,
        reply: oneshot::Sender<Result<Shown, Refusal>>,
    },
    /// Nobody wants the claim any more: cancels it, or releases it if it was granted.
    Abandon(Arc<Report>),
    /// Records the result of a run. This continues even if the claim is abandoned, or its session is closed.
    FinishRun {
        claim: Arc<Report>,
        result: RunResult,
        reply: Answer<()>,
    },
    Begin(Tag, Work),
    /// Nobody waits for the work any more.
    Withdraw(Tag),
    /// Replaces the link, because there are other credentials.
    Reconnect,
}

/// A read or a write, with the way back for its answer.
pub(crate) enum Work {
    Call {
        shard: Option<ShardId>,
        request: Box<CallRequest>,
        reply: Answer<Reply>,
    },
    /// Learns the layout of the cluster, for the sake of this request.
    Greet {
        shard: Option<ShardId>,
        request: Box<CallRequest>,
        reply: Answer<Layout>,
    },
    /// Turns a granted claim into a reservation.
    Reserve {
        claim: Arc<Report>,
        new: Box<palisade_types::reservation::NewReservation>,
        reply: Answer<Reply>,
    },
    /// Asks for the share of a member of a pool.
    Share {
        member: Arc<Report>,
        reply: Answer<Reply>,
    },
    /// Puts or deletes an ephemeral key.
    Write {
        session: SessionHandle,
        spec: WriteSpec,
        reply: Answer<()>,
    },
    GuardedWrite {
        session: SessionHandle,
        write: Write,
        reply: Answer<Written>,
    },
    /// Writes what only the holder of a claim may.
    WriteAsHolder {
        claim: Arc<Report>,
        what: HolderWrite,
        reply: Answer<()>,
    },
}

/// The revision of a guarded write, or the guard that has stopped it.
pub(crate) type Written = Result<Revision, FailedGuard>;

/// What a claim is for.
#[derive(Clone)]
pub(crate) enum ClaimSpec {
    Acquire(AcquireSpec),
    Once(OnceSpec),
    /// Any free place of a pool, which gets this size if it is new.
    Place(AcquireSpec, PoolSize),
    /// A step of the reservation with this ID.
    Step(AcquireSpec, Name),
    /// The membership in such a pool, with the most places that the member takes.
    Member(AcquireSpec, PoolSize, PoolSize),
}

impl ClaimSpec {
    pub(crate) fn of_lock(&self) -> Option<&AcquireSpec> {
        match self {
            ClaimSpec::Acquire(spec) | ClaimSpec::Place(spec, _) | ClaimSpec::Step(spec, _) => Some(spec),
            ClaimSpec::Once(_) | ClaimSpec::Member(..) => None,
        }
    }

    pub(crate) fn wait(&self) -> Wait {
        match self {
            ClaimSpec::Acquire(spec)
            | ClaimSpec::Place(spec, _)
            | ClaimSpec::Step(spec, _)
            | ClaimSpec::Member(spec, ..) => spec.wait,
            ClaimSpec::Once(spec) => spec.wait,
        }
    }

    pub(crate) fn set_wait(&mut self, wait: Wait) {
        match self {
            ClaimSpec::Acquire(spec)
            | ClaimSpec::Place(spec, _)
            | ClaimSpec::Step(spec, _)
            | ClaimSpec::Member(spec, ..) => spec.wait = wait,
            ClaimSpec::Once(spec) => spec.wait = wait,
        }
    }
}

pub(crate) fn wait_of(time: Duration) -> Wait {
    match u32::try_from(time.as_millis()) {
        Ok(0) => Wait::No,
        Ok(ms) => Wait::Millis(ms),
        Err(_) => Wait::Forever,
    }
}

pub(crate) fn time_of(wait: Wait) -> Duration {
    match wait {
        Wait::No => Duration::ZERO,
        Wait::Millis(ms) => Duration::from_millis(ms.into()),
        Wait::Forever => Duration::MAX,
    }
}

#[derive(Clone, Copy)]
pub(crate) struct RunResult {
    pub(crate) status: u8,
    /// A failure does not count as an attempt.
    pub(crate) stopped: bool,
}

impl RunResult {
    pub(crate) const NOT_BEGUN: RunResult = RunResult { status: 1, stopped: true };
}

/// What a holder writes.
pub(crate) enum HolderWrite {
    Proclaim(Value),
    Note { value: Value, release: bool },
}

/// An open session, as the cluster granted it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Opened {
    pub(crate) handle: SessionHandle,
    pub(crate) session: SessionId,
    pub(crate) ttl: Duration,
    pub(crate) gone_within: Duration,
    pub(crate) short_ttl: bool,
    /// The driver does not know it if the connection is older than the cluster.
    pub(crate) cluster: Option<palisade_types::ClusterIdentity>,
}

/// The lease of a session, shared by its handles, its guards and the driver. Read against the clock,
/// so that a process that was stopped sees the truth before the driver has run.
#[derive(Debug)]
pub(crate) struct Lease {
    /// A child made by fork(2) has a copy that nobody would void when the parent releases.
    process: u32,
    /// On the clock of leases; 0 once it is lost.
    deadline: AtomicU64,
    end: AtomicU64,
    /// Why it is no longer extended.
    lost: OnceLock<LostReason>,
    /// Set when this session gets the signal of a close.
    signal: OnceLock<LostReason>,
    client_signal: ClientSignal,
    /// Rung at each renewal.
    pub(crate) renewed: Notify,
    /// Rung when another session takes a registered key away.
    pub(crate) displaced: Notify,
}

impl Lease {
    pub(crate) fn new(client_signal: ClientSignal) -> Lease {
        let (deadline, end, lost, signal, renewed, displaced) = Default::default();
        Lease { process: std::process::id(), deadline, end, lost, signal, client_signal, renewed, displaced }
    }

    /// Why all work in the session must stop, once a close has given its signal. The lease itself continues.
    pub(crate) fn signal(&self) -> Option<LostReason> {
        self.signal.get().cloned().or_else(|| self.client_signal.initialized().then_some(LostReason::Closed))
    }

    /// Returns the reason of the first signal.
    pub(crate) fn give_signal(&self, reason: LostReason) -> LostReason {
        self.signal.get_or_init(|| reason).clone()
    }

    fn read(&self, time: &AtomicU64) -> Time {
        if std::process::id() == self.process { Time(time.load(Ordering::Acquire)) } else { Time::ZERO }
    }

    /// A renewal was acknowledged: stop trusting it at `deadline`; at `end` it may really be over.
    pub(crate) fn extend(&self, deadline: Time, end: Time) {
        // In this order, so that whoever reads the deadline and then the end sees no end too early.
        self.end.store(end.0, Ordering::Release);
        self.deadline.store(deadline.0, Ordering::Release);
        self.renewed.notify_waiters();
    }

    /// The deadline, and the end; none once it is lost.
    pub(crate) fn times(&self) -> Option<(Time, Time)> {
        let deadline = self.read(&self.deadline);
        // The first read has shown that this is the right process, which costs a system call.
        (deadline > Time::ZERO).then(|| (deadline, Time(self.end.load(Ordering::Acquire))))
    }

    /// The deadline was missed. The lease itself goes on to its end: nobody else is granted before.
    pub(crate) fn miss(&self, reason: LostReason) {
        let _ = self.lost.set(reason);
        self.deadline.store(0, Ordering::Release);
    }

    /// The session has ended: nothing is left.
    pub(crate) fn void(&self, reason: LostReason) {
        self.end.store(0, Ordering::Release);
        self.miss(reason);
    }

    /// Whether the deadline is after `now`. This saves the system call that detects a fork.
    pub(crate) fn covers(&self, now: Time) -> bool {
        now < Time(self.deadline.load(Ordering::Acquire))
    }

    pub(crate) fn is_given_up(&self) -> bool {
        self.lost.get().is_some()
    }

    pub(crate) fn is_left_by_close(&self) -> bool {
        self.lost.get().is_some_and(LostReason::is_close)
    }

    /// Why the lease does not cover `now`, if it does not.
    pub(crate) fn loss(&self, now: Time) -> Option<LostReason> {
        (!self.covers(now)).then(|| self.lost.get().cloned().unwrap_or(LostReason::DeadlinePassed))
    }

    /// How long the lease may still be trusted.
    pub(crate) fn remaining(&self) -> Duration {
        self.read(&self.deadline).since(clock::now())
    }

    /// How long nobody else can be granted what the session holds, however long we are silent.
    pub(crate) fn until_end(&self) -> Duration {
        self.read(&self.end).since(clock::now())
    }
}
