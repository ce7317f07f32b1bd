//! Reads a job's record for its hosts, and tells the cluster of its schedule and of the trouble with its runs.

use std::sync::Arc;

use palisade_client_core::{CallRequest, Query, ReadFrom};
use palisade_types::schedules::{JobChange, JobRecord, JobUpdate};
use palisade_types::{Key, Reply, Revision};

use super::schedule::Schedule;
use crate::cluster::client::Client;
use crate::errors::error::{CallError, name};
use crate::sessions::shared::Shared;
use crate::state::command::Work;

fn update(key: Key, change: JobChange) -> CallRequest {
    CallRequest::UpdateJob(Box::new(JobUpdate { key, change }))
}

async fn call(shared: &Shared, request: CallRequest) -> Result<Reply, CallError> {
    shared.ask(|reply| Work::Call { shard: None, request: Box::new(request), reply }).await
}

/// Stores a schedule in the background. The request is on its way before the result of the run can be.
pub(crate) fn announce(shared: &Arc<Shared>, key: &Key, schedule: &Schedule) {
    let Some(change) = schedule.announcement(true) else { return };
    let (own, request) = (Arc::clone(shared), update(key.clone(), change));
    let mut storing = Box::pin(async move { drop(call(&own, request).await) });
    if futures_util::FutureExt::now_or_never(&mut storing).is_none() {
        shared.runtime.spawn(storing);
    }
}

/// Reads a job's record with the permission that its hosts have. Only an outage is an error, because the request for the
/// slot reports everything else.
pub(crate) async fn read(shared: &Shared, key: &Key) -> Result<Option<JobRecord>, CallError> {
    let query = Query::JobRecord { key: key.clone() };
    match call(shared, CallRequest::Read { query, from: ReadFrom::Leader }).await {
        Ok(Reply::JobRecords { mut rows, .. }) => Ok(rows.pop()),
        Err(error @ CallError::Unavailable { .. }) => Err(error),
        _ => Ok(None),
    }
}

impl Client {
    /// For `palisade once`.
    #[doc(hidden)]
    pub async fn update_job(&self, key: &str, change: JobChange) -> Result<Revision, CallError> {
        self.operate(update(name("key", key)?, change)).await
    }

    /// For `palisade once`, which may lack the permission to read.
    #[doc(hidden)]
    pub async fn own_job_record(&self, key: &str) -> Result<Option<JobRecord>, CallError> {
        read(&self.shared, &name("key", key)?).await
    }
}
