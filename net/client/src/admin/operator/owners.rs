//! Ends all sessions of an owner or of an authenticated name, up to a cutoff that protects their successors.

use std::collections::HashMap;

use palisade_types::caller::ANONYMOUS;
use palisade_types::{
    ClusterIdentity, Cursor, Explain, OperatorAct, Refusal, Revision, SessionId, SessionRow, ShardId,
};
use tokio::task::JoinSet;

use super::Operator;
use super::parts::End;
use crate::errors::error::{CallError, ReportError, bad, name};
use crate::queries::scatter::all_of;
use crate::state::cutoffs::{Revisions, sum};

/// Rows of a page of the sessions that a report looks through.
const PAGE_ROWS: u32 = 1_000;
/// Reports under way at once.
const REPORTS_AT_ONCE: usize = 64;

/// The result of [`Operator::report_owner_dead`] or [`Operator::evict_name`]. Log it as the record of what the report did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerReport {
    /// The cutoff: the report covered only sessions opened up to this revision. Pass it when you retry the report, so
    /// that a restarted owner is not affected. With several shards, this number only names the cutoff.
    pub as_of: Revision,
    /// The sessions that the report ended. Sessions that ended for another reason in the meantime are not included.
    /// With several shards, each part of a session is listed.
    pub ended: Vec<SessionId>,
}

/// How a caller has said up to where sessions are meant.
#[derive(Clone, Copy)]
enum Cutoff<'a> {
    Sum(Revision),
    Cursor(&'a Cursor),
}

impl Operator {
    /// Reads the current revision of each shard, as the cutoff for [`Operator::report_owner_dead_at`].
    ///
    /// Call it once, when you learn that the owner has died. Reuse the cutoff in every retry, so that sessions opened
    /// later are not affected. You can format the cutoff as text and parse it again.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Client::describe`].
    pub async fn cutoff(&self) -> Result<Cursor, CallError> {
        let revisions = self.revisions().await?;
        Ok(Cursor { cluster: self.identity().await?, revisions })
    }

    /// Reads the cutoff for [`Operator::report_owner_dead`], as a single number. See also [`Operator::cutoff`].
    ///
    /// With several shards, the number is not a revision of any shard. Only this client and its clones accept that
    /// number, and they remember only the last 1,024 cutoffs.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Client::describe`].
    pub async fn as_of(&self) -> Result<Revision, CallError> {
        let revisions = self.revisions().await?;
        let as_of = sum(&revisions);
        if self.client.shards().await? > 1 {
            self.client.shared.cutoffs.keep(revisions);
        }
        Ok(as_of)
    }

    /// Ends every session of `owner` that was opened up to `cutoff` (see [`Operator::cutoff`]). Use it when a host or
    /// pod has died.
    ///
    /// If `incarnation` is given, only sessions with that tag are ended.
    ///
    /// # Errors
    /// Fails with `BadRequest` if the cutoff belongs to another cluster or lacks a shard. Also fails for the same
    /// reasons as [`Operator::report_owner_dead`].
    pub async fn report_owner_dead_at(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        cutoff: &Cursor,
        evidence: &str,
    ) -> Result<OwnerReport, ReportError> {
        self.report_owner(owner, incarnation, Cutoff::Cursor(cutoff), evidence).await
    }

    /// Ends every session of `owner` that was opened up to the revision `as_of` (see [`Operator::as_of`]). In other
    /// respects, this method behaves like [`Operator::report_owner_dead_at`].
    ///
    /// # Errors
    /// Returns a [`ReportError`] with the cause and the sessions that were ended before the failure. Retrying with the
    /// same `as_of` is safe.
    ///
    /// The cause is [`CallError::Beyond`] if `as_of` is beyond the end of the log. No session is ended in that case.
    /// With several shards, the cause is `BadRequest` if `as_of` did not come from this client.
    pub async fn report_owner_dead(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        as_of: Revision,
        evidence: &str,
    ) -> Result<OwnerReport, ReportError> {
        self.report_owner(owner, incarnation, Cutoff::Sum(as_of), evidence).await
    }

