//! Ends a session in all shards. The parts of a session do not refer to each other, so they are found by their shared
//! token.

use palisade_client_core::Query;
use palisade_types::{Cause, OperatorAct, Refusal, Revision, SessionId, SessionToken, ShardId};

use super::Operator;
use crate::errors::error::{CallError, bad, name};
use crate::queries::scatter::all_of;

/// A death report or an eviction.
pub(super) type End = fn(SessionId) -> OperatorAct;

/// What a shard had.
enum Found {
    Nothing(ShardId),
    /// With the action that has ended it, unless it had ended otherwise.
    Part(Option<Revision>),
}

impl Operator {
    pub(super) async fn end(
        &self,
        session: SessionId,
        end: End,
        reason: &str,
    ) -> Result<Revision, CallError> {
        name("reason", reason)?;
        let end_named = || self.act(end(session), reason);
        let mut others = self.client.reach().await?;
        if others.len() == 1 {
            return end_named().await;
        }
        if !others.contains(&session.shard) {
            return Err(bad(format!(
                "there is no session {session}: the cluster has only shards 0 to {}",
                others.len() - 1
            )));
        }
        others.retain(|shard| *shard != session.shard);
        let part = match self.client.part(session.shard, Query::PartById { session }).await {
            // The runner of a job needs no right to other parts: it has none. Everybody else is refused by the act.
            Err(error) if error.is_not_allowed() => return end_named().await,
            part => {
                part?.ok_or(CallError::Refused(Refusal::SessionEnded { session, cause: Cause::Forgotten }))?
            }
        };
        // It does not wait for a shard that is down, unless a repetition would then find no token.
        let early = async { if part.is_last_trace { None } else { Some(end_named().await) } };
        let (early, found) = tokio::join!(early, self.end_parts(others, part.token, end, reason));
        let mut found = found?;
        // An owner that lives may have opened a part meanwhile.
        let empty =
            found.iter().filter_map(|it| if let Found::Nothing(shard) = it { Some(*shard) } else { None });
        found.extend(self.end_parts(empty.collect(), part.token, end, reason).await?);
        let named = match early {
            Some(done) => done,
            None => end_named().await,
        };
        let other = found.into_iter().find_map(|it| if let Found::Part(action) = it { action } else { None });
        match (named, other) {
            (Err(CallError::Refused(Refusal::SessionEnded { .. })), Some(action)) => Ok(action),
            (named, _) => named,
        }
    }

    async fn end_parts(
        &self,
        shards: Vec<ShardId>,
        token: SessionToken,
        end: End,
        reason: &str,
    ) -> Result<Vec<Found>, CallError> {
        let end_in = |shard| async move {
            let Some(part) = self.client.part(shard, Query::PartByToken { token }).await? else {
                return Ok(Found::Nothing(shard));
            };
            match self.act(end(part.session), reason).await {
                Err(CallError::Refused(Refusal::SessionEnded { .. })) => Ok(Found::Part(None)),
                done => done.map(|action| Found::Part(Some(action))),
            }
        };
        all_of(shards.into_iter().map(end_in).collect()).await
    }
}
