//! The client's errors, grouped by what the caller can do about them.

use std::time::Duration;
use std::{fmt, io};

use palisade_client_core as core;
use palisade_types::error_text::unavailable::{ANSWERS_IN_HTTP, IS_FULL, has_label};
use palisade_types::limits::VALUE_BYTES_MAX;
use palisade_types::time::Span;
use palisade_types::{
    Cause, Diagnostic, Explain, HolderInfo, LimitKind, Mode, Name, NameError, Outcome, Refusal, Revision,
    SessionId, Standing, Value, explain,
};

use crate::errors::rejections::AuthenticationError;
use crate::errors::takeover_error::TakeOverError;

/// The reason why a session or a lock was lost. Stop the work that depended on it.
///
/// If an operator ended the session or the lock, [`Client::taken_by`](crate::Client::taken_by) returns who did it and
/// why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LostReason {
    /// The cluster reported that the session has ended. Other clients may already hold its locks.
    Ended(Cause),
    /// No renewal was acknowledged in time. The client reports this shortly before the lease can expire. If the process
    /// was paused, the lease may have expired already.
    DeadlinePassed,
    /// This program has closed the session or the client, or is closing it. Stop the work.
    Closed,
    /// This program is shutting the session down. Stop the work and drop the guard. No other client gets the lock until
    /// the guard is dropped or the lease ends ([`crate::Guard::grace`]).
    ShuttingDown,
    /// The cluster was restored from a backup or replaced. Other clients may already hold the locks, with fences higher
    /// than all earlier ones. Open a new session; the same client works with the new cluster.
    ClusterReset,
    /// The cluster has permanently rejected the session.
    Refused(Refusal),
    /// The cluster ended this lock but not its session.
    Finished(Outcome),
    /// The client's background task has stopped, so the session is no longer renewed.
    Stopped,
    /// The lock was held for its [`max_hold`](crate::FencedRequest::max_hold) time, so the client releases it. The
    /// session is not affected.
    MaxHold,
    /// This program released the lock, or dropped its guard.
    Released,
}

explain!(LostReason {
    Self::Ended(cause) => format!("the session has ended: {cause}"),
    Self::DeadlinePassed => "no renewal was acknowledged before the deadline",
    Self::Closed => "the session was closed by this program",
    Self::ShuttingDown => "the session is being shut down by this program",
    Self::ClusterReset =>
        "the cluster was restored from a backup or replaced, so its earlier sessions and locks are gone"
        .hint("open a new session"),
    Self::Refused(refusal) => refusal,
    Self::Finished(outcome) => format!("the cluster ended the lock: {outcome}"),
    Self::Stopped => "the client has stopped",
    Self::MaxHold => "the lock reached its maximum hold time (max_hold)",
    Self::Released => "the lock was released by this program",
});

impl LostReason {
    /// Whether the application has asked for this loss.
    pub(crate) fn is_close(&self) -> bool {
        matches!(self, LostReason::Closed | LostReason::ShuttingDown)
    }

    /// Always returns `true`. To continue, you need a new session or a new grant, with a new fence.
    pub fn is_final(&self) -> bool {
        true
    }

    /// Whether only one lock has ended.
    pub(crate) fn spares_session(&self) -> bool {
        matches!(self, LostReason::Finished(_) | LostReason::MaxHold | LostReason::Released)
    }

