//! Takes pool places and jobs out of service, and returns them to service.

use palisade_client_core::CallRequest;
use palisade_types::{PoolSize, Revision, ServiceOrder, shard_of};

use super::Operator;
use crate::errors::error::{CallError, bad, name};

/// How often an order to take something out is sent, while others return things in the same shard.
const ATTEMPTS: u32 = 20;

impl Operator {
    /// Takes a place in a pool out of service, such as a broken GPU, and returns the revision at which the place was
    /// drained.
    ///
    /// The place is not granted again until [`Operator::undrain`] is called. The current holder keeps the place until
    /// it finishes.
    ///
    /// A place that is already drained keeps its original reason. The action appears in the audit log, in
    /// [`crate::PoolRow::drained`] and in [`crate::Client::actions`].
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `BadRequest` if there is no such pool or place, or with `QuotaExceeded` if
    /// 1,000 places are already drained. Also fails for the same reasons as [`crate::Client::describe`].
    pub async fn drain(&self, pool: &str, place: u16, reason: &str) -> Result<Revision, CallError> {
        self.set_service(pool, Some(place), false, reason).await
    }

    /// Returns a drained place to service. If the place is free, the first waiter gets it.
    ///
    /// # Errors
    /// Fails with `BadRequest` if the place was drained again during this call. Also fails for the same reasons as
    /// [`Operator::drain`].
    pub async fn undrain(&self, pool: &str, place: u16, reason: &str) -> Result<Revision, CallError> {
        self.set_service(pool, Some(place), true, reason).await
    }

    /// Pauses a job, and returns the revision of the pause.
    ///
    /// No new run starts until [`Operator::resume`] is called, but a run in progress can finish. Waiting callers and
    /// later callers get an error for which [`crate::OnceError::is_paused`] returns `true`.
    ///
    /// # Errors
    /// Fails with `BadRequest` if the key is not a job. Also fails for the same reasons as [`Operator::drain`].
    pub async fn pause(&self, job: &str, reason: &str) -> Result<Revision, CallError> {
        self.set_service(job, None, false, reason).await
    }

    /// Resumes a paused job. This does not start a run: a missed slot runs only when a caller requests it.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::undrain`].
    pub async fn resume(&self, job: &str, reason: &str) -> Result<Revision, CallError> {
        self.set_service(job, None, true, reason).await
    }

    async fn set_service(
        &self,
        key: &str,
        place: Option<u16>,
        in_service: bool,
        reason: &str,
    ) -> Result<Revision, CallError> {
        let (key, reason) = (name("key", key)?, name("reason", reason)?);
        if let Some(place) = place.filter(|place| *place >= PoolSize::MAX.get()) {
            return Err(bad(format!(
                "invalid place {place}: the highest possible place in a pool is {}",
                PoolSize::MAX.get() - 1
            )));
        }
        let home = self.client.shard(shard_of(&key, self.client.shards().await?));
        let mut order =
            ServiceOrder { key, place, in_service, as_of: Revision(0), by: self.by.clone(), reason };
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
