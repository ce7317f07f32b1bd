//! How `palisade once` waits while the cluster is unavailable.

use std::cell::Cell;
use std::time::Duration;

use palisade_client::Client;
use palisade_os::{clock, stdio};
use palisade_types::Moment;
use palisade_types::schedules::JobRecord;

use crate::connect;
use crate::exit::Failure;
use crate::output::{span, word};

/// The pause before another attempt.
pub(super) const REST: Duration = Duration::from_millis(200);

pub(super) struct Patience<'a> {
    client: &'a Client,
    key: &'a str,
    began: Moment,
    longest: Duration,
    is_told: Cell<bool>,
}

impl<'a> Patience<'a> {
    pub(super) fn new(client: &'a Client, key: &'a str, longest: Duration) -> Patience<'a> {
        Patience { client, key, began: clock::moment(), longest, is_told: Cell::new(false) }
    }

    pub(super) fn left(&self) -> Duration {
        self.longest.saturating_sub(clock::moment().since(self.began))
    }

    /// Reads the job's record, and waits for the cluster if that is necessary.
    pub(super) async fn record(&self) -> Result<Option<JobRecord>, Failure> {
        match self.client.own_job_record(self.key).await {
            Ok(record) => Ok(record),
            Err(error) => self.outlast(error.into()).await,
        }
    }

    /// Returns the failure, unless it is an outage that ends in time. Returns the job's record then.
    pub(super) async fn outlast(&self, failure: Failure) -> Result<Option<JobRecord>, Failure> {
        let left = self.left();
        let Some(last) = failure.outage.clone().filter(|_| !left.is_zero()) else { return Err(failure) };
        if !self.is_told.replace(true) {
            let (key, left) = (word(self.key), span(left.as_millis() as u64));
            let last = last.message();
            stdio::say(format_args!(
                "palisade: {key}: the cluster is unavailable ({last}); waiting for up to {left}"
            ));
        }
        let reading = async {
            loop {
                tokio::time::sleep(REST).await;
                if let Ok(record) = self.client.own_job_record(self.key).await {
                    return record;
                }
            }
        };
        tokio::time::timeout(left, reading).await.map_err(|_| connect::outage(self.longest))
    }
}
