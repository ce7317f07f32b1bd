//! When a lost session gets a successor.

use palisade_types::Cause;

use crate::errors::error::{CallError, LostReason};
use crate::sessions::session::{Session, SessionBuilder};
use crate::system::clock;

/// Whether a session was ended on purpose, so that no new session may continue its work.
pub(super) fn is_permanent(reason: &LostReason) -> bool {
    match reason {
        LostReason::Ended(cause) => matches!(cause, Cause::Evicted { .. } | Cause::ReportedDead { .. }),
        LostReason::Refused(refusal) => refusal.is_not_allowed(),
        other => other.is_close() || *other == LostReason::Stopped,
    }
}

/// Opens a session, unless `last` is still valid.
pub(super) async fn successor(
    builder: &SessionBuilder,
    last: Option<&Session>,
) -> Result<Session, CallError> {
    match last.map(|session| (session, session.handle.lease.loss(clock::now()))) {
        Some((session, None)) => Ok(session.clone()),
        Some((_, Some(reason))) if is_permanent(&reason) => Err(CallError::SessionLost(reason)),
        _ => builder.clone().open().await,
    }
}
