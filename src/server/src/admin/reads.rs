//! What the administration port reads of the state: the live page and the series of each job, with the rights of its
//! caller, and the number of deadlocks.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use palisade_client::JobReport;
use palisade_client::upstream::read_waits;
use palisade_proxy::page::{self, Access, Host, Unanswered};
use palisade_types::findings::JobResult;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::{Caller, Explain, Key, Reply, ShardId};
use palisade_wire::Query;

use super::port::Origin;
use super::share::Share;
use super::{CoreView, Cores, request};
use crate::inbox::Event;

/// So many jobs of each shard have series of their own.
const JOBS_WITH_SERIES: usize = 500;

async fn read(core: &CoreView, caller: Arc<Caller>, query: Query) -> Result<Reply, Unanswered> {
    let answer = request(core, |reply| Event::Read(Box::new((caller, query)), reply)).await;
    answer.map_err(|(_, why)| Unanswered::Unavailable(why.text))
}

pub(super) async fn page(
    State(cores): State<Cores>,
    Extension(origin): Extension<Origin>,
    request: Request,
) -> Response {
    let caller = origin.caller(request.headers());
    let access = match &caller {
        Err(denial) if !denial.is_temporary => Access::Unauthenticated(denial.text.clone()),
        _ if cores[0].guard().hides_values() => Access::NoValues,
        _ => Access::All,
    };
    let own = cores.running().map(|core| core.shard).collect();
    let host = Host { node: cores[0].node, shards: cores[0].shards, own };
    let admit = move |shard| {
        let core = cores.iter().find(|core| core.shard == shard).cloned();
        let core = core.ok_or_else(|| Unanswered::Unavailable("the shard is not on this node".into()))?;
        Ok((core, caller.clone().map_err(|denial| Unanswered::Unavailable(denial.text))?))
    };
    let ask = move |shard, query| {
        let admitted = admit(shard);
        async move {
            let (core, caller) = admitted?;
            read(&core, caller, query).await
        }
    };
    let other = || "this is a node's admin port, not its HTTP API".hint("the web UI is at /");
    page::answer_within(access, request, host, ask)
        .await
        .unwrap_or_else(|| (StatusCode::NOT_FOUND, format!("{}\n", other())).into_response())
}

#[derive(Clone, Copy)]
pub(super) struct DeadlockCounts {
    pub(super) certain: usize,
    pub(super) possible: usize,
    /// The possible deadlocks that do not look like callers taking turns.
    pub(super) suspected: usize,
}

/// Counts the deadlocks in these shards. Like the number of waiters, the counts cover all keys and name none, so they
/// need no permission to read.
pub(super) async fn deadlocks(cores: &[&CoreView]) -> Option<DeadlockCounts> {
    let first = cores.first()?;
    let shards: Vec<ShardId> = cores.iter().map(|core| core.shard).collect();
    let ask = |shard, query| async move {
        let core = cores.iter().find(|core| core.shard == shard).ok_or(())?;
        let Query::ListWaits { from, .. } = query else { return Err(()) };
        request(core, |reply| Event::Waits(from, reply)).await.map_err(drop)
    };
    let graph = read_waits((&shards, first.shards), None, ask, |_| ()).await.ok()?;
    let (certain, possible) = graph.value.certain_and_possible_deadlocks();
    let suspected = possible.iter().filter(|deadlock| !deadlock.looks_like_turns).count();
    Some(DeadlockCounts { certain: certain.len(), possible: possible.len(), suspected })
}

/// The jobs of one shard that get series, among those that the caller may read. Each page is one short turn of a core.
pub(super) async fn jobs_of(core: &CoreView, caller: &Arc<Caller>) -> Share<JobResult> {
    let mut jobs = Share::new(JOBS_WITH_SERIES, |job: &JobResult| job.newest.key.as_str());
    let mut after = None;
    loop {
        let is_first = after.is_none();
        let query = Query::ListJobResults { failed: false, prefix: None, after, rows: PAGE_ROWS_MAX };
        let Ok(Reply::JobResults { rows, more, .. }) = read(core, Arc::clone(caller), query).await else {
            // The page before has shown that there is at least one more job.
            jobs.left_out += usize::from(!is_first);
            return jobs;
        };
        after = rows.last().filter(|_| more).map(|job| job.newest.key.clone());
        jobs.extend(rows);
        if after.is_none() {
            return jobs;
        }
    }
}

/// The jobs whose runs were missed, or whose schedules this node cannot check.
#[derive(Default)]
pub(super) struct Misses {
    /// These two numbers cover all keys and name none, so they need no permission to read.
    pub(super) missed: usize,
    pub(super) not_monitored: usize,
    /// The jobs with a missed run that get series, and that the caller may read.
    pub(super) keys: Vec<Key>,
}

/// Each page is one short turn of a core, and the calendar is searched on another thread.
pub(super) async fn misses(cores: &[&CoreView], caller: &Arc<Caller>) -> Option<Misses> {
    let mut misses = cores.first().map(|_| Misses::default())?;
    for core in cores {
        let (mut after, mut is_over) = (None, false);
        let mut missed = Share::new(JOBS_WITH_SERIES, |key: &Key| key.as_str());
        while !is_over {
            let page = request(core, |reply| Event::ExpectedJobs(after.take(), reply)).await.ok()?;
            let Reply::JobRecords { rows, more, .. } = page else { return None };
            (after, is_over) = (rows.last().map(|record| record.key.clone()), !more);
            let check = move || rows.into_iter().map(JobReport::from).collect::<Vec<_>>();
            let mut reports = tokio::task::spawn_blocking(check).await.ok()?;
            misses.not_monitored += reports.iter().filter(|it| it.not_monitored.is_some()).count();
            reports.retain(|it| it.missed.is_some());
            misses.missed += reports.len();
            missed.extend(reports.into_iter().map(|it| it.key));
        }
        for key in missed.items {
            let query = Query::ListRuns { key: key.clone(), before: None, rows: 1 };
            if let Ok(Reply::Runs { .. }) = read(core, Arc::clone(caller), query).await {
                misses.keys.push(key);
            }
        }
    }
    Some(misses)
}
