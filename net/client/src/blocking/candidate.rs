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
    builders! { SessionBuilder:
        fn lead(Self, election: impl Into<String>, value: impl Into<Vec<u8>>) -> Candidate;
    }
}

impl Candidate {
    setters! { Candidate:
        fn max_hold(time: Duration);
        /// `tell` runs on the caller's thread.
        fn on_lost(tell: impl FnMut(LostReason) + Send + 'static);
        fn on_leader(tell: impl FnMut(Option<&Leader>) + Send + 'static);
    }
    getters! { Candidate: fn canceller(&Self) -> Canceller; }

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
