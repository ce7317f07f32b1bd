//! What can go wrong, told apart by what the caller can do about it.

use std::time::Duration;
use std::{fmt, io};

use palisade_client_core as core;
use palisade_types::time::Span;
use palisade_types::{
    Cause, HolderInfo, LimitKind, LogIndex, Mode, Name, NameError, Outcome, Refusal, SessionId, Standing,
};

use crate::rejections::AuthenticationError;

/// Why a session or a lock was lost. Stop the work that depended on it. If an operator ended it,
/// [`Client::taken_by`](crate::Client::taken_by) then says who and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LostReason {
    /// The cluster says that the session has ended. Others may hold its locks by now.
    #[error("the session has ended: {0}")]
    Ended(Cause),
    /// No renewal was acknowledged in time. The lease may run out any moment; this was noticed a
    /// margin before it, or on waking after it.
    #[error("no renewal was acknowledged before the deadline")]
    DeadlinePassed,
    /// This program closed the session.
    #[error("the session was closed here")]
    Closed,
    /// This program is shutting the session down: stop the work and drop the guard. Nobody else is
    /// granted the lock before that, or before the lease ends ([`crate::Guard::grace`]).
    #[error("the session is being shut down here")]
    ShuttingDown,
    /// The cluster was restored from a backup or replaced. Others may hold the locks by now, under fences
    /// above all old ones. Open a new session; the same client works with the new cluster.
    #[error(
        "the cluster was restored from a backup, or is another one: its sessions and locks are void; begin anew"
    )]
    ClusterReset,
    /// The cluster refuses the session for good.
    #[error(transparent)]
    Refused(Refusal),
    /// The cluster ended this lock but not its session.
    #[error("the cluster ended the lock: {0}")]
    Finished(Outcome),
    /// The client's task no longer runs, so nobody renews the session.
    #[error("the client has stopped")]
    Stopped,
    /// The lock's [`max_hold`](crate::FencedRequest::max_hold) is over, and the client releases it. The session lives on.
    #[error("the longest hold (max_hold) of the lock has passed")]
    MaxHold,
}

impl LostReason {
    /// Always true. To continue, you need a new session or a new grant, with a new fence.
    pub fn is_final(&self) -> bool {
        true
    }

    pub(crate) fn of_core(reason: core::LostReason) -> LostReason {
        match reason {
            core::LostReason::Ended(cause) => LostReason::Ended(cause),
            core::LostReason::DeadlinePassed => LostReason::DeadlinePassed,
            core::LostReason::Closed => LostReason::Closed,
            core::LostReason::ClusterReset => LostReason::ClusterReset,
            core::LostReason::Refused(refusal) => LostReason::Refused(refusal),
            core::LostReason::Finished(outcome) => LostReason::Finished(outcome),
            core::LostReason::NoSession => LostReason::Ended(Cause::Forgotten),
            core::LostReason::NoClaim => LostReason::Finished(Outcome::Unknown),
        }
    }
}

/// Why [`crate::Client::connect`] failed. An unreachable cluster shows only later, as a [`CallError`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The configuration is invalid. The text says what to fix.
    #[error("bad configuration: {0}")]
    Config(String),
    /// The kernel gives no timer on CLOCK_BOOTTIME, or no random number.
    #[error("the system gives no timer: {0}")]
    System(#[from] io::Error),
}

impl ConnectError {
    /// Whether a retry is pointless: true for a bad configuration, false for a system error. Ask this in a retry
    /// loop.
    pub fn is_final(&self) -> bool {
        match self {
            ConnectError::Config(_) => true,
            ConnectError::System(_) => false,
        }
    }
}

/// Why a call failed. Check [`CallError::is_final`] before you retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// No usable cluster within the time given: nobody answers, or there is no quorum. This says
    /// nothing about the session. Worth trying again.
    #[error("no usable cluster within {} ({last})", Span::from(*waited))]
    Unavailable {
        /// How long it was tried.
        waited: Duration,
        /// The last connection problem, for logs. Programs ask [`CallError::unavailable_cause`].
        last: String,
    },
    /// The session is gone. Final.
    #[error("the session is lost: {0}")]
    SessionLost(LostReason),
    /// The cluster refuses. [`Refusal::is_final`] says whether the same call can succeed later.
    #[error(transparent)]
    Refused(Refusal),
    /// A key, resource or tag breaks the rules for names. Final.
    #[error("{what}: {error}")]
    Name {
        /// The argument that is invalid.
        what: &'static str,
        /// The rule that it breaks.
        error: NameError,
    },
    /// A revision was given that the log has not reached: it is a mistake, or another cluster's. Final.
    #[error("revision {asked} is beyond the end of the log, which is at {end}")]
    Beyond {
        /// What was given.
        asked: LogIndex,
        /// The newest revision there is.
        end: LogIndex,
    },
    /// The client's task no longer runs: its runtime has shut down. Final.
    #[error("the client has stopped")]
    Stopped,
    /// The nodes refuse this client's credentials, or it refuses theirs. This ends no session, and a request that was
    /// sent before may have taken effect. Final.
    #[error("authentication failed: {0}")]
    Authentication(AuthenticationError),
}