    /// Whether the lease ran out, which cannot happen before the deadline that the client knows.
    pub(crate) fn is_expiry(&self) -> bool {
        matches!(self, LostReason::DeadlinePassed | LostReason::Ended(Cause::Expired { .. }))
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

/// The error returned by [`crate::Client::connect`]. An unreachable cluster is reported by later calls, as a
/// [`CallError`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The configuration is invalid. The text says what to fix.
    Config(Diagnostic),
    /// The operating system could not provide a resource, such as a `CLOCK_BOOTTIME` timer or random numbers.
    System(#[from] io::Error),
}

explain!(ConnectError {
    Self::Config(why) => why.context("invalid configuration"),
    Self::System(error) => format!("cannot start the client: {error}"),
});

impl ConnectError {
    /// Returns `true` if a retry cannot succeed. An invalid configuration is final, and a system error is not.
    pub fn is_final(&self) -> bool {
        match self {
            ConnectError::Config(_) => true,
            ConnectError::System(_) => false,
        }
    }
}

/// An error from a call to the cluster. Check [`CallError::is_final`] before you retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The cluster was not usable within the timeout, because no node answered or there was no quorum. This does not
    /// mean that the session is lost. A retry may succeed.
    Unavailable {
        /// How long the client waited.
        waited: Duration,
        /// The last connection problem, as text for logs. To act on the cause, use [`CallError::unavailable_cause`].
        last: Diagnostic,
    },
    /// The session or the lock was lost. This error is final.
    SessionLost(LostReason),
    /// The cluster rejected the request. [`Refusal::is_final`] says whether the same call can succeed later.
    Refused(Refusal),
    /// A key, resource or tag is not a valid name. This error is final.
    Name {
        /// The name of the invalid argument.
        what: &'static str,
        /// The naming rule that the argument violates.
        error: NameError,
    },
    /// The given revision is beyond the end of the log. The revision is wrong, or comes from another cluster. This
    /// error is final.
    Beyond {
        /// The revision that was given.
        asked: Revision,
        /// The latest revision in the log.
        end: Revision,
    },
    /// A death report named no incarnation, but the owner has several, and some may be alive. No session was ended.
    /// This error is final.
    Namesakes {
        /// The owner tag.
        owner: String,
        /// The owner's sessions, with their incarnations.
        sessions: Vec<palisade_types::SessionRow>,
    },
    /// The client's background task is not running, for example in a forked child. This error is final.
    Stopped,
    /// The nodes rejected this client's credentials, or this client rejected the nodes' certificates. This error is
    /// final. It does not end any session, and a request that was sent earlier may have taken effect.
    Authentication(AuthenticationError),
    /// The endpoints belong to two clusters, and no cluster ID says which one is meant. The request was not sent. This
    /// error is final, but the next call checks the endpoints again.
    Config(Diagnostic),
    /// Closing gave up on work or guards that did not end in time. Nothing was released, and nothing is renewed any
    /// more. The client completes the close when the work ends.
    StillRunning {
        /// The keys of that work.
        keys: Vec<String>,
    },
    /// The lock was granted, but the takeover at a [resource](crate::FenceAt) failed.
    #[error(transparent)]
    TakeOver(TakeOverError),
}

explain!(CallError {
    Self::Unavailable { waited, last } =>
        last.context(format!("{} within {}", what_failed(last.message()), Span::from(*waited))),
    Self::SessionLost(reason) if reason.spares_session() => reason.context("the lock is lost"),
    Self::SessionLost(reason) => reason.context("the session is lost"),
    Self::Refused(refusal) => refusal,
    Self::Name { what, error } => format!("invalid {what}: {error}"),
    Self::Namesakes { owner, sessions } => format!(
        "no session was reported dead: owner {owner} has {} incarnations, and some may still be alive",
        sessions.iter().map(|row| &row.incarnation).collect::<std::collections::BTreeSet<_>>().len()
    ),
    Self::Beyond { asked, end } => format!("revision {asked} is beyond the end of the log, which is at {end}"),
    Self::Stopped => "the client has stopped",
    Self::Authentication(error) => error.context("authentication failed"),
    Self::Config(why) => why.context("invalid configuration"),
    Self::StillRunning { keys } => format!("cannot close, because work is still running under {}", keys.join(", ")),
    Self::TakeOver(error) => error,
});

/// The kind of the last connection problem before a call failed with [`CallError::Unavailable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnavailableCause {
    /// A node has reached its limit on the number of clients.
    Full,
    /// An endpoint answered in HTTP, which means that the port is wrong.
    Http,
    /// The client has exceeded a `requests_per_second` quota of the access policy. The cluster is not at fault.
    OverRate,
    /// Any other problem, such as a node that does not answer or has no leader.
    Other,
}

/// Begins the text of [`UnavailableCause::OverRate`].
pub(crate) const OVER_RATE: &str = "rate quota exceeded";

fn what_failed(last: &str) -> &'static str {
    if last.starts_with(OVER_RATE) { "the call did not succeed" } else { "no usable cluster" }
}

