//! What somebody on call looks for: locks in a certain state, the results of jobs, and the keys of a session.

use alloc::vec::Vec;
use core::fmt;

use crate::Cause;
use crate::api::reply::{LockRow, SessionRow};
use crate::base::ids::{Epoch, SessionId, SessionToken};
use crate::base::name::{Key, Name};
use crate::cluster::service::OutOfService;
use crate::locks::once::{RunState, SlotRun};

/// Which locks to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockState {
    /// All that have a record, by key.
    Any = 0,
    /// Those with waiters, the longest wait first. No election is among them.
    Awaited = 1,
    /// Those in quarantine, the oldest session first.
    Quarantined = 2,
    /// Elections that have a leader, by key.
    Led = 3,
}

impl LockState {
    /// All of them.
    pub const ALL: &[LockState] =
        &[LockState::Any, LockState::Awaited, LockState::Quarantined, LockState::Led];
}

/// A lock, and the wait of its oldest waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLock {
    /// Of one in quarantine, `holder` is the grant that keeps it closed.
    pub lock: LockRow,
    /// How long the first waiter in the queue has waited, in milliseconds.
    pub waited_ms: Option<u64>,
}

/// The state of a job. Use it to find out whether the job needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobResult {
    /// The most recently started run.
    pub newest: SlotRun,
    /// The newest run that succeeded.
    pub success: Option<SlotRun>,
    /// The number of hosts that are waiting to run the job.
    pub waiting: u32,
    /// The last failure, unless the same slot or a newer slot has succeeded since. If a slot has already failed twice,
    /// this can be an attempt that is still running.
    pub failure: Option<SlotRun>,
    /// Set while the job is paused, which prevents new runs.
    pub paused: Option<OutOfService>,
    /// For a job that has never succeeded, the milliseconds since its first run started.
    pub first_run_ago_ms: Option<u64>,
}

impl JobResult {
    /// Derives a result from these three values.
    pub fn new(newest: SlotRun, success: Option<SlotRun>, waiting: u32) -> JobResult {
        let failure = matches!(newest.state, RunState::Failed(_) | RunState::Lost).then(|| newest.clone());
        JobResult { newest, success, waiting, failure, paused: None, first_run_ago_ms: None }
    }

    /// Whether the job counts as failed. A paused job does not.
    pub fn has_failed(&self) -> bool {
        self.failure.is_some() && self.paused.is_none()
    }
}

/// A session and its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionKeys {
    pub session: SessionId,
    /// The session's details. Present while the session is alive or has keys in quarantine.
    pub row: Option<SessionRow>,
    /// The session's owner tag. For a session that has ended, the tag is known only while the node still has the event
    /// that opened the session.
    pub owner: Option<Name>,
    /// The reason why the session ended, for as long as the cluster remembers it.
    pub cause: Option<Cause>,
    /// The keys that the session holds or waits for, sorted by key. This list and the next end when they have about
    /// 1 MB together. The row still counts all keys.
    pub claims: Vec<SessionClaim>,
    /// The session's ephemeral keys, sorted.
    pub values: Vec<Key>,
}

/// A key that a session holds or waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionClaim {
    pub key: Key,
    /// The epoch of the grant, or `None` while the session is waiting.
    pub epoch: Option<Epoch>,
    /// The milliseconds since the key was granted, or since the wait started.
    pub for_ms: u64,
}

/// What one shard has of a session. The token is the same in all of its parts, and is how they are found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SessionPart {
    pub session: SessionId,
    pub token: SessionToken,
    /// Only its quarantine keeps it known: once it is reported dead, its token cannot be read again.
    pub is_last_trace: bool,
}

/// Without the token, which is a secret.
impl fmt::Debug for SessionPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionPart").field("session", &self.session).finish_non_exhaustive()
    }
}
