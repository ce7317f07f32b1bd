//! A candidate whose work runs on the caller's thread.

use std::time::Duration;

use super::{Leadership, SessionBuilder, Thread, Watchers};
use crate::{CallError, Canceller, LeadError, Leader, LostReason};

/// How long a canceled candidate renews its session while its work is still running.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// A candidate that campaigns in an election repeatedly. Created by [`SessionBuilder::lead`]. See [`crate::Candidate`].
#[must_use = "this does nothing until `run` is called"]
pub struct Candidate {
    inner: crate::Candidate,
    thread: Thread,
}

impl SessionBuilder {
    /// Prepares a [`Candidate`], for a service that must lead again after any outage. See
    /// [`crate::SessionBuilder::lead`].
    pub fn lead(self, election: impl Into<String>, value: impl Into<Vec<u8>>) -> Candidate {
        Candidate { inner: self.inner.lead(election, value), thread: self.thread }
    }
}

impl Candidate {
    /// Ends each leadership after this time. See [`crate::FencedRequest::max_hold`].
    pub fn max_hold(self, time: Duration) -> Candidate {
        Candidate { inner: self.inner.max_hold(time), ..self }
    }

    /// Calls `tell` on the caller's thread when a leadership is lost, after the work has returned.
    pub fn on_lost(self, tell: impl FnMut(LostReason) + Send + 'static) -> Candidate {
        Candidate { inner: self.inner.on_lost(tell), ..self }
    }

    /// Calls `tell` with the current leader or `None`, and again on every change. See [`crate::Candidate::on_leader`].
    pub fn on_leader(self, tell: impl FnMut(Option<&Leader>) + Send + 'static) -> Candidate {
        Candidate { inner: self.inner.on_leader(tell), ..self }
    }

    /// Returns a handle that stops [`Candidate::run`]. Use the handle from another thread, or from the work itself.
    pub fn canceller(&self) -> Canceller {
        self.inner.canceller()
    }

    /// Campaigns repeatedly, and runs `on_elected` each time this candidate wins. See [`crate::Candidate::run`].
    ///
    /// The client cannot interrupt `on_elected`, so the closure must return once [`Leadership::lost_within`] or
    /// `is_valid` reports a loss. The closure sees a cancellation as [`LostReason::ShuttingDown`].
    ///
    /// A canceled candidate keeps the leadership until the closure returns. After 10 s the client stops renewing, so
    /// the next leader begins when the lease has ended.
    ///
    /// # Errors
    /// Returns a [`LeadError`] if the work fails or the candidate cannot continue. The candidate has resigned by then.
    pub fn run<E>(
        self,
        mut on_elected: impl FnMut(&Leadership) -> Result<(), E>,
    ) -> Result<(), LeadError<E>> {
        let Candidate { mut inner, thread } = self;
        if thread.is_missing() {
            return Err(LeadError::Campaign(CallError::Stopped));
        }
        let end = loop {
            let leadership = match thread.block_on(inner.elected()) {
                Ok(inner) => Leadership { inner, thread: thread.clone() },
                Err(end) => break end,
            };
            let watchers = leadership.lose_when_cancelled(inner.canceller());
            let worked = on_elected(&leadership);
            drop(watchers);
            let term = thread.block_on(inner.resign(leadership.inner));
            if let Err(error) = inner.conclude(term, worked) {
                break Err(error);
            }
        };
        thread.block_on(inner.close(end))
    }
}

impl Leadership {
    /// Tells the work of a cancellation, until the result is dropped. The key stays held while the work stops.
    fn lose_when_cancelled(&self, canceller: Canceller) -> Watchers {
        let session = crate::Session { handle: self.handle().clone() };
        let report = self.report();
        let task = self.thread.spawn(async move {
            canceller.ended().await;
            report.lose(LostReason::ShuttingDown);
            tokio::time::sleep(STOP_WITHIN).await;
            // The candidate closes the session when the work has returned.
            let _ = session.shut_down(Duration::ZERO).await;
        });
        Watchers(vec![task.abort_handle()].into())
    }
}
