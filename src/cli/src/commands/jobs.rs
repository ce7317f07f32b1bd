//! `palisade jobs`: reads jobs with their results, their schedules and their missed runs.

use std::collections::BTreeMap;

use clap::Args;
use palisade_client::{CallError, Client, Key, Page, shard_of};

use super::reads::{Kind, ask};
use crate::args::{Global, How, LsArgs};
use crate::exit::Failure;
use crate::output;
use crate::output::jobs::Job;

#[derive(Args, Debug)]
pub(crate) struct JobsArgs {
    /// Also list the jobs that have a schedule but have never run. This is the default.
    #[arg(long)]
    pub(crate) expected: bool,
    #[command(flatten)]
    pub(crate) list: LsArgs,
}

/// A page of jobs.
pub(crate) async fn page(
    client: &Client,
    how: How,
    prefix: &str,
    after: Option<&str>,
    rows: u32,
) -> Result<Page<Job>, CallError> {
    let reports = ask!(how, client, job_reports(prefix, after, rows))?;
    let results = ask!(how, client, job_results(prefix, after, reports.rows.len().max(1) as u32))?;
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
    let rows = jobs.by_ref().take(rows as usize).collect();
    Ok(Page { rows, more: end.is_some() || jobs.next().is_some(), read: results.read })
}

/// The job with this key.
pub(crate) async fn find(client: &Client, how: How, key: &str) -> Result<Option<Job>, CallError> {
    // A key is the first of those that begin with it. Other shards need not answer.
    let home = client.shard(shard_of(key, client.shards().await?));
    Ok(page(&home, how, key, None, 1).await?.rows.pop().filter(|job| job.key.as_str() == key))
}

/// The jobs, each with its newest run.
pub(crate) async fn jobs(global: &Global, JobsArgs { list: args, .. }: &JobsArgs) -> Result<u8, Failure> {
    let kind = Kind {
        headings: output::jobs::HEADINGS,
        cells: Job::cells,
        origin: "a job is listed from its first `palisade once` until it is retired",
        key: |job: &Job| &job.key,
        json: output::jobs::JobJson::new,
        text: Job::text,
    };
    let read = async |client: &Client, after: Option<&str>, rows| {
        page(client, args.how, &args.prefix, after, rows).await
    };
    kind.list(global, (&args.prefix, args.paging, args.after.clone()), read).await
}
