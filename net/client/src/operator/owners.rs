//! Reports of the death of an owner, and the cutoff that spares its successor.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use palisade_types::{
    ClusterIdentity, Cursor, LogIndex, OperatorAct, Refusal, SessionId, SessionRow, ShardId,
};
use tokio::task::JoinSet;

use super::Operator;
use crate::error::{CallError, ReportError, name};
use crate::scatter::{all_of, bad};

/// Rows of a page of the sessions that a report looks through.
const PAGE_ROWS: u32 = 1_000;
/// Reports under way at once.
const REPORTS_AT_ONCE: usize = 64;
/// How many results of [`Operator::as_of`] a client of several shards can take back.
const CUTOFFS_KEPT: usize = 1_024;

/// The result of [`Operator::report_owner_dead`]. Log it as the record of what the report did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerReport {
    /// Only sessions opened up to this revision were meant. Pass it to a repeated report, so that a restarted owner
    /// is spared. With several shards it is the sum of their revisions.
    pub as_of: LogIndex,
    /// The sessions that the report ended. Those that ended otherwise meanwhile are not among them. With several
    /// shards, each part of a session counts.
    pub ended: Vec<SessionId>,
}

/// A revision of each shard that is meant. Those of two shards say nothing about each other.
type Revisions = Vec<(ShardId, LogIndex)>;

fn sum(revisions: &Revisions) -> LogIndex {
    LogIndex(revisions.iter().fold(0, |sum, (_, revision)| revision.0.saturating_add(sum)))
}

/// The revisions behind the sums that a client has handed out, the oldest first.
#[derive(Default)]
pub(crate) struct Cutoffs(Mutex<VecDeque<Revisions>>);

impl Cutoffs {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Revisions>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn keep(&self, revisions: Revisions) {
        let mut kept = self.lock();
        if !kept.contains(&revisions) {
            if kept.len() == CUTOFFS_KEPT {
                kept.pop_front();
            }
            kept.push_back(revisions);
        }
    }

    /// Two calls may have had the same sum. The lower revision then spares the successors of both.
    fn find(&self, as_of: LogIndex, shard: ShardId) -> Option<LogIndex> {
        let kept = self.lock();
        let all = kept.iter().filter(|revisions| sum(revisions) == as_of).flatten();
        all.filter(|(of, _)| *of == shard).map(|(_, revision)| *revision).min()
    }
}

/// How a caller has said up to where sessions are meant.
#[derive(Clone, Copy)]
enum Cutoff<'a> {
    Sum(LogIndex),
    Cursor(&'a Cursor),
}

impl Operator {
    /// Reads the current revision of each shard, the cutoff for [`Operator::report_owner_dead_at`]. Call it once when you
    /// learn of the death. Reuse it in every retry, so that sessions opened later are spared. It prints and parses as text.
    ///
    /// # Errors
    /// As [`crate::Client::describe`].
    pub async fn cutoff(&self) -> Result<Cursor, CallError> {
        let revisions = self.revisions().await?;
        Ok(Cursor { cluster: self.identity().await?, revisions })
    }

    /// Like [`Operator::cutoff`], as one number for [`Operator::report_owner_dead`]. With several shards that is the sum of
    /// their revisions, which only this client and its clones can take back, and only the last 1,024.
    ///
    /// # Errors
    /// As [`crate::Client::describe`].
    pub async fn as_of(&self) -> Result<LogIndex, CallError> {
        let revisions = self.revisions().await?;
        let as_of = sum(&revisions);
        if self.client.shards().await? > 1 {
            self.client.shared.cutoffs.keep(revisions);
        }
        Ok(as_of)
    }

    /// Ends every session of `owner` opened up to `cutoff` (see [`Operator::cutoff`]). Use it when a host or pod has died.
    /// If `incarnation` is given, only sessions with that tag end.
    ///
    /// # Errors
    /// As [`Operator::report_owner_dead`]; with `BadRequest` when the cutoff is of another cluster, or lacks a shard.
    pub async fn report_owner_dead_at(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        cutoff: &Cursor,
        evidence: &str,
    ) -> Result<OwnerReport, ReportError> {
        self.report_owner(owner, incarnation, Cutoff::Cursor(cutoff), evidence).await
    }

