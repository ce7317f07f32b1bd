//! A candidate whose work runs on the caller's thread.

use std::time::Duration;

use super::{Leadership, SessionBuilder, Thread};
use crate::{Canceller, LeadError, Leader, LostReason};

/// A candidate that campaigns in an election repeatedly. Created by [`SessionBuilder::lead`]. See [`crate::Candidate`].
#[must_use = "this does nothing until `run` is called"]
#[derive(Debug)]
pub struct Candidate {
    pub(super) inner: crate::Candidate,
    pub(super) thread: Thread,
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

    /// Calls `tell` with the current leader or `None`, and again when it changes. See [`crate::Candidate::on_leader`].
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
        self.inner.run_here(|inner| {
            let leadership = Leadership { inner, thread: self.thread.clone() };
            (on_elected(&leadership), leadership.inner)
        })
    }
}
