//! What somebody on call looks for: locks in a certain state, the results of jobs, and the keys of a session.

use alloc::vec::Vec;
use core::fmt;

use crate::Cause;
use crate::ids::{Epoch, SessionId, SessionToken};
use crate::name::{Key, Name};
use crate::once::{RunState, SlotRun};
use crate::reply::{LockRow, SessionRow};
use crate::service::OutOfService;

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

/// A lock that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLock {
    /// Of one in quarantine, `holder` is the grant that keeps it closed.
    pub lock: LockRow,
    /// For how long the first in its queue has waited.
    pub waited_ms: Option<u64>,
}

/// The state of a job. Read it to learn whether the job needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobResult {
    /// The run that began last.
    pub newest: SlotRun,
    /// The newest run that succeeded.
    pub success: Option<SlotRun>,
    /// How many hosts wait for it.
    pub waiting: u32,
    /// The last failure that no success of the same slot, or of a newer one, has followed. It is a running attempt if
    /// its slot has failed twice before.
    pub failure: Option<SlotRun>,
    /// Set while no new run starts.
    pub paused: Option<OutOfService>,
    /// Of a job that has never succeeded: the milliseconds since its first run began.
    pub first_run_ago_ms: Option<u64>,
}

impl JobResult {
    /// What follows from these values alone, which are all that a node of an older release tells.
    pub fn new(newest: SlotRun, success: Option<SlotRun>, waiting: u32) -> JobResult {
        let failure = matches!(newest.state, RunState::Failed(_) | RunState::Lost).then(|| newest.clone());
        JobResult { newest, success, waiting, failure, paused: None, first_run_ago_ms: None }
    }

    /// Whether the job counts as failed. A paused job does not.
    pub fn has_failed(&self) -> bool {
        self.failure.is_some() && self.paused.is_none()
    }
}

/// What is known of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionKeys {
    pub session: SessionId,
    /// While it lives, or has keys in quarantine.
    pub row: Option<SessionRow>,
    /// Its owner tag. Of one that is gone, only while the node keeps the event of its opening.
    pub owner: Option<Name>,
    /// Why it has ended, while that is remembered.
    pub cause: Option<Cause>,
    /// What it holds and awaits, by key.
    pub claims: Vec<SessionClaim>,
    /// Its ephemeral keys, in order.
    pub values: Vec<Key>,
}

/// A key that a session holds or awaits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionClaim {
    pub key: Key,
    /// That of the grant; `None` while it waits.
    pub epoch: Option<Epoch>,
    /// Since it was granted, or began to wait.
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
