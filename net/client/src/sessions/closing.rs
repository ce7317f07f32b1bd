//! Closes a session or a whole client, without handing over a lock whose block is still running.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use palisade_types::Time;
use tokio::sync::oneshot;

use crate::errors::error::{CallError, LostReason};
use crate::sessions::shared::Shared;
use crate::state::command::{Command, Scope, Tag};
use crate::system::clock;

/// How long blocks that were asked to stop keep their leases renewed.
pub(crate) const STOP_WITHIN: Duration = Duration::from_secs(10);
/// The last part of that time, in which calls for locks and jobs fail. A job that ends with such an error can still be
/// recorded as stopped, whereas a job that outlasts the close uses an attempt.
const WIND_UP_TIME: Duration = Duration::from_millis(1500);
/// How long a close waits until the keys of lapsed sessions are freed.
const LEFTOVERS_WITHIN: Duration = Duration::from_secs(2);

/// How much longer a close with this deadline holds back the errors that would cut a job short.
pub(crate) fn time_for_jobs(deadline: Time) -> Duration {
    deadline.since(clock::now()).saturating_sub(WIND_UP_TIME)
}

/// Asks the blocks to stop, waits for them, and closes the sessions. The first call sets `deadline` for all calls.
pub(crate) async fn close(
    shared: &Arc<Shared>,
    scope: Scope,
    deadline: &OnceLock<Time>,
) -> Result<(), CallError> {
    let is_first = deadline.get().is_none();
    let deadline = *deadline.get_or_init(|| clock::now() + STOP_WITHIN);
    if let Scope::Session(tag) = scope
        && !shared.blocks.any(scope)
    {
        return close_sessions(shared, vec![tag]).await;
    }
    let (tell, outcome) = oneshot::channel();
    // A second close must not stop what a job has begun since the first.
    if is_first {
        drop(stop(shared, scope, shared.blocks.any_job(scope))?);
    }
    if shared.runtime.was_missing() {
        return Err(CallError::Stopped);
    }
    let (runtime, shared) = (&shared.runtime, Arc::clone(shared));
    // The caller may be one of the blocks, and is then about to be dropped.
    runtime.spawn(async move {
        shared.runtime.timeout(time_for_jobs(deadline), shared.blocks.jobs_ended(scope)).await;
        let Ok(stopped) = stop(&shared, scope, false) else { return };
        let Ok(sessions) = stopped.await else { return };
        let close_all = async {
            shared.blocks.ended(scope).await;
            close_sessions(&shared, sessions).await
        };
        match await_blocks(&shared, scope, deadline.since(clock::now())).await {
            Ok(()) => _ = tell.send(close_all.await),
            still_running => {
                let _ = tell.send(still_running);
                let _ = close_all.await;
            }
        }
    });
    outcome.await.unwrap_or(Err(CallError::Stopped))
}

/// Tells the blocks to stop, and fails the waits that are not spared. The answer names the sessions.
fn stop(shared: &Shared, scope: Scope, spares_locks: bool) -> Result<oneshot::Receiver<Vec<Tag>>, CallError> {
    let (reply, sessions) = oneshot::channel();
    // The blocks come first, so that work that notices the close in any way already has a reason to stop.
    shared.blocks.ask_to_stop(scope, &LostReason::Closed);
    shared.closing.notify_waiters();
    shared.send(Command::Stop { scope, spares_locks, reply }).map(|()| sessions)
}

/// Waits for blocks that were asked to stop. If any takes longer than `time`, the sessions are left to expire.
pub(crate) async fn await_blocks(shared: &Shared, scope: Scope, time: Duration) -> Result<(), CallError> {
    shared.runtime.timeout(time, shared.blocks.ended(scope)).await;
    let keys = shared.blocks.keys(scope);
    if keys.is_empty() {
        return Ok(());
    }
    shared.let_expire(scope).await;
    tracing::warn!(
        ?keys,
        "work did not stop in time, so its locks stay held until it ends or the lease expires"
    );
    Err(CallError::StillRunning { keys })
}

pub(crate) async fn close_sessions(shared: &Shared, sessions: Vec<Tag>) -> Result<(), CallError> {
    join_all(sessions.into_iter().map(|tag| close_now(shared, tag)))
        .await
        .into_iter()
        .try_for_each(|end| end)?;
    let (reply, freed) = oneshot::channel();
    shared.send(Command::AwaitLeftovers(reply))?;
    shared.runtime.timeout(LEFTOVERS_WITHIN, freed).await;
    Ok(())
}

async fn close_now(shared: &Shared, tag: Tag) -> Result<(), CallError> {
    let (reply, answer) = oneshot::channel();
    shared.send(Command::Close { tag, reply: Some(reply) })?;
    shared.answer(answer).await
}
