//! Declares when a job must run.

use std::time::Duration;

use palisade_types::schedules::JobChange;
use palisade_types::{Explain, Revision};

use super::operator::Operator;
use crate::errors::error::{CallError, bad};
use crate::jobs::schedule::Schedule;

impl Operator {
    /// Declares when a job must run, so that the cluster reports [missed runs](crate::Client::job_reports). Use it to
    /// set a grace, or for a job whose hosts store no schedule. The job need not have run. Its next run by a schedule
    /// replaces everything except the grace.
    ///
    /// A slot is missed if no run has started `grace` after it was due. With `None`, the grace follows from the job's
    /// recent starts.
    ///
    /// # Errors
    /// Fails with `BadRequest` if the key is a lock, the schedule is never due or its time zone has no name. Also
    /// fails for the same reasons as [`crate::Client::describe`].
    pub async fn expect(
        &self,
        job: &str,
        schedule: &Schedule,
        grace: Option<Duration>,
    ) -> Result<Revision, CallError> {
        schedule.slot().map_err(bad)?;
        let schedule = schedule.stored(grace).ok_or_else(|| bad("the schedule is too long"))?;
        if schedule.zone.is_none() {
            return Err(bad("the time zone has no name".hint("give a zone such as Europe/Berlin")));
        }
        self.client.update_job(job, JobChange::Declare { schedule: Some(schedule) }).await
    }

    /// Stops reporting the missed runs of a job, until it next runs by a schedule.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::expect`].
    pub async fn expect_nothing(&self, job: &str) -> Result<Revision, CallError> {
        self.client.update_job(job, JobChange::Declare { schedule: None }).await
    }

    /// Removes the grace that [`Operator::expect`] has set. The schedule stays until a host stores another.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::expect`].
    pub async fn expect_own_schedule(&self, job: &str) -> Result<Revision, CallError> {
        self.client.update_job(job, JobChange::Undeclare).await
    }
}
