//! How a request for a slot waits while the cluster is unavailable.

use std::time::Duration;

use palisade_types::{Key, Name, Time};

use super::schedule::Schedule;
use super::start::Start;
use super::updates;
use crate::errors::error::{CallError, bad, name};
use crate::sessions::source::Source;
use crate::system::clock;

pub(super) struct Outage<'a> {
    source: &'a Source,
    key: Key,
    began: Time,
    /// The request's wait, or less if the next slot is due sooner.
    longest: Duration,
    is_told: bool,
}

impl<'a> Outage<'a> {
    pub(super) fn new(source: &'a Source, key: Key, longest: Duration) -> Outage<'a> {
        Outage { source, key, began: clock::now(), longest, is_told: false }
    }

    /// Returns the error, unless the call that it ended should be repeated.
    pub(super) async fn outlast(&mut self, error: CallError) -> Result<(), CallError> {
        if !matches!(error, CallError::Unavailable { .. }) || clock::now().since(self.began) >= self.longest {
            return Err(error);
        }
        if !std::mem::replace(&mut self.is_told, true) {
            tracing::warn!(key = self.key.as_str(), %error, "a job is waiting for the cluster");
        }
        self.source.rest(self.source.shared().given.backoff_min).await
    }

    /// Replaces the schedule's present slot by the one that the job's record asks for, and returns the schedule that
    /// names it. Any other slot is a run that is being caught up, and stays.
    pub(super) async fn start_by(
        &mut self,
        schedule: Schedule,
        slot: &mut Name,
    ) -> Result<Schedule, CallError> {
        let time = clock::wall();
        let Some(alone) = Start::new(&schedule, time, None).ok().filter(|it| it.slot == slot.as_str()) else {
            return Ok(schedule);
        };
        self.longest = self.longest.min(alone.next_in);
        let record = loop {
            match updates::read(self.source.shared(), &self.key).await {
                Ok(record) => break record,
                Err(error) => self.outlast(error).await?,
            }
        };
        let start = Start::new(&schedule, time, record.as_ref()).map_err(bad)?;
        if let Some(notice) = start.notice() {
            tracing::warn!(key = self.key.as_str(), "{notice}");
        }
        *slot = name("slot", &start.slot)?;
        Ok(start.schedule)
    }
}