    /// Like [`Operator::report_owner_dead_at`], with the number of [`Operator::as_of`].
    ///
    /// # Errors
    /// [`ReportError`]: what went wrong, and which sessions were ended before; with
    /// [`CallError::Beyond`] when `as_of` is beyond the end of the log, and none were. Repeating the
    /// report with its `as_of` is harmless. With several shards, a number that this client has not given is a `BadRequest`.
    pub async fn report_owner_dead(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        as_of: LogIndex,
        evidence: &str,
    ) -> Result<OwnerReport, ReportError> {
        self.report_owner(owner, incarnation, Cutoff::Sum(as_of), evidence).await
    }

    /// Previews the sessions that [`Operator::report_owner_dead_at`] would end. Check it before a report without
    /// `incarnation`, which may cover several runs of the owner.
    ///
    /// # Errors
    /// As the error within that of [`Operator::report_owner_dead_at`].
    pub async fn sessions_at(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        cutoff: &Cursor,
    ) -> Result<Vec<SessionRow>, CallError> {
        self.sessions_meant(owner, incarnation, Cutoff::Cursor(cutoff)).await
    }

    /// Like [`Operator::sessions_at`], with the number of [`Operator::as_of`].
    ///
    /// # Errors
    /// As the error within that of [`Operator::report_owner_dead`].
    pub async fn sessions_of(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        as_of: LogIndex,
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
                        "the cluster has several shards, and this client does not know which of their revisions add up \
                         to {as_of}: use `Operator::cutoff` and `Operator::report_owner_dead_at`"
                    ))
                })
            }
            Cutoff::Cursor(cursor) => {
                let identity = self.identity().await?;
                if cursor.cluster != identity {
                    return Err(bad(format!(
                        "the cutoff is of the cluster {}, and this is {identity}",
                        cursor.cluster
                    )));
                }
                let lacks = |shard| bad(format!("the cutoff has no revision of shard {shard}"));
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
        let mut ended = Vec::new();
        let done = async {
            name("evidence", evidence)?;
            // Every part of a session has its tags, so none has to be sought by its token.
            let meant = self.sessions_meant(owner, incarnation, cutoff).await?;
            self.report_all(meant.into_iter().map(|row| row.session).collect(), evidence, &mut ended).await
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
        let revisions = self.revisions_of(cutoff).await?.into_iter();
        let lists = revisions.map(|(shard, as_of)| self.sessions_in(shard, owner, incarnation, as_of));
        Ok(all_of(lists.collect()).await?.concat())
    }

    async fn sessions_in(
        &self,
        shard: ShardId,
        owner: &str,
        incarnation: Option<&str>,
        as_of: LogIndex,
    ) -> Result<Vec<SessionRow>, CallError> {
        let is_meant = |row: &&SessionRow| {
            row.session.opened <= as_of
                && row.owner.as_deref() == Some(owner)
                && incarnation.is_none_or(|text| row.incarnation.as_deref() == Some(text))
        };
        let (mut after, mut meant) = (None, Vec::new());
        loop {
            let page = self.client.shard(shard).sessions(after, PAGE_ROWS).await?;
            if as_of > page.read.revision {
                return Err(CallError::Beyond { asked: as_of, end: page.read.revision });
            }
            meant.extend(page.rows.iter().filter(is_meant).cloned());
            after = page.rows.last().map(|row| row.session);
            // Sessions stand in the order of their opening: behind the limit nobody is meant.
            if !page.more || after.is_none_or(|last| last.opened > as_of) {
                return Ok(meant);
            }
        }
    }

    /// Reports these sessions dead and notes those it has ended. After a failure no further one is begun.
    async fn report_all(
        &self,
        sessions: Vec<SessionId>,
        evidence: &str,
        ended: &mut Vec<SessionId>,
    ) -> Result<(), CallError> {
        let (mut reports, mut failed) = (JoinSet::new(), None);
        let mut left = sessions.into_iter();
        loop {
            let room = if failed.is_none() { REPORTS_AT_ONCE.saturating_sub(reports.len()) } else { 0 };
            for session in left.by_ref().take(room) {
                let (operator, evidence) = (self.clone(), evidence.to_owned());
                reports.spawn(async move {
                    (session, operator.act(OperatorAct::ReportDead { session }, &evidence).await)
                });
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