/// A name of a caller's.
pub(crate) fn name(what: &'static str, text: &str) -> Result<Name, CallError> {
    Name::new(text).map_err(|error| CallError::Name { what, error })
}

/// Checks a value that a caller gives.
pub(crate) fn value(bytes: &[u8]) -> Result<Value, CallError> {
    match bytes.len() {
        ..=VALUE_BYTES_MAX => Ok(bytes.into()),
        n => Err(bad(format!("a value can be at most {VALUE_BYTES_MAX} bytes, but this value is {n} bytes"))),
    }
}

pub(crate) fn bad(reason: impl Explain) -> CallError {
    CallError::Refused(Refusal::BadRequest { reason: reason.explain() })
}

impl CallError {
    /// Returns `true` if the client lacks a permission. To fix this, change the access policy or use another identity.
    /// Credentials that are rejected outright cause [`CallError::Authentication`] instead.
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, CallError::Refused(refusal) | CallError::SessionLost(LostReason::Refused(refusal)) if refusal.is_not_allowed())
    }

    /// Returns the limit that the call reached, if the call was rejected because of a limit.
    pub fn limit_kind(&self) -> Option<LimitKind> {
        match self {
            CallError::Refused(refusal) | CallError::SessionLost(LostReason::Refused(refusal)) => {
                refusal.limit_kind()
            }
            _ => None,
        }
    }

    /// Returns the kind of the last connection problem, if this error is [`CallError::Unavailable`].
    pub fn unavailable_cause(&self) -> Option<UnavailableCause> {
        let CallError::Unavailable { last, .. } = self else { return None };
        let last = last.message();
        Some(match last {
            _ if last.starts_with(OVER_RATE) => UnavailableCause::OverRate,
            _ if has_label(last, IS_FULL) => UnavailableCause::Full,
            _ if has_label(last, ANSWERS_IN_HTTP) => UnavailableCause::Http,
            _ => UnavailableCause::Other,
        })
    }

    /// Returns `true` if the same call can never succeed. Check this in a retry loop.
    pub fn is_final(&self) -> bool {
        match self {
            CallError::Unavailable { .. } | CallError::StillRunning { .. } => false,
            CallError::Refused(refusal) => refusal.is_final(),
            CallError::TakeOver(error) => error.is_final(),
            CallError::SessionLost(_)
            | CallError::Name { .. }
            | CallError::Beyond { .. }
            | CallError::Namesakes { .. }
            | CallError::Authentication(_)
            | CallError::Config(_)
            | CallError::Stopped => true,
        }
    }
}

/// The error returned by [`crate::Session::shut_down`]. Match on it to decide whether to wait longer or exit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShutDownError {
    /// Some guards were not dropped in time. The session is no longer renewed. Each remaining lock is released when its
    /// guard is dropped or the session expires. Call [`crate::Session::shut_down`] again to keep waiting.
    GuardsRemain {
        /// The number of guards not yet dropped.
        left: usize,
        /// The maximum time from the last renewal until the session expires.
        gone_within: Duration,
    },
    /// The session was lost before or during the shutdown, or the cluster did not confirm the close. A session whose
    /// close was not confirmed expires.
    #[error(transparent)]
    Call(#[from] CallError),
}

explain!(ShutDownError {
    Self::GuardsRemain { left, gone_within } => format!("cannot close the session: {left} guards are still in use")
        .hint(format!(
            "drop the guards, or wait for their locks to expire, at most {gone_within:?} after the last renewal"
        )),
    Self::Call(error) => error,
});

impl ShutDownError {
    /// Returns `true` if calling `shut_down` again cannot succeed.
    pub fn is_final(&self) -> bool {
        match self {
            ShutDownError::GuardsRemain { .. } => false,
            ShutDownError::Call(error) => error.is_final(),
        }
    }
}

/// The error returned when [`crate::Guard::protect`] does not start the work, because too little of the lease is left.
/// Retry after the next renewal, unless [`TooLate::is_final`] returns `true`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct TooLate {
    /// The time that the work needs. If it is close to the TTL, split the work or raise the TTL.
    pub needs: Duration,
    /// The time that was left for the work.
    pub left: Duration,
    /// The reason why the lock was lost, if it was. In that case, acquire the lock again.
    pub lost: Option<LostReason>,
}

