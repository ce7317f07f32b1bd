//! Reads the schedules of jobs, with their recent slots.

use palisade_client_core::Query;
use palisade_types::schedules::JobRecord;

use super::reads::range;
use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::jobs::reports::JobReport;
use crate::views::{Page, Source};

impl Client {
    /// Lists one page of the jobs under `prefix`, each with its schedule and its recent slots, starting after the key
    /// `after`. Use it to find runs that did not happen. The page includes jobs that are expected, but have never run.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn job_reports(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<JobReport>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        let query = Query::ListJobRecords { expected: false, prefix, after, rows };
        let Page::<JobRecord> { rows, more, read } = self.fetch(query).await?;
        Ok(Page { rows: rows.into_iter().map(JobReport::from).collect(), more, read })
    }
}
