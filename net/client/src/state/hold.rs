//! Whether a grant is still held. The answers use the clock, so they are right after a pause even if the driver has not
//! run yet.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use palisade_types::Time;
use tokio::task::coop::cooperative;

use crate::errors::error::LostReason;
use crate::state::claim::Report;
use crate::state::command::Lease;
use crate::system::clock;

/// A view of a grant. Unlike a guard, it does not keep the grant or its session alive.
#[derive(Clone)]
pub(crate) struct Hold {
    pub(crate) report: Arc<Report>,
    pub(crate) lease: Arc<Lease>,
    /// When its longest hold ends.
    pub(crate) until: Time,
}

impl Hold {
    /// Why the work under this grant must stop: the grant is lost, or its session is closing.
    pub(crate) fn reason_to_stop(&self, now: Time) -> Option<LostReason> {
        self.report.lost_now().or_else(|| self.unreported(now))
    }

    /// The reasons that hold before the driver has reported them.
    fn unreported(&self, now: Time) -> Option<LostReason> {
        let overheld = (now >= self.until).then_some(LostReason::MaxHold);
        overheld.or_else(|| self.lease.signal()).or_else(|| self.lease.loss(now))
    }

    /// Waits for a [`Hold::reason_to_stop`]. It may be ready again and again, so it makes a loop around it yield.
    pub(crate) async fn lost(self) -> LostReason {
        let mut reported = pin!(self.report.lost());
        cooperative(poll_fn(|context| match reported.as_mut().poll(context) {
            Poll::Pending => self.unreported(clock::now()).map_or(Poll::Pending, Poll::Ready),
            ready => ready,
        }))
        .await
    }
}
