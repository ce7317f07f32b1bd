//! The Rust client for Palisade, a distributed lock service in which every grant carries a fencing token.
//!
//! The client runs on tokio. It finds the cluster's leader, retries requests safely, and renews sessions in the
//! background. The [`blocking`] module has the same API for programs without an async runtime.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use palisade_client::{Client, ClientConfig};
//!
//! let client = Client::connect(ClientConfig::new(["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]))?;
//! let session = client.session().owner("worker-3").open().await?;
//! session.fenced("reports/daily", "reports-bucket").locked(async |guard| {
//!     println!("send this with every write: {}", guard.fence());
//!     Ok::<_, std::io::Error>(())
//! }).await?;
//! session.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Where to start
//! - [`Client`] connects to a cluster. Create one client per cluster from a [`ClientConfig`], and clone it as needed.
//! - [`Session`] is a lease that the client renews. A session owns locks, leaderships and ephemeral keys, and they all
//!   end when the session ends.
//! - [`Guard`] is a held lock. Dropping the guard releases the lock.
//! - [`Fence`] is the fencing token of a grant. Send it with every write to the resource that the lock protects.
//!
//! | To do this | Use |
//! |---|---|
//! | Take a lock | [`Session::fenced`], [`Session::advisory`] |
//! | Take several locks without a deadlock | [`Session::lock_all`], [`Session::set`] |
//! | Take a free place in a pool | [`FencedRequest::of`] |
//! | Elect a leader | [`Session::campaign`], [`SessionBuilder::lead`], [`Client::observe`] |
//! | Run a scheduled job on only one host | [`Session::once`], [`Schedule`] |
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
//! The client's background task runs on the tokio runtime that called [`Client::connect`]. That runtime needs I/O and
//! time enabled, and sessions are renewed only while it runs. You can use sessions, guards and requests on any runtime.
//!
//! Await [`Session::close`] or [`Session::shut_down`] before the client's runtime shuts down. Otherwise nothing is
//! released until the sessions expire. After the runtime has shut down, guards report [`LostReason::Stopped`], calls
//! fail with [`CallError::Stopped`], and every value can still be dropped safely on any thread.
//!
//! A child process created by `fork(2)` cannot use its parent's client, and must create its own. See [`blocking`].
//!
//! # Shards
//! A cluster can divide its keys among several shards, each with its own log and leader. The client sends each request
//! to the right shard. A session has one *part* in each shard that it has used, and each part has its own session ID.
//! To address a single shard, use [`Client::shard`].

#![warn(missing_docs)]

// The modules are in layers, from the bottom up. No module imports from a later layer.

// Plain data, errors and settings.
mod addresses;
mod clock;
mod config;
mod credentials;
mod cutoffs;
mod diagnosis;
mod error;
mod host;
mod pin;
mod random;
mod rejections;
mod schedule;
mod termination;
mod throttle;

// The commands that handles send to the background task, and the state that the task reports back.
mod caller;
mod claim;
mod command;

// The background task and its connections.
mod driver;
mod link;
mod links;
mod watch_task;

// The handles: sessions, guards, watches, and the requests that create them.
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
mod values;
mod watch;

// `Client`, and everything that reads through it.
mod access;
mod audit;
mod backup;
mod candidate;
mod client;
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
    Happened, HolderInfo, Incarnation, LimitChanges, LimitKind, LimitRow, LimitsReport, LockRow, LogIndex,
    MemberRecord, MembersError, Mode, NameError, NodeId, Note, NoteEvent, NoteRow, OperatorAct, OperatorRow,
    OutOfBounds, OutOfService, Outcome, PoolRow, Refusal, Refused, ResourceRow, RunState, Selector,
    SessionId, SessionRow, ShardId, Signature, SignedFence, SlotRun, Standing, Suffrage, Term, Time,
    Transition, TransitionKind, Value, ValueRow, WaiterInfo, shard_of,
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
