//! Tells the cluster of a job's schedule, and of the trouble with its runs.

use std::sync::Arc;

use palisade_client_core::CallRequest;
use palisade_types::Revision;
use palisade_types::schedules::{JobChange, JobUpdate};

use super::schedule::Schedule;
use crate::cluster::client::Client;
use crate::errors::error::{CallError, name};
use crate::sessions::shared::Shared;
use crate::state::command::Work;

/// What a host that starts a job by this schedule tells the cluster. It is `None` if the schedule is too long to store.
#[doc(hidden)]
pub fn announcement(schedule: &Schedule, replaces: bool) -> Option<JobChange> {
    Some(JobChange::Announce { schedule: schedule.stored(None)?, replaces })
}

fn request(key: &str, change: JobChange) -> Result<CallRequest, CallError> {
    Ok(CallRequest::UpdateJob(Box::new(JobUpdate { key: name("key", key)?, change })))
}

/// Stores a schedule in the background. A failure must not affect any job, not even if a close causes it.
pub(crate) fn announce(shared: &Arc<Shared>, key: &str, schedule: &Schedule) {
    if let Some(Ok(request)) = announcement(schedule, true).map(|change| request(key, change)) {
        let (own, request) = (Arc::clone(shared), Box::new(request));
        shared.runtime.spawn(async move {
            drop(own.ask_aside(|reply| Work::Call { shard: None, request, reply }).await);
        });
    }
}

impl Client {
    /// For `palisade once`.
    #[doc(hidden)]
    pub async fn update_job(&self, key: &str, change: JobChange) -> Result<Revision, CallError> {
        self.operate(request(key, change)?).await
    }
}
