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
//! | Make a resource reject earlier holders | [`FencedRequest::fence_at`] |
//! | Run blocking work under a lock | [`FencedRequest::locked_blocking`] |
//! | Take several locks without a deadlock | [`Client::lock_all`], [`Session::set`] |
//! | Take a free place in a pool | [`FencedRequest::of`] |
//! | Share partitions among a fleet | [`Client::share`] |
//! | Elect a leader | [`Session::campaign`], [`SessionBuilder::lead`], [`Client::observe`] |
//! | Run a scheduled job on only one host | [`Client::once`], [`Schedule`] |
//! | Announce a service | [`Client::register`] |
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
//! flight still arrives. Only the resource can reject that write. A new holder [takes over](FenceAt) at the resource,
//! which raises the resource's [`Floor`]. The resource checks the [`Fence`] of each write against that floor. The
//! `palisade-fence` crate implements this check.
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
//! Release your guards, and await [`Client::close`] before the process exits. Otherwise locks can stay held until their
//! sessions expire.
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
mod errors;
mod settings;
mod state;
mod system;
mod telemetry;

// The background task and its connections.
mod driver;
mod transport;

// The handles from which all calls start.
mod cluster;
mod sessions;
mod takeover;
mod watch;

// The calls, by subject.
mod admin;
mod default_session;
mod elections;
mod fleets;
mod jobs;
mod keys;
mod locks;
mod queries;
#[doc(hidden)]
#[allow(clippy::missing_errors_doc, reason = "each view fails as its source does")]
pub mod views;

// The other fronts: for threads, for tests and for the proxy.
pub mod blocking;
pub mod testing;
#[doc(hidden)]
#[allow(missing_debug_implementations, reason = "only the proxy uses it")]
pub mod upstream;

pub use admin::audit::{Audit, AuditCursor, AuditCursorError, AuditError};
pub use admin::backup::{Backup, BackupPiece};
pub use admin::backup_shards::ShardBackups;
pub use admin::operator::{HandedOver, Operator, OwnerReport};
pub use cluster::client::Client;
pub use elections::candidate::{Canceller, Candidate, LeadError};
pub use elections::election::{CampaignRequest, Leader, Leadership};
pub use elections::observe::{NotAnElection, ObserveError, ObserveRequest, Observed, Observer};
pub use errors::error::{
    AcquireError, CallError, ConnectError, LostReason, ReportError, ShutDownError, TooLate, UnavailableCause,
};
pub use errors::rejections::{AuthenticationCause, AuthenticationError};
pub use errors::takeover_error::{TakeOverCause, TakeOverError};
pub use fleets::member::Member;
pub use fleets::registration::Registration;
pub use jobs::once::{JobRequest, Once, OnceError, Run, Turn};
pub use jobs::reports::{JobReport, SlotReport, SlotState};
pub use jobs::schedule::{Period, Schedule, ScheduleError, slot_time};
pub use jobs::slot::{check_slot, resolve_slot};
#[doc(hidden)]
pub use jobs::start::Start;
pub use keys::write::{WriteError, WriteRequest};
pub use locks::guard::{Guard, NotDowngraded};
pub use locks::lock::{AdvisoryRequest, FencedRequest, Queued};
pub use locks::locked::LockedError;
pub use locks::reentry::Holder;
pub use locks::set::{SetError, SetGuard, SetRequest};
pub use palisade_client_core::Conflict;
pub use palisade_client_core::waits::{
    Deadlock, DeadlockLink, Grant, Wait, WaitGraph, Why, WhyHolder, WhyStep,
};
pub use palisade_types::access::{
    AccessReport, Bounds, Document, DocumentError, Limit, Need, Overruled, Prefixes, Rights, Rule,
    StoredToken, StoredTokens, Verb,
};
pub use palisade_types::actions::{Action, ActionRow, Setting};
pub use palisade_types::findings::{FoundLock, JobResult, SessionClaim, SessionKeys};
pub use palisade_types::health::{Health, Reason, Trouble};
pub use palisade_types::history::{
    GapCause, HistoryGap, HistoryStatus, HistoryStop, KeyChange, Outage, Quarantine, TakenBy, Tenure,
    TenureDetails, TenureEnd, TenureRun,
};
pub use palisade_types::overview::{HealthStatus, Load, MemberState, Overview};
pub use palisade_types::problem::{Problem, Severity, Subject};
pub use palisade_types::reply::{
    ClusterReport, Consistency, Difference, HostStatus, LinkStatus, MemberRow, NodeStatus, ReadMark,
    TlsStatus,
};
pub use palisade_types::restart::RestartAdvice;
pub use palisade_types::schedules::JobSchedule;
pub use palisade_types::usage::{Account, AccountKind, Amounts, NearLimit, Quota, Usage, UsageRow};
pub use palisade_types::write::InvalidWrite;
pub use palisade_types::{
    Actor, AuditRow, BackupPlan, BadRequestKind, Caller, Cause, Class, ClusterId, ClusterIdentity,
    ClusterLimit, ClusterVersion, Cursor, CursorError, Description, Diagnostic, Epoch, Event, Explain, Fence,
    FenceError, Floor, Happened, HolderInfo, Incarnation, Key, LimitChanges, LimitKind, LimitRow,
    LimitsReport, LockRow, LogIndex, MemberRecord, MembersError, Mode, Name, NameError, NodeId, Note,
    NoteEvent, NoteRow, OperatorAct, OperatorRow, OutOfBounds, OutOfService, Outcome, PoolRow, Refusal,
    Refused, ResourceRow, Revision, RunState, Selector, SessionId, SessionRow, ShardId, Signature,
    SignedFence, SlotRun, Standing, Suffrage, Term, Time, Transition, TransitionKind, Value, ValueRow,
    WaiterInfo, shard_of,
};
pub use queries::history::History;
pub use queries::listing::KeyList;
pub use queries::readers::{LeaseReader, Reader, StaleReader};
pub use queries::search::SearchStep;
pub use sessions::renewals::{LeaseTimes, Renewals};
pub use sessions::session::{Session, SessionBuilder};
pub use settings::config::ClientConfig;
pub use settings::credentials::{CredentialFiles, Credentials};
pub use state::caller::HOLDING_VARIABLE;
pub use system::termination::Termination;
pub use takeover::fence_at::FenceAt;
pub use transport::diagnosis::KnownCluster;
pub use transport::link::LinkCounts;
pub use views::{Answer, Page};
pub use watch::{Listing, NoteItem, Watch, WatchError, WatchItem, WatchRequest, Watched};
