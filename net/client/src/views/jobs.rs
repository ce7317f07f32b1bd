//! Jobs, each with its results, its schedule and its missed runs.

use std::collections::BTreeMap;

use palisade_client_core::Query;
use palisade_types::findings::JobResult;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::schedules::JobRecord;
use palisade_types::{Key, Name, OutOfService, ShardId, shard_of};

use super::Source;
use super::answer::Page;
use crate::errors::error::CallError;
use crate::jobs::reports::JobReport;

/// The prefix of a list, the key after which a page begins, and the most rows.
pub type Range = (Option<Name>, Option<Key>, u32);

/// A job that has run, or that is expected to.
#[derive(Clone, Debug)]
pub struct Job {
    /// The job's key.
    pub key: Key,
    /// Absent if the job has never run.
    pub result: Option<JobResult>,
    /// Absent if the job appeared between the two reads.
    pub report: Option<JobReport>,
}

impl Job {
    /// Who paused the job, if it is paused.
    pub fn pause(&self) -> Option<&OutOfService> {
        self.result.as_ref()?.paused.as_ref()
    }
}

/// A page of reports, from one shard or from all. `expected` selects the jobs that can miss a run.
pub async fn job_reports<S: Source>(
    source: &S,
    shard: Option<ShardId>,
    expected: bool,
    (prefix, after, rows): Range,
) -> Result<Page<JobReport>, S::Error> {
    let query = Query::ListJobRecords { expected, prefix, after, rows };
    let Page::<JobRecord> { rows, more, read } = source.fetch_in(shard, query).await?;
    if rows.is_empty() {
        return Ok(Page { rows: Vec::new(), more, read });
    }
    // It reads files and searches the calendar, while this thread may carry renewals.
    let reports = tokio::task::spawn_blocking(move || rows.into_iter().map(JobReport::from).collect());
    Ok(Page { rows: reports.await.map_err(|_| CallError::Stopped)?, more, read })
}

/// A page of jobs, from one shard or from all.
pub async fn jobs<S: Source>(
    source: &S,
    shard: Option<ShardId>,
    range: Range,
) -> Result<Page<Job>, S::Error> {
    let reports = job_reports(source, shard, false, range.clone()).await?;
    let (prefix, after, most) = range;
    let query =
        Query::ListJobResults { failed: false, prefix, after, rows: reports.rows.len().max(1) as u32 };
    let results: Page<JobResult> = source.fetch_in(shard, query).await?;
    // Beyond the end of the shorter page, only half of each job is known.
    let ends = [
        results.rows.last().filter(|_| results.more).map(|it| it.newest.key.clone()),
        reports.rows.last().filter(|_| reports.more).map(|it| it.key.clone()),
    ];
    let (end, mut jobs) = (ends.into_iter().flatten().min(), BTreeMap::<Key, (_, _)>::new());
    for result in results.rows {
        let key = result.newest.key.clone();
        jobs.entry(key).or_default().0 = Some(result);
    }
    for report in reports.rows {
        let key = report.key.clone();
        jobs.entry(key).or_default().1 = Some(report);
    }
    let jobs = jobs.into_iter().take_while(|(key, _)| end.as_ref().is_none_or(|end| key <= end));
    let mut jobs = jobs.map(|(key, (result, report))| Job { key, result, report });
    let rows = jobs.by_ref().take(most as usize).collect();
    Ok(Page { rows, more: end.is_some() || jobs.next().is_some(), read: results.read })
}

/// The job with this key.
pub async fn job<S: Source>(source: &S, key: &Key) -> Result<Option<Job>, S::Error> {
    // A key is the first of those that begin with it. Other shards need not answer.
    let home = shard_of(key, source.shards().await?);
    Ok(jobs(source, Some(home), (Some(key.clone()), None, 1)).await?.rows.pop().filter(|job| job.key == *key))
}

/// A page of the jobs that have missed a run, without their results. This may read all jobs.
pub async fn missed_jobs<S: Source>(
    source: &S,
    (prefix, mut after, most): Range,
) -> Result<Page<Job>, S::Error> {
    let (mut rows, most) = (Vec::new(), most as usize);
    loop {
        let page = job_reports(source, None, true, (prefix.clone(), after, PAGE_ROWS_MAX)).await?;
        after = page.rows.last().filter(|_| page.more).map(|it| it.key.clone());
        let missed = page.rows.into_iter().filter(|it| it.missed.is_some());
        rows.extend(missed.map(|it| Job { key: it.key.clone(), result: None, report: Some(it) }));
        if after.is_none() || rows.len() > most {
            let more = page.more || rows.len() > most;
            rows.truncate(most);
            return Ok(Page { rows, more, read: page.read });
        }
    }
}
