//! Lists jobs with their schedules and their missed runs.

use palisade_types::Reply;
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reads::{Found, Limit, Page, page, rows};
use crate::fields::{Consistency, Name, Prefix, Shard};
use crate::job_report::JobReport;
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::Reader;

pub(super) fn operations() -> Vec<Operation> {
    let summary = "List jobs with their schedules, their recent slots and their missed runs.";
    vec![Operation::read("/v1/jobs/reports", summary, job_reports)]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListReports {
    /// Return only jobs that have a `missed` slot.
    missed: Option<bool>,
    /// Return only keys that start with this prefix.
    prefix: Option<Prefix>,
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    /// To get the next page, set this to the `key` of the last item of the previous page.
    after: Option<Name>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

/// A job that has run, or that is expected to.
#[derive(Serialize, JsonSchema)]
struct ReportedJob {
    /// The key.
    key: Name,
    #[serde(flatten)]
    report: JobReport,
}

async fn job_reports(reader: Reader, request: ListReports) -> Found<Page<ReportedJob>> {
    let (only_missed, most) = (request.missed == Some(true), rows(request.limit));
    let (prefix, mut after) = (request.prefix.and_then(|prefix| prefix.0), request.after.map(|key| key.0));
    let mut jobs = Vec::new();
    loop {
        let rows = if only_missed { palisade_types::limits::PAGE_ROWS_MAX } else { most };
        let query = Query::ListJobRecords { expected: only_missed, prefix: prefix.clone(), after, rows };
        let reply = reader.read_in(request.shards.clone(), request.consistency, query).await?;
        let Reply::JobRecords { read, rows, more } = reply else { return Err(Problem::unexpected()) };
        after = rows.last().map(|record| record.key.clone());
        // It reads files, and searches the calendar.
        let check = move || rows.into_iter().map(palisade_client::JobReport::from).collect::<Vec<_>>();
        let reports = tokio::task::spawn_blocking(check).await.map_err(|_| Problem::unexpected())?;
        let wanted = reports.iter().filter(|it| it.missed.is_some() || !only_missed);
        jobs.extend(wanted.map(|it| ReportedJob { key: Name(it.key.clone()), report: it.into() }));
        if !(only_missed && more && after.is_some()) || jobs.len() > most as usize {
            let more = more || jobs.len() > most as usize;
            jobs.truncate(most as usize);
            return page(read, jobs, more);
        }
    }
}
