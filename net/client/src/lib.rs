//! The Rust client for Palisade, a distributed lock service in which every grant carries a fencing token.
//!
//! The client runs on tokio. It finds the cluster's leader, retries requests safely, and renews sessions in the
//! background. The [`blocking`] module has the same API for programs without an async runtime.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use palisade_client::Client;
//!
//! let client = Client::from_env()?;
//! client.fenced("reports/daily", "reports-bucket").locked(async |guard| {
//!     println!("send this with every write: {}", guard.fence());
//!     Ok::<_, std::io::Error>(())
//! }).await?;
//! client.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Where to start
//! - [`Client`] connects to a cluster. Create one client per cluster from a [`ClientConfig`], and clone it as needed.
//! - [`Session`] is a lease that the client renews. A session owns locks, leaderships and ephemeral keys, and they all
//!   end when the session ends. The client has a [default session](Client::default_session), which it replaces after
//!   an outage.
//! - [`Guard`] is a held lock. Dropping the guard releases the lock.
//! - [`Fence`] is the fencing token of a grant. Send it with every write to the resource that the lock protects.
//!
//! | To do this | Use |
//! |---|---|
//! | Take a lock | [`Client::fenced`], [`Client::advisory`] |
//! | Run blocking work under a lock | [`FencedRequest::locked_blocking`] |
//! | Take several locks without a deadlock | [`Client::lock_all`], [`Session::set`] |
//! | Take a free place in a pool | [`FencedRequest::of`] |
//! | Elect a leader | [`Session::campaign`], [`SessionBuilder::lead`], [`Client::observe`] |
//! | Run a scheduled job on only one host | [`Client::once`], [`Schedule`] |
//! | Store small values | [`Session::put`], [`Session::write`], [`Client::get`] |
//! | Watch for changes | [`Client::watch`] |
//! | Find out why a lock is busy | [`Client::describe`], [`Client::why`] |
//! | Administer the cluster | [`Client::operator`] |
//! | Use TLS or a token | [`Credentials`] |
//! | Test your program against a real node | [`testing::TestCluster`] |
//!
//! # Why you need the fence
//! A process can be paused for longer than its lease, and then continue as if it still held the lock. The guard reports
//! the loss as soon as the process runs again ([`Guard::lost`], [`Guard::is_valid`]), but a write that was already in
//! flight still arrives. Only the resource can reject that write. The resource stores the highest barrier that it has
//! seen, and checks the [`Fence`] of each write against it, as [`Floor`] describes. The `palisade-fence` crate
//! implements this check.
//!
//! # Errors
//! Most errors have an `is_final()` method. Call it before you retry: if it returns `true`, the same call can never
//! succeed. An outage ([`CallError::Unavailable`]) is never reported as a lost session ([`CallError::SessionLost`]).
//!
//! # Runtimes
//! The client has a background thread, which all clients that were created on the same thread share. Renewals, timeouts
//! and releases continue while your runtime is blocked, its time is paused, or it has shut down. One client can serve
//! any number of runtimes.
//!
//! For speed, a busy client does its I/O on the runtime that called [`Client::connect`]. The background thread takes
//! over when that runtime has read no reply for 20 ms.
//!
//! Await [`Client::close`] before the process exits. Otherwise locks can stay held until their sessions expire.
//!
//! A child process created by `fork(2)` cannot use its parent's client, and must create its own. See [`blocking`].
//!
//! # Shards
//! A cluster can divide its keys among several shards, each with its own log and leader. The client sends each request
//! to the right shard. A session has one *part* in each shard that it has used, and each part has its own session ID.
//! To address a single shard, use [`Client::shard`].

#![warn(missing_docs, missing_debug_implementations)]

// The modules are in layers, from the bottom up. No module imports from a later layer.

// Plain data, errors and settings.
mod addresses;
mod clock;
mod config;
mod credentials;
mod cutoffs;
mod diagnosis;
mod environment;
mod error;
mod host;
mod loan;
mod pin;
mod random;
mod rejections;
mod runtime;
mod schedule;
mod termination;
mod throttle;
mod work_error;

// The commands that handles send to the background task, and the state that the task reports back.
mod caller;
mod claim;
mod command;
mod hold;
mod open_blocks;

// The background task and its connections.
mod driver;
mod link;
mod links;
mod watch_task;

// The handles: sessions, guards, watches, and the requests that create them.
mod block;
mod closing;
mod election;
mod guard;
mod lock;
mod notes;
mod once;
mod pool;
mod reentry;
mod renewals;
mod session;
mod set;
mod shared;
mod shutdown;
mod source;
mod values;
mod watch;

