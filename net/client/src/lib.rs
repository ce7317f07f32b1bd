//! The Palisade client for applications on tokio: sessions that renew themselves, locks as guards,
//! the fence that makes a protected write safe, and ephemeral keys that are there as long as a session.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use palisade_client::{Client, ClientConfig};
//!
//! let client = Client::connect(ClientConfig::new(["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]))?;
//! let session = client.session().owner("worker-3").open().await?;
//! let guard = session.fenced("reports/daily", "reports-bucket").acquire().await?;
//! println!("show this with every write: {}", guard.fence());
//! guard.release().await?;
//! session.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # What a lock cannot do
//! A holder that is paused past its lease wakes up believing that it still holds the lock. A guard
//! notices as soon as it can run ([`Guard::lost`], [`Guard::is_valid`]), but a write that was on its
//! way by then arrives all the same. Only the resource can refuse it: it stores the highest barrier
//! it has seen and applies the rule of [`Floor`] to the [`Fence`] of each write.

#![warn(missing_docs)]

//!
//! # Runtimes
//! A client's task runs on the tokio runtime it was started on, with I/O and time enabled, and renews as long
//! as that runtime is driven. Its sessions, guards and requests may be used on others. When that runtime shuts
//! down, nothing is closed or released: guards are lost ([`LostReason::Stopped`]), calls fail with
//! [`CallError::Stopped`], everything may be dropped anywhere without harm, and the sessions expire. So
//! await [`Session::close`] or [`Session::shut_down`] before the runtime ends. A child made by fork(2) has no part in
//! its parent's client: it connects by itself ([`blocking`]).
//!
//! # Errors
//! Call `is_final()` on an error to learn whether a retry can succeed. An outage ([`CallError::Unavailable`])
//! is never reported as the loss of a session ([`CallError::SessionLost`]).

mod access;
mod audit;
mod backup;
pub mod blocking;
mod candidate;
mod claim;
mod client;
mod clock;
mod command;
mod config;
mod credentials;
mod diagnosis;
mod driver;
mod election;
mod error;
mod history;
mod hold;
mod limits;
mod link;
mod links;
mod lock;
mod locked;
mod notes;
mod observe;
mod once;
mod operator;
mod pin;
mod pool;
mod protect;
mod readers;
mod reads;
mod reentrant;
mod rejections;
mod renewals;
mod scatter;
mod schedule;
mod search;
mod session;
mod set;
mod shards;
mod shutdown;
mod switch;
pub mod testing;
#[doc(hidden)]
pub mod upstream;
mod values;
mod waits;
mod watch;
mod write;

pub use audit::{Audit, AuditCursor, AuditCursorError, AuditError};
pub use backup::{Backup, BackupPiece};
pub use candidate::{Canceller, Candidate, LeadError};
pub use client::Client;
pub use config::ClientConfig;
pub use credentials::{CredentialFiles, Credentials};
pub use diagnosis::KnownCluster;
pub use election::{CampaignRequest, Leader, Leadership};
pub use error::{
    AcquireError, CallError, ConnectError, LostReason, NotDowngraded, ReportError, ShutDownError, TooLate,
    UnavailableCause,
};
pub use history::History;
pub use links::LinkCounts;
pub use lock::{AdvisoryRequest, FencedRequest, Guard, Queued};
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
pub use palisade_types::findings::{JobResult, SessionClaim, SessionKeys};
pub use palisade_types::health::{Health, Reason, Trouble};
pub use palisade_types::history::{GapCause, HistoryGap, TakenBy, Tenure, TenureEnd};
pub use palisade_types::overview::{HealthStatus, Load, MemberState, Overview, Verdict};
pub use palisade_types::reply::{
    ClusterReport, Consistency, Difference, HostStatus, LinkStatus, MemberRow, NodeStatus, ReadMark,
    TlsStatus,
};
pub use palisade_types::write::InvalidWrite;
pub use palisade_types::{
    Actor, AuditRow, BackupPlan, Caller, Cause, Class, ClusterId, ClusterIdentity, ClusterLimit,
    ClusterVersion, Cursor, CursorError, Description, Epoch, Event, Fence, FenceError, Floor, Happened,
    HolderInfo, Incarnation, LimitChanges, LimitKind, LimitRow, LimitsReport, LockRow, LogIndex,
    MemberRecord, MembersError, Mode, NameError, NodeId, Note, NoteEvent, NoteRow, OperatorAct, OperatorRow,
    OutOfBounds, OutOfService, Outcome, PoolRow, Refusal, Refused, ResourceRow, RunState, Selector,
    SessionId, SessionRow, ShardId, Signature, SignedFence, SlotRun, Standing, Suffrage, Term, Time,
    Transition, TransitionKind, Value, ValueRow, WaiterInfo, shard_of,
};
pub use readers::{LeaseReader, Reader, StaleReader};
pub use reads::{Answer, Page};
pub use reentrant::Holder;
pub use rejections::{AuthenticationCause, AuthenticationError};
pub use renewals::{LeaseTimes, Renewals};
pub use schedule::{Period, Schedule, ScheduleError};
pub use search::SearchStep;
pub use session::{Session, SessionBuilder};
pub use set::{SetError, SetGuard, SetRequest};
pub use shutdown::Termination;
pub use watch::{Listing, NoteItem, Watch, WatchError, WatchItem, WatchRequest, Watched};
pub use write::{WriteError, WriteRequest};

/// The environment variable with the fences of the `palisade` commands that run this process, one on each line. A client
/// reports them with its long waits, so that deadlocks through nested commands are found.
pub const HOLDING_VARIABLE: &str = "PALISADE_HOLDING";
