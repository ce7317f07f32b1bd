//! Takes places of pools and jobs out of service, and returns them.

use palisade_client_core::CallRequest;
use palisade_types::{LogIndex, PoolSize, ServiceOrder, shard_of};

use super::Operator;
use crate::error::{CallError, name};
use crate::scatter::bad;

/// How often an order to take something out is sent, while others return things in the same shard.
const ATTEMPTS: u32 = 20;

impl Operator {
    /// Takes a place of a pool out of service, for example a broken GPU. The place is granted to nobody until
    /// [`Operator::undrain`]. Its present holder keeps it until it finishes. Returns the revision at which it was drained.
    ///
    /// A place that is drained already keeps its first reason. The order shows in the audit and in
    /// [`crate::PoolRow::drained`], but not in [`crate::Client::operator_acts`].
    ///
    /// # Errors
    /// [`CallError::Refused`] with `BadRequest` when there is no such pool or place, with `QuotaExceeded` when 1,000
    /// places are drained, and with `NotYet` while a node runs an older release; as [`crate::Client::describe`].
    pub async fn drain(&self, pool: &str, place: u16, reason: &str) -> Result<LogIndex, CallError> {
        self.set_service(pool, Some(place), false, reason).await
    }

    /// Returns a drained place to service. The first waiter gets it, if it is free.
    ///
    /// # Errors
    /// As [`Operator::drain`]; with `BadRequest` also when the place was drained again during this call.
    pub async fn undrain(&self, pool: &str, place: u16, reason: &str) -> Result<LogIndex, CallError> {
        self.set_service(pool, Some(place), true, reason).await
    }

    /// Pauses a job: no new run starts until [`Operator::resume`], and a run in progress finishes. Callers that wait, and
    /// later ones, get an error for which [`crate::OnceError::is_paused`] is true. Returns the revision of the pause.
    ///
    /// # Errors
    /// As [`Operator::drain`], when the key is not a job.
    pub async fn pause(&self, job: &str, reason: &str) -> Result<LogIndex, CallError> {
        self.set_service(job, None, false, reason).await
    }

    /// Ends the pause of a job. This starts nothing: a slot that was missed runs when a caller asks for it.
    ///
    /// # Errors
    /// As [`Operator::undrain`].
    pub async fn resume(&self, job: &str, reason: &str) -> Result<LogIndex, CallError> {
        self.set_service(job, None, true, reason).await
    }

    async fn set_service(
        &self,
        key: &str,
        place: Option<u16>,
        in_service: bool,
        reason: &str,
    ) -> Result<LogIndex, CallError> {
        let (key, reason) = (name("key", key)?, name("reason", reason)?);
        if let Some(place) = place.filter(|place| *place >= PoolSize::MAX.get()) {
            return Err(bad(format!(
                "no pool has a place {place}: the highest is {}",
                PoolSize::MAX.get() - 1
            )));
        }
        let home = self.client.shard(shard_of(&key, self.client.shards().await?));
        let mut order =
            ServiceOrder { key, place, in_service, as_of: LogIndex(0), by: self.by.clone(), reason };
        // A return that is overtaken would undo a newer order for the same place or job, so it is not sent again.
        let mut left = if in_service { 1 } else { ATTEMPTS };
        loop {
            // This read needs no permission.
            order.as_of = home.whoami().await?.read.revision;
            left -= 1;
            match self.client.operate(CallRequest::SetService(Box::new(order.clone()))).await {
                Err(CallError::Refused(refusal)) if left > 0 && refusal == ServiceOrder::overtaken() => {}
                done => return done,
            }
        }
    }
}
