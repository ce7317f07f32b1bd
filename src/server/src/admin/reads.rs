//! What the administration port reads of the state: the live page and the series of each job, with the rights of its
//! caller, and the number of deadlocks.

use std::fmt::Write as _;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use palisade_client::upstream::read_waits;
use palisade_os::clock;
use palisade_proxy::page::{self, Access, Host, Unanswered};
use palisade_types::findings::JobResult;
use palisade_types::{Caller, Reply, ShardId};
use palisade_wire::Query;

use super::port::Origin;
use super::{CoreView, Cores, request};
use crate::inbox::Event;
use crate::metrics::{self, escaped};

/// So many jobs of each shard have series of their own, the first by key.
const JOBS_WITH_SERIES: u32 = 500;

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
        Err(why) => Access::Unauthenticated(why.clone()),
        Ok(_) if cores[0].guard().hides_values() => Access::NoValues,
        Ok(_) => Access::All,
    };
    let own = cores.running().map(|core| core.shard).collect();
    let host = Host { node: cores[0].node, shards: cores[0].shards, own };
    let admit = move |shard| {
        let core = cores.iter().find(|core| core.shard == shard).cloned();
        let core = core.ok_or_else(|| Unanswered::Unavailable("the shard is not on this node".to_owned()))?;
        Ok((core, caller.clone().map_err(Unanswered::Unauthenticated)?))
    };
    let ask = move |shard, query| {
        let admitted = admit(shard);
        async move {
            let (core, caller) = admitted?;
            read(&core, caller, query).await
        }
    };
    let other = "this is a node's admin port, not its HTTP API; hint: the web UI is at /\n";
    page::answer_within(access, request, host, ask)
        .await
        .unwrap_or_else(|| (StatusCode::NOT_FOUND, other).into_response())
}

/// Appends the numbers of deadlocks in these shards. Like the number of waiters, they cover all keys and name none, so
/// they need no permission to read.
pub(super) async fn render_deadlocks(cores: &[&CoreView], out: &mut String) {
    let Some(first) = cores.first() else { return };
    let shards: Vec<ShardId> = cores.iter().map(|core| core.shard).collect();
    let ask = |shard, query| async move {
        let core = cores.iter().find(|core| core.shard == shard).ok_or(())?;
        let Query::ListWaits { from, .. } = query else { return Err(()) };
        request(core, |reply| Event::Waits(from, reply)).await.map_err(drop)
    };
    let Ok(graph) = read_waits((&shards, first.shards), None, ask, |_| ()).await else { return };
    let (certain, possible) = graph.value.certain_and_possible_deadlocks();
    for (name, help, found) in [
        ("palisade_deadlocks", "Certain deadlocks: cycles of holders that wait for each other.", certain),
        ("palisade_possible_deadlocks", "Stalled cycles of waits whose holders may just be slow.", possible),
    ] {
        metrics::header(out, name, "gauge", help);
        // Writing to a String cannot fail.
        let _ = writeln!(out, "{name} {}", found.len());
    }
}

/// The jobs of one shard that the caller may read.
async fn jobs_of(core: &CoreView, caller: &Arc<Caller>) -> Vec<JobResult> {
    let mut jobs: Vec<JobResult> = Vec::new();
    // A page ends with each prefix that may be read.
    while let left @ 1.. = JOBS_WITH_SERIES - jobs.len() as u32 {
        let after = jobs.last().map(|job| job.newest.key.clone());
        let query = Query::ListJobResults { failed: false, prefix: None, after, rows: left };
        let Ok(Reply::JobResults { rows, more, .. }) = read(core, Arc::clone(caller), query).await else {
            break;
        };
        jobs.extend(rows);
        if !more {
            break;
        }
    }
    jobs
}

/// Appends the series of the jobs that the caller may read.
pub(super) async fn render_jobs(cores: Vec<&CoreView>, caller: Arc<Caller>, out: &mut String) {
    let mut jobs = Vec::new();
    for core in cores {
        jobs.extend(jobs_of(core, &caller).await);
    }
    let mut series = |name: &str, help: &str, value: &dyn Fn(&JobResult) -> Option<u64>| {
        metrics::header(out, name, "gauge", help);
        for (job, value) in jobs.iter().filter_map(|job| Some((job, value(job)?))) {
            // Writing to a String cannot fail.
            let _ = writeln!(out, r#"{name}{{key="{}"}} {value}"#, escaped(&job.newest.key));
        }
    };
    let now = clock::wall_ms();
    series(
        "palisade_job_failed",
        "1 if the job counts as failed. A paused job never counts as failed.",
        &|job| Some(job.has_failed().into()),
    );
    series("palisade_job_paused", "1 if the job is paused.", &|job| Some(job.paused.is_some().into()));
    series(
        "palisade_job_first_run_timestamp_seconds",
        "Unix time of the first run of a job that has never succeeded.",
        &|job| Some(now.saturating_sub(job.first_run_ago_ms?) / 1_000),
    );
    series("palisade_job_last_success_timestamp_seconds", "Unix time of the job's last success.", &|job| {
        Some(now.saturating_sub(job.success.as_ref()?.ago_ms) / 1_000)
    });
}