// `Client`, and everything that reads through it.
mod access;
mod audit;
mod backup;
mod candidate;
mod client;
mod default_session;
mod history;
mod limits;
mod listing;
mod locked;
mod observe;
mod operator;
mod readers;
mod reads;
mod scatter;
mod search;
mod shards;
mod switch;
mod waits;
mod write;

// The other fronts: for threads, for tests and for the proxy.
pub mod blocking;
pub mod testing;
#[doc(hidden)]
#[allow(missing_debug_implementations, reason = "only the proxy uses it")]
pub mod upstream;

pub use audit::{Audit, AuditCursor, AuditCursorError, AuditError};
pub use backup::{Backup, BackupPiece};
pub use caller::HOLDING_VARIABLE;
pub use candidate::{Canceller, Candidate, LeadError};
pub use client::Client;
pub use config::ClientConfig;
pub use credentials::{CredentialFiles, Credentials};
pub use diagnosis::KnownCluster;
pub use election::{CampaignRequest, Leader, Leadership};
pub use error::{
    AcquireError, CallError, ConnectError, LostReason, ReportError, ShutDownError, TooLate, UnavailableCause,
};
pub use guard::{Guard, NotDowngraded};
pub use history::History;
pub use link::LinkCounts;
pub use listing::KeyList;
pub use lock::{AdvisoryRequest, FencedRequest, Queued};
pub use locked::LockedError;
pub use observe::{NotAnElection, ObserveError, ObserveRequest, Observed, Observer};
pub use once::{JobRequest, Once, OnceError, Run, Turn};
pub use operator::{HandedOver, Operator, OwnerReport};
pub use palisade_client_core::Conflict;
pub use palisade_client_core::waits::{
    Deadlock, DeadlockLink, Grant, Wait, WaitGraph, Why, WhyHolder, WhyStep,
};
pub use palisade_types::access::{
    AccessReport, Bounds, Document, DocumentError, Limit, Need, Prefixes, Rights, Rule, Verb,
};
pub use palisade_types::actions::{Action, ActionRow};
pub use palisade_types::findings::{FoundLock, JobResult, SessionClaim, SessionKeys};
pub use palisade_types::health::{Health, Reason, Trouble};
pub use palisade_types::history::{
    GapCause, HistoryGap, HistoryStatus, HistoryStop, Outage, Quarantine, TakenBy, Tenure, TenureDetails,
    TenureEnd, TenureRun,
};
pub use palisade_types::overview::{HealthStatus, Load, MemberState, Overview, Verdict};
pub use palisade_types::reply::{
    ClusterReport, Consistency, Difference, HostStatus, LinkStatus, MemberRow, NodeStatus, ReadMark,
    TlsStatus,
};
pub use palisade_types::write::InvalidWrite;
pub use palisade_types::{
    Actor, AuditRow, BackupPlan, BadRequestKind, Caller, Cause, Class, ClusterId, ClusterIdentity,
    ClusterLimit, ClusterVersion, Cursor, CursorError, Description, Epoch, Event, Fence, FenceError, Floor,
    Happened, HolderInfo, Incarnation, Key, LimitChanges, LimitKind, LimitRow, LimitsReport, LockRow,
    LogIndex, MemberRecord, MembersError, Mode, Name, NameError, NodeId, Note, NoteEvent, NoteRow,
    OperatorAct, OperatorRow, OutOfBounds, OutOfService, Outcome, PoolRow, Refusal, Refused, ResourceRow,
    RunState, Selector, SessionId, SessionRow, ShardId, Signature, SignedFence, SlotRun, Standing, Suffrage,
    Term, Time, Transition, TransitionKind, Value, ValueRow, WaiterInfo, shard_of,
};
pub use readers::{LeaseReader, Reader, StaleReader};
pub use reads::{Answer, Page};
pub use reentry::Holder;
pub use rejections::{AuthenticationCause, AuthenticationError};
pub use renewals::{LeaseTimes, Renewals};
pub use schedule::{Period, Schedule, ScheduleError};
pub use search::SearchStep;
pub use session::{Session, SessionBuilder};
pub use set::{SetError, SetGuard, SetRequest};
pub use termination::Termination;
pub use watch::{Listing, NoteItem, Watch, WatchError, WatchItem, WatchRequest, Watched};
pub use write::{WriteError, WriteRequest};