    /// Evicts every session of an authenticated name, such as `token:reports`, that was opened up to `cutoff` (see
    /// [`Operator::cutoff`]). A session belongs to the first name of the client that opened it.
    ///
    /// The clients can open new sessions unless the access policy forbids that.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::report_owner_dead_at`].
    pub async fn evict_name(
        &self,
        name: &str,
        cutoff: &Cursor,
        reason: &str,
    ) -> Result<OwnerReport, ReportError> {
        let (cutoff, end): (_, End) = (Cutoff::Cursor(cutoff), |session| OperatorAct::Evict { session });
        self.end_meant(self.sessions_named(name, cutoff), cutoff, end, ("reason", reason)).await
    }

    /// Lists the sessions that [`Operator::report_owner_dead_at`] would end. Check the list before a report without
    /// `incarnation`, which may cover several runs of the owner.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::report_owner_dead_at`].
    pub async fn sessions_at(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        cutoff: &Cursor,
    ) -> Result<Vec<SessionRow>, CallError> {
        self.sessions_meant(owner, incarnation, Cutoff::Cursor(cutoff)).await
    }

    /// Lists the sessions that [`Operator::report_owner_dead`] would end, for a cutoff from [`Operator::as_of`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::report_owner_dead`].
    pub async fn sessions_of(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        as_of: Revision,
    ) -> Result<Vec<SessionRow>, CallError> {
        self.sessions_meant(owner, incarnation, Cutoff::Sum(as_of)).await
    }

    async fn revisions(&self) -> Result<Revisions, CallError> {
        let read = |shard| async move {
            Ok((shard, self.client.shard(shard).sessions(None, 1).await?.read.revision))
        };
        all_of(self.client.reach().await?.into_iter().map(read).collect()).await
    }

    async fn identity(&self) -> Result<ClusterIdentity, CallError> {
        Ok(self.client.members().await?.value.charter.identity())
    }

    async fn revisions_of(&self, cutoff: Cutoff<'_>) -> Result<Revisions, CallError> {
        let shards = self.client.reach().await?.into_iter();
        match cutoff {
            Cutoff::Sum(as_of) if self.client.shards().await? == 1 => {
                Ok(shards.map(|shard| (shard, as_of)).collect())
            }
            Cutoff::Sum(as_of) => {
                let found = shards.map(|shard| Some((shard, self.client.shared.cutoffs.find(as_of, shard)?)));
                found.collect::<Option<_>>().ok_or_else(|| {
                    bad(format!(
                        "the cluster has several shards, and this client does not know the revision of each \
                         shard for the cutoff {as_of}"
                    )
                    .hint("use `Operator::cutoff` and `Operator::report_owner_dead_at`"))
                })
            }
            Cutoff::Cursor(cursor) => {
                let identity = self.identity().await?;
                if cursor.cluster != identity {
                    return Err(bad(format!(
                        "the cutoff belongs to cluster {}, but this is cluster {identity}",
                        cursor.cluster
                    )));
                }
                let lacks = |shard| bad(format!("the cutoff has no revision for shard {shard}"));
                shards.map(|shard| Ok((shard, cursor.revision(shard).ok_or_else(|| lacks(shard))?))).collect()
            }
        }
    }

    async fn report_owner(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        cutoff: Cutoff<'_>,
        evidence: &str,
    ) -> Result<OwnerReport, ReportError> {
        let (meant, end): (_, End) =
            (self.sessions_meant(owner, incarnation, cutoff), |session| OperatorAct::ReportDead { session });
        self.end_meant(meant, cutoff, end, ("evidence", evidence)).await
    }