/// What a client met last before a call failed as [`CallError::Unavailable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnavailableCause {
    /// A node has as many clients as it takes.
    Full,
    /// An endpoint answers in HTTP: it is the wrong port.
    Http,
    /// Anything else, such as a node that does not answer or knows no leader.
    Other,
}

// Programs match on the fields of `Unavailable`, so it cannot gain one for the cause. The client puts one of these behind
// the endpoint in `last`, and only `unavailable_cause` reads them.
pub(crate) const IS_FULL: &str = "is full";
pub(crate) const ANSWERS_IN_HTTP: &str = "answers in HTTP, as the administration port of a node does";

/// A name of a caller's.
pub(crate) fn name(what: &'static str, text: &str) -> Result<Name, CallError> {
    Name::new(text).map_err(|error| CallError::Name { what, error })
}

impl CallError {
    /// Whether the client lacks a right. Only another access document or another name helps. Credentials that were
    /// not accepted at all are [`CallError::Authentication`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, CallError::Refused(refusal) | CallError::SessionLost(LostReason::Refused(refusal)) if refusal.is_not_allowed())
    }

    /// Which limit the call has reached, if it was refused for one.
    pub fn limit_kind(&self) -> Option<LimitKind> {
        match self {
            CallError::Refused(refusal) | CallError::SessionLost(LostReason::Refused(refusal)) => {
                refusal.limit_kind()
            }
            _ => None,
        }
    }

    /// Why no cluster was usable, if that is the error.
    pub fn unavailable_cause(&self) -> Option<UnavailableCause> {
        let CallError::Unavailable { last, .. } = self else { return None };
        Some(match last.split_once(": ") {
            Some((_, met)) if met.starts_with(IS_FULL) => UnavailableCause::Full,
            Some((_, met)) if met.starts_with(ANSWERS_IN_HTTP) => UnavailableCause::Http,
            _ => UnavailableCause::Other,
        })
    }

    /// Whether the same call can never succeed. Ask this in a retry loop.
    pub fn is_final(&self) -> bool {
        match self {
            CallError::Unavailable { .. } => false,
            CallError::Refused(refusal) => refusal.is_final(),
            CallError::SessionLost(_)
            | CallError::Name { .. }
            | CallError::Beyond { .. }
            | CallError::Authentication(_)
            | CallError::Stopped => true,
        }
    }
}

/// Why [`crate::Session::shut_down`] did not close the session. Match on it to decide whether to wait longer or to
/// exit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShutDownError {
    /// Guards were still there when the time was over. The session is renewed no more; their locks are
    /// free when they are dropped, or when the session has expired. Worth trying again: another
    /// [`crate::Session::shut_down`] goes on waiting.
    #[error(
        "{left} guards are still in use: their locks are free when they are dropped, \
         or {gone_within:?} after the last renewal at the latest"
    )]
    GuardsRemain {
        /// The number of guards not yet dropped.
        left: usize,
        /// Once silent, the session is gone within this time.
        gone_within: Duration,
    },
    /// Every guard is gone, but the close was not confirmed; the session expires. Or the session was
    /// lost, meanwhile or before.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl ShutDownError {
    /// Whether calling `shut_down` again is pointless. Ask this in a retry loop.
    pub fn is_final(&self) -> bool {
        match self {
            ShutDownError::GuardsRemain { .. } => false,
            ShutDownError::Call(error) => error.is_final(),
        }
    }
}

/// [`crate::Guard::protect`] did not start the work, because too little of the lease was left. Retry after a
/// renewal, unless [`TooLate::is_final`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not begun: it may take {needs:?}, and {left:?} are left; {}", crate::protect::Why(lost))]
pub struct TooLate {
    /// The time that the work needs. If it is close to the TTL, split the work or raise the TTL.
    pub needs: Duration,
    /// The time that was left. Compare it with `needs` to see how much was missing.
    pub left: Duration,
    /// Why the lock is lost, if it is. Acquire the lock again in that case.
    pub lost: Option<LostReason>,
}

