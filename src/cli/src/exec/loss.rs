//! Tells the loser of a lock which operator took it, and why.

use std::time::Duration;

use palisade_client::{Cause, Client, LostReason, Outcome};
use palisade_types::Explain;

use super::hold::{Granted, Held};
use crate::exit::{self, Failure};
use crate::output::names;

/// How long the exit waits for the answer. The command has ended by then.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// Adds the operator and the reason to a loss that an operator has caused, or else where to look for them.
pub(super) async fn with_operator(
    client: &Client,
    held: &impl Granted,
    end: Result<u8, Failure>,
) -> Result<u8, Failure> {
    let failure = match end {
        Err(failure) if failure.code == exit::LOST => failure,
        other => return other,
    };
    let Ok(
        LostReason::Finished(Outcome::Forced)
        | LostReason::Ended(Cause::Evicted { .. } | Cause::ReportedDead { .. }),
    ) = tokio::time::timeout(Duration::ZERO, held.lost()).await
    else {
        return Err(failure);
    };
    let guard = held.guard();
    let message =
        match tokio::time::timeout(ANSWER_WITHIN, client.taken_by(guard.fence(), guard.session())).await {
            Ok(Ok(Some(taken))) => failure.append(names::operator_text(Some(&taken))),
            _ => failure.hint_instead("run `palisade acts` to see who did this and why"),
        };
    Err(Failure::new(exit::LOST, message))
}
