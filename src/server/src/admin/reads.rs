//! What the administration port reads of this node's state.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use palisade_client::views::Source;
use palisade_client::{CallError, Page};
use palisade_proxy::page::{self, Access, Host};
use palisade_types::findings::JobResult;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::{Caller, Diagnostic, Explain, Key, Reply, ShardId, SlotRun};
use palisade_wire::Query;

use super::port::Origin;
use super::share::Share;
use super::{CoreView, Cores, request};
use crate::inbox::Event;

/// So many jobs of each shard have series of their own.
pub(super) const JOBS_WITH_SERIES: usize = 500;

/// Each page is one short turn of a core.
async fn read(
    core: Option<&CoreView>,
    caller: Option<Arc<Caller>>,
    query: Query,
) -> Result<Reply, Diagnostic> {
    let event = |reply| match caller {
        Some(caller) => Event::Read(Box::new((caller, query)), reply),
        None => Event::Survey(Box::new(query), reply),
    };
    request(core.ok_or("the shard is not on this node")?, event).await.map_err(|(_, why)| why.text)
}

/// Some shards of this node. Without a caller, only waits and jobs can be read, and no permission is checked.
pub(super) struct Local<'a> {
    pub(super) cores: Vec<&'a CoreView>,
    pub(super) caller: Option<&'a Arc<Caller>>,
}

impl Source for Local<'_> {
    type Error = CallError;

    async fn shards(&self) -> Result<u32, CallError> {
        Ok(self.cores.first().map_or(1, |core| core.shards))
    }

    async fn reach(&self) -> Result<Vec<ShardId>, CallError> {
        Ok(self.cores.iter().map(|core| core.shard).collect())
    }

    async fn ask(&self, shard: Option<ShardId>, query: Query) -> Result<Reply, CallError> {
        let core = self.cores.iter().find(|core| shard.is_none_or(|shard| shard == core.shard));
        let answer = read(core.copied(), self.caller.cloned(), query).await;
        answer.map_err(|last| CallError::Unavailable { waited: Duration::ZERO, last })
    }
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
    let ask = move |shard, query| {
        let (core, caller) = (cores.iter().find(|core| core.shard == shard).cloned(), caller.clone());
        async move { read(core.as_ref(), Some(caller.map_err(|denial| denial.text)?), query).await }
    };
    let other = || "this is a node's admin port, not its HTTP API".hint("the web UI is at /");
    page::answer(access, request, host, ask)
        .await
        .unwrap_or_else(|| (StatusCode::NOT_FOUND, format!("{}\n", other())).into_response())
}

/// The jobs of one shard that get series, among those that the caller may read.
pub(super) async fn jobs_of(core: &CoreView, caller: &Arc<Caller>) -> Share<JobResult> {
    let mut jobs = Share::new(JOBS_WITH_SERIES, |job: &JobResult| job.newest.key.as_str());
    let (source, mut after) = (Local { cores: vec![core], caller: Some(caller) }, None);
    loop {
        let is_first = after.is_none();
        let query = Query::ListJobResults { failed: false, prefix: None, after, rows: PAGE_ROWS_MAX };
        let Ok(Page::<JobResult> { rows, more, .. }) = source.fetch(query).await else {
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

/// The jobs of one shard with a missed run that get series, among those that the caller may read.
pub(super) async fn missed_in(core: &CoreView, caller: &Arc<Caller>) -> Vec<Key> {
    let (source, mut readable) = (Local { cores: vec![core], caller: Some(caller) }, Vec::new());
    let keys = Arc::clone(&core.findings().misses.keys);
    for key in keys.iter() {
        let runs = source.fetch::<Page<SlotRun>>(Query::ListRuns { key: key.clone(), before: None, rows: 1 });
        readable.extend(runs.await.ok().map(|_| key.clone()));
    }
    readable
}