    async fn end_meant(
        &self,
        meant: impl Future<Output = Result<Vec<SessionRow>, CallError>>,
        cutoff: Cutoff<'_>,
        end: End,
        (what, reason): (&'static str, &str),
    ) -> Result<OwnerReport, ReportError> {
        let mut ended = Vec::new();
        let done = async {
            name(what, reason)?;
            // Every part of a session has its tags and its name, so none has to be sought by its token.
            let meant = meant.await?.into_iter().map(|row| row.session).collect();
            self.end_all(meant, end, reason, &mut ended).await
        };
        let done = done.await;
        ended.sort_unstable();
        let as_of = match cutoff {
            Cutoff::Sum(as_of) => as_of,
            Cutoff::Cursor(cursor) => sum(&cursor.revisions),
        };
        match done {
            Ok(()) => Ok(OwnerReport { as_of, ended }),
            Err(error) => Err(ReportError { as_of, ended, error }),
        }
    }

    async fn sessions_meant(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        cutoff: Cutoff<'_>,
    ) -> Result<Vec<SessionRow>, CallError> {
        name("owner", owner)?;
        incarnation.map(|text| name("incarnation", text)).transpose()?;
        let is_meant = |row: &SessionRow| {
            row.owner.as_deref() == Some(owner)
                && incarnation.is_none_or(|text| row.incarnation.as_deref() == Some(text))
        };
        let revisions = self.revisions_of(cutoff).await?.into_iter();
        let lists = revisions.map(|(shard, as_of)| self.sessions_in(shard, as_of, &is_meant));
        Ok(all_of(lists.collect()).await?.concat())
    }

    async fn sessions_named(&self, wanted: &str, cutoff: Cutoff<'_>) -> Result<Vec<SessionRow>, CallError> {
        name("name", wanted)?;
        let of_shard = |(shard, as_of)| async move {
            let mut rows = self.sessions_in(shard, as_of, &|row: &SessionRow| !row.quarantined).await?;
            let sessions: Vec<_> = rows.iter().map(|row| row.session).collect();
            let actors: HashMap<_, _> =
                self.client.shard(shard).session_actors(&sessions).await?.into_iter().collect();
            rows.retain(|row| actors.get(&row.session).map_or(ANONYMOUS, |it| it.name.as_str()) == wanted);
            Ok(rows)
        };
        let revisions = self.revisions_of(cutoff).await?;
        Ok(all_of(revisions.into_iter().map(of_shard).collect()).await?.concat())
    }

    async fn sessions_in(
        &self,
        shard: ShardId,
        as_of: Revision,
        is_meant: &(dyn Fn(&SessionRow) -> bool + Sync),
    ) -> Result<Vec<SessionRow>, CallError> {
        let (mut after, mut meant) = (None, Vec::new());
        loop {
            let page = self.client.shard(shard).sessions(after, PAGE_ROWS).await?;
            if as_of > page.read.revision {
                return Err(CallError::Beyond { asked: as_of, end: page.read.revision });
            }
            meant
                .extend(page.rows.iter().filter(|row| row.session.opened <= as_of && is_meant(row)).cloned());
            after = page.rows.last().map(|row| row.session);
            // Sessions stand in the order of their opening: behind the limit nobody is meant.
            if !page.more || after.is_none_or(|last| last.opened > as_of) {
                return Ok(meant);
            }
        }
    }

    /// Ends these sessions and notes those it has ended. After a failure no further one is begun.
    async fn end_all(
        &self,
        sessions: Vec<SessionId>,
        end: End,
        reason: &str,
        ended: &mut Vec<SessionId>,
    ) -> Result<(), CallError> {
        let (mut reports, mut failed) = (JoinSet::new(), None);
        let mut left = sessions.into_iter();
        loop {
            let room = if failed.is_none() { REPORTS_AT_ONCE.saturating_sub(reports.len()) } else { 0 };
            for session in left.by_ref().take(room) {
                let (operator, reason) = (self.clone(), reason.to_owned());
                reports.spawn(async move { (session, operator.act(end(session), &reason).await) });
            }
            let Some(done) = reports.join_next().await else { break };
            let Ok((session, result)) = done else {
                failed.get_or_insert(CallError::Stopped);
                continue;
            };
            match result {
                Ok(_) => ended.push(session),
                Err(CallError::Refused(Refusal::SessionEnded { .. })) => {}
                Err(error) => {
                    failed.get_or_insert(error);
                }
            }
        }
        failed.map_or(Ok(()), Err)
    }
}
