//! Reads of jobs: their runs, their results, their schedules and their missed runs.

use palisade_client::views::{self, Source};
use palisade_types::Epoch;
use palisade_types::findings::JobResult;
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::Deserialize;

use super::found::{Found, ListPrefix, Page, page};
use crate::fields::{Consistency, Digits, Limit, Name, Prefix, rows};
use crate::job_report::JobReport;
use crate::objects::{list_requests, objects};
use crate::operation::Operation;
use crate::problem::Code;
use crate::reader::Reader;
use crate::rows::{OutOfService, Run};

pub(super) fn operations() -> Vec<Operation> {
    let about_reports =
        "List jobs with their results, their schedules, their recent slots and their missed runs.";
    vec![
        Operation::read("/v1/jobs/list", "List the latest run of each job.", list),
        Operation::read("/v1/jobs/runs", "List the runs of a job, newest first.", runs)
            .refuses(&[Code::ClassMismatch]),
        Operation::read("/v1/jobs/results", "List jobs with their latest run and latest success.", results),
        Operation::read("/v1/jobs/reports", about_reports, reports),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListRuns {
    /// The key.
    key: Name,
    /// To get the next page, set this to the `epoch` of the last item of the previous page.
    after: Option<Digits>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

list_requests! {
    struct ListResults {
        /// Return only jobs that have a `failure` and are not paused.
        failed: Option<bool>,
        /// Return only keys that start with this prefix.
        prefix: Option<Prefix>,
        /// To get the next page, set this to the `key` of the last item of the previous page.
        after: Option<Name>,
    }

    struct ListReports {
        /// Return only jobs that have a `missed` slot, without their results.
        missed: Option<bool>,
        /// Return only keys that start with this prefix.
        prefix: Option<Prefix>,
        /// To get the next page, set this to the `key` of the last item of the previous page.
        after: Option<Name>,
    }
}

objects! {
    struct Job(result: JobResult) {
        /// The key.
        key: Name = Name(result.newest.key.clone()),
        ..result: Results = Results::new(result),
    }

    struct Results(result: JobResult) {
        /// The latest run.
        newest: Run = Run::new(result.newest),
        /// The latest successful run.
        success: Option<Run> = result.success.map(Run::new),
        /// The number of waiters.
        waiting: u32 = result.waiting,
        /// The latest failed run. Absent if the same slot or a newer slot has succeeded since then.
        failure: Option<Run> = result.failure.map(Run::new),
        /// Present while the job is paused. A paused job starts no new runs.
        paused: Option<OutOfService> = result.paused.map(OutOfService::new),
    }

    /// A job that has run, or that is expected to.
    pub(super) struct ReportedJob(job: views::Job) {
        /// The key.
        key: Name = Name(job.key),
        ..report: JobReport = job.report.as_ref().map(JobReport::new).unwrap_or_default(),
        ..result: Option<Results> = job.result.map(Results::new),
    }
}

async fn list(reader: Reader, request: ListPrefix) -> Found<Page<Run>> {
    let (reader, (prefix, after, rows)) = request.range(reader);
    page(reader.fetch(Query::ListJobs { prefix, after, rows }).await?, Run::new)
}

async fn runs(reader: Reader, request: ListRuns) -> Found<Page<Run>> {
    let (key, before, rows) = (request.key.0, request.after.map(|epoch| Epoch(epoch.0)), rows(request.limit));
    page(reader.at(request.consistency).fetch(Query::ListRuns { key, before, rows }).await?, Run::new)
}

async fn results(reader: Reader, request: ListResults) -> Found<Page<Job>> {
    let ((reader, rows), failed) = (request.scope(reader), request.failed == Some(true));
    let (prefix, after) = (request.prefix.and_then(|prefix| prefix.0), request.after.map(|key| key.0));
    page(reader.fetch(Query::ListJobResults { failed, prefix, after, rows }).await?, Job::new)
}

async fn reports(reader: Reader, request: ListReports) -> Found<Page<ReportedJob>> {
    let (reader, rows) = request.scope(reader);
    let range = (request.prefix.and_then(|prefix| prefix.0), request.after.map(|key| key.0), rows);
    let jobs = match request.missed {
        Some(true) => views::missed_jobs(&reader, range).await,
        _ => views::jobs(&reader, None, range).await,
    };
    page(jobs?, ReportedJob::new)
}
