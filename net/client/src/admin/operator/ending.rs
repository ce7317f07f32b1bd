//! Ends the sessions of others, for `palisade report-dead`, `palisade evict`, [`crate::Operator`] and the HTTP API.
//!
//! `end` sends the operator's action for one part of a session, and returns the revision of its record.

use std::collections::BTreeSet;

use futures_util::future::{join, join_all};
use palisade_client_core::Query;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::{
    Cause, ClusterIdentity, Cursor, Refusal, Revision, SessionId, SessionRow, SessionToken, ShardId,
};

use crate::errors::error::{CallError, bad};
use crate::queries::scatter::all_of;
use crate::views::{Fault, Page, Source, part_by_id, part_by_token};

const ENDED_AT_ONCE: usize = 64;

/// The parts that were ended, each with the revision of its action.
pub type Ended = Vec<(SessionId, Revision)>;

/// The present revision of each shard. A report up to this cutoff spares the successors of the dead.
pub async fn cutoff<S: Source>(source: &S, cluster: ClusterIdentity) -> Result<Cursor, S::Error> {
    let read = |shard| async move {
        let page: Page<SessionRow> =
            source.fetch_in(Some(shard), Query::ListSessions { after: None, rows: 1 }).await?;
        Ok::<_, S::Error>((shard, page.read.revision))
    };
    Ok(Cursor { cluster, revisions: all_of(source.reach().await?.into_iter().map(read).collect()).await? })
}

/// The parts of sessions that were opened up to `cutoff`, and are meant. Each part has its session's tags and name.
pub(super) async fn opened<S: Source>(
    source: &S,
    cluster: ClusterIdentity,
    cutoff: &Cursor,
    is_meant: impl Fn(&SessionRow) -> bool + Sync,
) -> Result<Vec<SessionRow>, S::Error> {
    if cutoff.cluster != cluster {
        let why = format!("the cutoff belongs to another cluster, {}, and not to {cluster}", cutoff.cluster);
        return Err(bad(why).into());
    }
    let is_meant = &is_meant;
    let of_shard = |shard| async move {
        let as_of = cutoff
            .revision(shard)
            .ok_or_else(|| bad(format!("the cutoff has no revision for shard {shard}")))?;
        let (mut after, mut meant) = (None, Vec::new());
        loop {
            let query = Query::ListSessions { after, rows: PAGE_ROWS_MAX };
            let page: Page<SessionRow> = source.fetch_in(Some(shard), query).await?;
            if as_of > page.read.revision {
                return Err(S::Error::from(CallError::Beyond { asked: as_of, end: page.read.revision }));
            }
            after = page.rows.last().map(|row| row.session);
            meant.extend(page.rows.into_iter().filter(|row| row.session.opened <= as_of && is_meant(row)));
            // Sessions are listed in the order in which they were opened.
            if !page.more || after.is_none_or(|last| last.opened > as_of) {
                return Ok(meant);
            }
        }
    };
    Ok(all_of(source.reach().await?.into_iter().map(of_shard).collect()).await?.concat())
}

/// Whose sessions a report means.
#[derive(Clone, Copy, Debug)]
pub struct Owner<'a> {
    /// The owner tag.
    pub name: &'a str,
    /// The incarnation tag, unless the owner has only one.
    pub incarnation: Option<&'a str>,
}

impl Owner<'_> {
    pub(super) fn has(self, row: &SessionRow) -> bool {
        row.owner.as_deref() == Some(self.name)
            && self.incarnation.is_none_or(|it| row.incarnation.as_deref() == Some(it))
    }
}

/// Ends the sessions that an owner has opened up to `cutoff`, and adds them to `ended`.
pub async fn end_owner<S: Source, F: Future<Output = Result<Revision, S::Error>>>(
    (source, cluster): (&S, ClusterIdentity),
    (owner, cutoff): (Owner<'_>, &Cursor),
    end: &impl Fn(SessionId) -> F,
    ended: &mut Ended,
) -> Result<(), S::Error> {
    let sessions = opened(source, cluster, cutoff, |row| owner.has(row)).await?;
    // One owner may be several processes, as in containers that share a host name.
    if sessions.iter().map(|row| row.incarnation.as_deref()).collect::<BTreeSet<_>>().len() > 1 {
        return Err(CallError::Namesakes { owner: owner.name.into(), sessions }.into());
    }
    end_all(&sessions.iter().map(|row| row.session).collect::<Vec<_>>(), end, ended).await
}

/// Adds these sessions to `ended`, except those that have ended for another reason. After a failure, no more are begun.
pub(super) async fn end_all<E: Fault, F: Future<Output = Result<Revision, E>>>(
    sessions: &[SessionId],
    end: &impl Fn(SessionId) -> F,
    ended: &mut Ended,
) -> Result<(), E> {
    for some in sessions.chunks(ENDED_AT_ONCE) {
        let results = join_all(some.iter().copied().map(end)).await;
        ended.extend(some.iter().zip(&results).filter_map(|(id, done)| Some((*id, *done.as_ref().ok()?))));
        results
            .into_iter()
            .filter_map(Result::err)
            .find(|error| !error.is_session_ended())
            .map_or(Ok(()), Err)?;
    }
    Ok(())
}

/// Ends all parts of a session, and fails if none was left. The named part is the first, unless it had ended already.
pub async fn end_session<S: Source, F: Future<Output = Result<Revision, S::Error>>>(
    source: &S,
    session: SessionId,
    end: &impl Fn(SessionId) -> F,
) -> Result<Ended, S::Error> {
    let (shards, mut others) = (source.shards().await?, source.reach().await?);
    if session.shard.0 >= shards {
        let why = format!("there is no session {session}: the cluster has only shards 0 to {}", shards - 1);
        return Err(bad(why).into());
    }
    if others.len() == 1 {
        return Ok(vec![(session, end(session).await?)]);
    }
    others.retain(|shard| *shard != session.shard);
    let part = match part_by_id(source, session).await {
        // The runner of a job may report its own session, which has no other parts. The node refuses anyone else.
        Err(error) if error.is_not_allowed() => return Ok(vec![(session, end(session).await?)]),
        part => {
            part?.ok_or(CallError::Refused(Refusal::SessionEnded { session, cause: Cause::Forgotten }))?
        }
    };
    // The named part does not wait for a shard that is down, unless a retry would then find no token.
    let early = async { if part.is_last_trace { None } else { Some(end(session).await) } };
    let (early, ended) = join(early, end_parts(source, &others, part.token, end)).await;
    let mut ended = ended?;
    // An owner that is alive after all may have opened a part in the meantime.
    others.retain(|shard| ended.iter().all(|(part, _)| part.shard != *shard));
    ended.extend(end_parts(source, &others, part.token, end).await?);
    match if let Some(named) = early { named } else { end(session).await } {
        Err(error) if error.is_session_ended() && !ended.is_empty() => {}
        named => ended.insert(0, (session, named?)),
    }
    Ok(ended)
}

async fn end_parts<S: Source, F: Future<Output = Result<Revision, S::Error>>>(
    source: &S,
    shards: &[ShardId],
    token: SessionToken,
    end: &impl Fn(SessionId) -> F,
) -> Result<Ended, S::Error> {
    let end_in = |shard| async move {
        let (part, mut ended) = (part_by_token(source, shard, token).await?, Vec::new());
        end_all(part.as_slice(), end, &mut ended).await.map(|()| ended)
    };
    Ok(all_of(shards.iter().copied().map(end_in).collect()).await?.concat())
}