explain!(TooLate {
    Self { needs, left, lost } =>
        format!("cannot start work that needs {needs:?} with {left:?} of the lease left").append(why_too_late(lost)),
});

fn why_too_late(lost: &Option<LostReason>) -> Diagnostic {
    match lost {
        Some(reason) => reason.context(", because the lock is lost"),
        None => "".hint("retry after the next renewal, or use a longer TTL"),
    }
}

impl TooLate {
    /// Returns `true` if the lock is lost, so that a retry cannot succeed.
    pub fn is_final(&self) -> bool {
        self.lost.is_some()
    }
}

/// The error returned by [`crate::Operator::report_owner_dead_at`], with the information that you need to retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ReportError {
    /// The revision of the cutoff, or the sum of its revisions. Pass the same cutoff when you retry.
    pub as_of: Revision,
    /// The sessions that the report is known to have ended. The report may have ended others for which the reply was
    /// lost. A retry skips those sessions.
    pub ended: Vec<SessionId>,
    /// The underlying error. [`CallError::is_final`] says whether to retry the report.
    #[source]
    pub error: CallError,
}

explain!(ReportError {
    Self { as_of, ended, error } => error
        .context(format!("the death report as of revision {as_of} failed after it ended {} sessions", ended.len())),
});

impl ReportError {
    /// Returns `true` if the same report can never succeed. Otherwise, retry with the same `as_of`.
    pub fn is_final(&self) -> bool {
        self.error.is_final()
    }
}

/// The error returned when a lock is not granted. Match on it to tell a busy lock from a failure.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// use palisade_client::AcquireError;
///
/// match session.advisory("reindex").wait(std::time::Duration::from_secs(5)).acquire().await {
///     Ok(guard) => guard.release().await?,
///     Err(AcquireError::TimedOut { holder }) => println!("still held after 5 s, by {holder:?}"),
///     Err(error) => return Err(error.into()),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AcquireError {
    /// The key is held, and the request was set not to wait. A retry may succeed.
    Held {
        /// The current holder. This is `None` if the first reply was lost and the request was retried.
        holder: Option<Box<HolderInfo>>,
        /// The number of waiters for the key.
        waiting: u32,
    },
    /// The wait timed out. This is reported only after the request is withdrawn, so no grant can follow. A retry may
    /// succeed.
    TimedOut {
        /// The holder that the cluster has named last during the wait, if it has named any.
        holder: Option<Box<HolderInfo>>,
    },
    /// An operator revoked the grant before it reached this client. The grant used up an epoch, but nothing is held. A
    /// retry may succeed.
    Taken,
    /// The call to the cluster failed.
    #[error(transparent)]
    Call(#[from] CallError),
}

explain!(AcquireError {
    Self::Held { holder, .. } => format!("held{}", Holder(holder.as_deref())),
    Self::TimedOut { holder: None } => "timed out waiting for the lock",
    Self::TimedOut { holder } => format!("timed out waiting for the lock, which was held{}", Holder(holder.as_deref())),
    Self::Taken => "an operator revoked the lock before the grant arrived".hint("run `palisade acts` to see why"),
    Self::Call(error) => error,
});

impl AcquireError {
    /// Returns `true` if the client lacks a permission. See [`CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, AcquireError::Call(error) if error.is_not_allowed())
    }

    /// Returns `true` if an operator has paused the job. Nothing ran, and no attempt was used. The error message says
    /// who paused the job and why.
    pub fn is_paused(&self) -> bool {
        matches!(self, AcquireError::Call(CallError::Refused(refusal)) if refusal.is_paused())
    }

    /// Returns the limit that the request reached, if the request was rejected because of a limit.
    pub fn limit_kind(&self) -> Option<LimitKind> {
        match self {
            AcquireError::Call(error) => error.limit_kind(),
            _ => None,
        }
    }

    /// Returns `true` if the same request can never succeed in the same session. Check this in a retry loop.
    pub fn is_final(&self) -> bool {
        match self {
            AcquireError::Held { .. } | AcquireError::TimedOut { .. } | AcquireError::Taken => false,
            AcquireError::Call(e) => e.is_final(),
        }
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
