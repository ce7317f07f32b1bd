//! Sessions. The parts of a session do not refer to each other, so they are found by their shared token, which never
//! leaves this crate.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use palisade_client_core::Query;
use palisade_client_core::waits::WaitGraph;
use palisade_types::findings::{SessionKeys, SessionPart};
use palisade_types::shards::all_shards;
use palisade_types::{Actor, SessionId, SessionRow, SessionToken, ShardId};

use super::answer::{Answer, Page};
use super::{Fault, Source, waits_in};
use crate::errors::error::CallError;

pub(crate) async fn part_by_id<S: Source>(
    source: &S,
    session: SessionId,
) -> Result<Option<SessionPart>, S::Error> {
    Ok(source.fetch_in::<Answer<_>>(Some(session.shard), Query::PartById { session }).await?.value)
}

pub(crate) async fn part_by_token<S: Source>(
    source: &S,
    shard: ShardId,
    token: SessionToken,
) -> Result<Option<SessionId>, S::Error> {
    let part: Answer<Option<SessionPart>> =
        source.fetch_in(Some(shard), Query::PartByToken { token }).await?;
    Ok(part.value.map(|part| part.session))
}

/// The authenticated names of these sessions.
pub(crate) async fn actors<S: Source>(
    source: &S,
    sessions: &[SessionId],
) -> Result<Vec<(SessionId, Actor)>, S::Error> {
    let mut all = Vec::new();
    for sessions in sessions.chunks(palisade_wire::RENEW_SESSIONS_MAX) {
        all.extend(
            source.fetch::<Answer<Vec<_>>>(Query::SessionActors { sessions: sessions.into() }).await?.value,
        );
    }
    Ok(all)
}

/// A page of sessions, each with its authenticated name.
pub async fn sessions<S: Source>(
    source: &S,
    after: Option<SessionId>,
    rows: u32,
) -> Result<Page<(SessionRow, Option<Actor>)>, S::Error> {
    let Page::<SessionRow> { rows, more, read } = source.fetch(Query::ListSessions { after, rows }).await?;
    let ids: Vec<SessionId> = rows.iter().map(|row| row.session).collect();
    let mut names = BTreeMap::from_iter(actors(source, &ids).await?);
    Ok(Page { rows: rows.into_iter().zip(ids.iter().map(|id| names.remove(id))).collect(), more, read })
}

/// The parts that a session has in the shards other than its own.
#[derive(Debug)]
pub struct OtherParts<E> {
    /// In the order of their shards.
    pub found: Vec<Answer<SessionKeys>>,
    /// The shards that could not be read. Without the permission `operate` for all keys, none can be.
    pub unknown: Vec<(ShardId, E)>,
}

/// Waits so long for each shard, so that one that is down does not hide the others.
pub async fn other_parts<S: Source>(
    source: &S,
    session: SessionId,
    patience: Duration,
) -> Result<OtherParts<S::Error>, S::Error> {
    let (shards, mut parts) = (source.shards().await?, OtherParts { found: Vec::new(), unknown: Vec::new() });
    if shards == 1 || session.shard.0 >= shards {
        return Ok(parts);
    }
    let Some(named) = &part_by_id(source, session).await.transpose() else { return Ok(parts) };
    let read = |shard: ShardId| async move {
        let keys = async {
            let Some(session) = part_by_token(source, shard, named.clone()?.token).await? else {
                return Ok(None);
            };
            source.fetch(Query::DescribeSession { session }).await.map(Some)
        };
        let silent =
            CallError::Unavailable { waited: patience, last: format!("shard {shard} is silent").into() };
        (shard, tokio::time::timeout(patience, keys).await.unwrap_or_else(|_| Err(silent.into())))
    };
    for (shard, answer) in
        join_all(all_shards(shards).filter(|shard| *shard != session.shard).map(read)).await
    {
        match answer {
            Ok(part) => parts.found.extend(part),
            Err(error) => parts.unknown.push((shard, error)),
        }
    }
    Ok(parts)
}

/// The waits among which a session's nested commands are found, without the shards that have just been silent.
pub async fn waits_beside<S: Source>(
    source: &S,
    parts: Option<&OtherParts<S::Error>>,
) -> Result<WaitGraph, S::Error> {
    let mut shards = source.reach().await?;
    let silent = parts.iter().flat_map(|it| &it.unknown).filter(|(_, error)| !error.is_not_allowed());
    silent.for_each(|(silent, _)| shards.retain(|shard| shard != silent));
    Ok(waits_in(source, &shards, None).await?.value)
}
