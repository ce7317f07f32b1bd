//! The caller's side of a close or a shutdown. The driver takes the steps, so they continue if the caller is dropped.

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::join_all;
use palisade_types::Time;
use tokio::sync::oneshot;

use crate::errors::error::{CallError, LostReason};
use crate::sessions::shared::Shared;
use crate::state::command::{ClosePlan, Command, Confirmations, Scope};
use crate::system::clock;

/// How long work has to stop after the end of the grace.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// How long a close waits until the keys of lapsed sessions are freed.
const LEFTOVERS_WITHIN: Duration = Duration::from_secs(2);

/// The first call sets `began`, so all calls have the same time limits.
pub(crate) async fn close(shared: &Shared, scope: Scope, began: &OnceLock<Time>) -> Result<(), CallError> {
    let signal_at = *began.get_or_init(clock::now) + shared.given.close_grace;
    let plan =
        ClosePlan { scope, reason: LostReason::Closed, signal_at, gives_up_at: signal_at + STOP_WITHIN };
    confirm(shared, drain(shared, plan).await?).await
}

/// Gives the signal without a grace, and waits at most `within` for the blocks.
pub(crate) async fn stop(
    shared: &Shared,
    scope: Scope,
    within: Duration,
) -> Result<Confirmations, CallError> {
    let signal_at = clock::now();
    let plan =
        ClosePlan { scope, reason: LostReason::ShuttingDown, signal_at, gives_up_at: signal_at + within };
    drain(shared, plan).await
}

async fn drain(shared: &Shared, plan: ClosePlan) -> Result<Confirmations, CallError> {
    let (reply, drained) = oneshot::channel();
    shared.send(Command::Drain(plan, reply))?;
    drained.await.map_err(|_| CallError::Stopped)?.map_err(|keys| CallError::StillRunning { keys })
}

/// Waits until the cluster has closed the sessions.
pub(crate) async fn confirm(shared: &Shared, confirmations: Confirmations) -> Result<(), CallError> {
    join_all(confirmations.into_iter().map(|it| shared.answer(it)))
        .await
        .into_iter()
        .try_for_each(|end| end)?;
    let (reply, freed) = oneshot::channel();
    shared.send(Command::AwaitLeftovers(reply))?;
    shared.runtime.timeout(LEFTOVERS_WITHIN, freed).await;
    Ok(())
}
