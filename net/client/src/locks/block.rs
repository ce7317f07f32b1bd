//! Runs the application's work under its grants. Every wrapper uses a [`Block`]: `locked`, jobs and candidates.

use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::pin;
use std::task::{Poll, ready};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::errors::error::{CallError, LostReason};
use crate::locks::guard::Guard;
use crate::state::caller::enclose;
use crate::state::claim::IS_INTERRUPTING;
use crate::state::hold::Hold;
use crate::system::clock;

/// Work that is running under grants.
pub(crate) struct Block {
    holds: Vec<Hold>,
}

impl Block {
    pub(crate) fn open(guards: &[Guard]) -> Block {
        Block { holds: guards.iter().map(Guard::hold).collect() }
    }

    /// Work that ends with such a reason is not a success, because it can return normally when it is half done.
    pub(crate) fn reason_to_stop(&self) -> Option<LostReason> {
        let now = clock::now();
        self.holds.iter().find_map(|hold| hold.reason_to_stop(now))
    }

    /// Calls `work`, unless there is already a reason to stop.
    pub(crate) fn call<T>(&self, work: impl FnOnce() -> T) -> Result<T, LostReason> {
        self.reason_to_stop().map_or(Ok(()), Err)?;
        Ok(enclose(self.holds.iter().filter_map(|hold| hold.report.id.get()), work))
    }

    /// Polls `work` until it is ready, but never after there is a reason to stop.
    pub(crate) async fn drive<T>(&self, work: impl Future<Output = T>) -> Result<T, LostReason> {
        let (mut work, mut losses) = (pin!(Some(work)), None::<FuturesUnordered<_>>);
        let unfinished = OnDrop(Some(|| {
            // A task is dropped later than the work that owns it, and so outside of `IS_INTERRUPTING`.
            self.holds
                .iter()
                .filter(|hold| hold.reason_to_stop(clock::now()).is_some_and(|reason| reason.is_close()))
                .for_each(|hold| hold.report.interrupt());
        }));
        let end = poll_fn(|context| {
            if let Some(Poll::Ready(value)) =
                self.call(|| work.as_mut().as_pin_mut().map(|it| it.poll(context)))?
            {
                return Poll::Ready(Ok(value));
            }
            let losses = losses.get_or_insert_with(|| self.holds.iter().cloned().map(Hold::lost).collect());
            ready!(losses.poll_next_unpin(context)).map_or(Poll::Pending, |reason| Poll::Ready(Err(reason)))
        })
        .await;
        unfinished.disarm();
        // What the work has started may go on, so neither these grants nor those inside it may leave their quarantine.
        if end.is_err() && losses.is_some() {
            self.holds.iter().for_each(|hold| hold.report.interrupt());
            let was_interrupting = IS_INTERRUPTING.replace(true);
            let _restore = OnDrop(Some(|| IS_INTERRUPTING.set(was_interrupting)));
            work.set(None);
        }
        end
    }
}

/// Calls a function at the end of a scope, even if the scope's future is dropped or panics.
pub(crate) struct OnDrop<F: FnOnce()>(pub(crate) Option<F>);

impl<F: FnOnce()> OnDrop<F> {
    pub(crate) fn disarm(mut self) {
        self.0 = None;
    }
}

impl<F: FnOnce()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|call| call());
    }
}

/// Runs `work` on the blocking pool of the caller's runtime, and passes a panic on. An error means that the runtime shut
/// down before the work began.
pub(crate) async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CallError> {
    let span = tracing::Span::current();
    let ended = tokio::task::spawn_blocking(move || span.in_scope(work)).await;
    ended.map_err(|error| error.try_into_panic().map_or(CallError::Stopped, |panic| resume_unwind(panic)))
}