impl TooLate {
    /// Whether the lock is lost, which makes a retry pointless. Ask this before you wait for a renewal.
    pub fn is_final(&self) -> bool {
        self.lost.is_some()
    }
}

/// Why [`crate::Operator::report_owner_dead`] failed, with what you need to retry it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error}; the report, as of revision {as_of}, had ended {} sessions by then", ended.len())]
pub struct ReportError {
    /// Only sessions opened up to this revision were meant: give it again when repeating the report.
    pub as_of: LogIndex,
    /// The sessions that the report is known to have ended. It may have ended more, whose answers got
    /// lost; a repeat passes over them.
    pub ended: Vec<SessionId>,
    /// What went wrong. Its [`CallError::is_final`] says whether to repeat the report.
    #[source]
    pub error: CallError,
}

impl ReportError {
    /// Whether the same report can never succeed. One that can is repeated with the same `as_of`.
    pub fn is_final(&self) -> bool {
        self.error.is_final()
    }
}

/// Why an acquire ended without a grant. Match on it to tell a busy lock from a failure.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// use palisade_client::AcquireError;
///
/// match session.advisory("reindex").wait(std::time::Duration::from_secs(5)).acquire().await {
///     Ok(guard) => guard.release().await?,
///     Err(AcquireError::TimedOut) => println!("still busy after 5 s"),
///     Err(error) => return Err(error.into()),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AcquireError {
    /// Somebody holds the key and the acquire did not want to wait. Worth trying again.
    #[error("held{}", Holder(holder.as_deref()))]
    Held {
        /// Who holds it; unknown when the answer got lost on the way and was asked for again.
        holder: Option<Box<HolderInfo>>,
        /// How many wait for it.
        waiting: u32,
    },
    /// The time to wait ran out. Said only once the wait is withdrawn: no grant follows. Worth
    /// trying again.
    #[error("the time to wait ran out")]
    TimedOut,
    /// An operator revoked the grant before it reached this client. The grant used up an epoch, and nothing
    /// is held. Worth trying again.
    #[error("an operator took the lock away before its grant was heard of (`palisade acts` says why)")]
    Taken,
    /// The call itself failed.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl AcquireError {
    /// As [`CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, AcquireError::Call(error) if error.is_not_allowed())
    }

    /// Whether an operator has paused the job. Nothing ran, and no attempt was used. The error says who paused it, and why.
    pub fn is_paused(&self) -> bool {
        matches!(self, AcquireError::Call(CallError::Refused(refusal)) if refusal.is_paused())
    }

    /// As [`CallError::limit_kind`].
    pub fn limit_kind(&self) -> Option<LimitKind> {
        match self {
            AcquireError::Call(error) => error.limit_kind(),
            _ => None,
        }
    }

    /// Whether the same acquire, on the same session, can never succeed. Ask this in a retry loop.
    pub fn is_final(&self) -> bool {
        match self {
            AcquireError::Held { .. } | AcquireError::TimedOut | AcquireError::Taken => false,
            AcquireError::Call(e) => e.is_final(),
        }
    }
}

/// The error of [`crate::Guard::downgrade`]. Take the guard out of it to keep the lock.
#[derive(Debug, thiserror::Error)]
#[error("not downgraded: {error}")]
pub struct NotDowngraded {
    /// The guard, if it still holds its lock as before. Keep it to go on under the exclusive lock.
    pub guard: Option<Box<crate::Guard>>,
    /// Why the downgrade failed. Log it, or match on it to tell a refusal from an outage.
    #[source]
    pub error: CallError,
}

impl NotDowngraded {
    /// Whether a retry is pointless: the guard is gone, or the error is final. Ask this in a retry loop.
    pub fn is_final(&self) -> bool {
        self.guard.is_none() || self.error.is_final()
    }
}

struct Holder<'a>(Option<&'a HolderInfo>);

impl fmt::Display for Holder<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(holder) = self.0 else { return Ok(()) };
        f.write_str(" by ")?;
        match &holder.owner {
            // It stands in for the holder of a pool whose places are all drained.
            Some(owner) if holder.session == palisade_types::SessionId::default() => {
                return f.write_str(owner);
            }
            Some(owner) => write!(f, "{owner}, ")?,
            None => {}
        }
        write!(f, "session {}, epoch {}, for {}", holder.session, holder.epoch, Span(holder.held_ms))?;
        match (holder.mode, holder.standing) {
            (_, Standing::Quarantined) => f.write_str(", in quarantine until its death is reported"),
            (_, Standing::Ending) => f.write_str(", whose session has ended"),
            (Mode::Shared, Standing::Live) => f.write_str(", shared"),
            (Mode::Exclusive, Standing::Live) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
