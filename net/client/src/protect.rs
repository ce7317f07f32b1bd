//! Refuses to start work when too little of the lease is left to finish it. Safety still comes from the
//! fence.

use std::time::Duration;

use palisade_types::Fence;

use crate::error::{LostReason, TooLate};
use crate::lock::Guard;

impl Guard {
    /// Returns the timeout to give the resource for a write that starts now, or zero if the lock is lost.
    ///
    /// The timeout is nine tenths of [`Guard::remaining`], which leaves time for the reply. A timeout makes a late
    /// write less likely, but only the fence prevents one.
    pub fn write_deadline(&self) -> Duration {
        self.remaining() / 10 * 9
    }

    /// Runs `work` with the fence if [`Guard::write_deadline`] is at least `needs`. Use it to avoid starting work that
    /// could outlast the lease.
    ///
    /// Work that has started is not canceled. If the work can stop early, make it watch [`Guard::lost`].
    ///
    /// ```no_run
    /// # async fn example(guard: palisade_client::Guard) -> Result<(), palisade_client::TooLate> {
    /// # async fn book(_: &palisade_client::Fence, _: std::time::Duration) -> u64 { 7 }
    /// let within = std::time::Duration::from_secs(2);
    /// let booked = guard.protect(within, |fence| async move { book(&fence, within).await }).await?;
    /// # let _: u64 = booked;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`TooLate`] without starting the work if too little time is left. A retry after the next renewal may
    /// succeed, unless the lock is lost.
    pub async fn protect<T, F: Future<Output = T>>(
        &self,
        needs: Duration,
        work: impl FnOnce(Fence) -> F,
    ) -> Result<T, TooLate> {
        self.in_time(needs)?;
        Ok(work(self.fence().clone()).await)
    }

    /// Whether so much is left.
    pub(crate) fn in_time(&self, needs: Duration) -> Result<(), TooLate> {
        let left = self.write_deadline();
        match left >= needs && !left.is_zero() {
            true => Ok(()),
            false => Err(TooLate { needs, left, lost: self.lost_by_now() }),
        }
    }
}

/// For [`TooLate`].
pub(crate) struct Why<'a>(pub(crate) &'a Option<LostReason>);

impl std::fmt::Display for Why<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(reason) => write!(f, ", because the lock is lost: {reason}"),
            None => f.write_str("; hint: retry after the next renewal, or use a longer TTL"),
        }
    }
}
