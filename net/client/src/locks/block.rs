//! Runs the application's work under its grants. Every wrapper uses a [`Block`]: `locked`, jobs and candidates.

use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use palisade_types::Class;

use crate::errors::error::{CallError, LostReason};
use crate::locks::guard::Guard;
use crate::sessions::shared::Shared;
use crate::state::caller::enclose;
use crate::state::claim::{IS_INTERRUPTING, LOSSES_SEEN};
use crate::state::hold::Hold;
use crate::state::open_blocks::BlockId;
use crate::system::clock;

/// Work that is running under grants. Closing waits until this value is dropped.
pub(crate) struct Block {
    shared: Arc<Shared>,
    id: BlockId,
    holds: Arc<[Hold]>,
    /// It is a candidate's work, which is no call of a job.
    is_term: bool,
    has_seen_loss: AtomicBool,
}

impl Block {
    /// There must be at least one guard, and all must belong to one session.
    pub(crate) fn open(guards: &[Guard]) -> Block {
        Block::open_as(guards, false)
    }

    pub(crate) fn open_as(guards: &[Guard], is_job: bool) -> Block {
        let (session, holds) = (guards[0].handle(), Arc::from_iter(guards.iter().map(Guard::hold)));
        let shared = Arc::clone(&session.shared);
        let id = (session.tag, shared.next_tag());
        shared.blocks.insert(id, Arc::clone(&holds), is_job);
        // A close sets its deadline before it looks for blocks, so either it sees this block, or the block sees it.
        let is_term = guards[0].class == Class::Election;
        if session.closing_scope().is_some() && (is_job || is_term || !session.grants_locks()) {
            holds.iter().for_each(|hold| hold.report.ask_to_stop(LostReason::Closed));
        }
        Block { shared, id, holds, is_term, has_seen_loss: AtomicBool::new(false) }
    }

    /// Makes closing wait for a plain guard, until its grant has ended.
    pub(crate) fn open_until_released(guard: &Guard) {
        let (block, report) = (Block::open(std::slice::from_ref(guard)), guard.report());
        guard.handle().shared.runtime.spawn(async move {
            report.ended().await;
            drop(block);
        });
    }

    pub(crate) fn reason_to_stop(&self) -> Option<LostReason> {
        let now = clock::now();
        self.holds.iter().find_map(|hold| hold.reason_to_stop(now))
    }

    /// Calls `work`, unless there is already a reason to stop.
    pub(crate) fn call<T>(&self, work: impl FnOnce() -> T) -> Result<T, LostReason> {
        self.reason_to_stop().map_or(Ok(()), Err)?;
        let seen = LOSSES_SEEN.get();
        let value = enclose(self.holds.iter().filter_map(|hold| hold.report.id.get()), work);
        if LOSSES_SEEN.get() != seen {
            self.has_seen_loss.store(true, Ordering::Relaxed);
        }
        Ok(value)
    }

    /// Returns the reason to stop if the work may have seen it. Such work can return normally when it is half done.
    pub(crate) fn interruption(&self) -> Option<LostReason> {
        let was_seen =
            |hold: &Hold| hold.report.was_loss_seen() || hold.lease.was_loss_seen.load(Ordering::Acquire);
        let may_know = self.has_seen_loss.load(Ordering::Relaxed) || self.holds.iter().any(was_seen);
        may_know.then(|| self.reason_to_stop()).flatten()
    }

    /// Polls `work` until it is ready, but never after there is a reason to stop.
    pub(crate) async fn drive<T>(&self, work: impl Future<Output = T>) -> Result<T, LostReason> {
        let (mut work, mut losses) = (pin!(Some(work)), None::<FuturesUnordered<_>>);
        let unfinished = OnDrop(Some(|| {
            // A task is dropped later than the work that owns it, and so outside of `IS_INTERRUPTING`.
            self.holds
                .iter()
                .filter(|hold| hold.report.is_stopping())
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

    /// Returns why the work is not a success: its grants did not last until now, or it was interrupted.
    pub(crate) fn end(self) -> Option<LostReason> {
        let now = clock::now();
        self.holds.iter().find_map(|hold| hold.lapse(now)).or_else(|| self.interruption())
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if IS_INTERRUPTING.get() {
            self.holds.iter().for_each(|hold| hold.report.interrupt());
        }
        if !self.is_term && self.interruption().is_some_and(|reason| reason.is_close()) {
            self.shared.blocks.cut_jobs_short(self.id.1);
        }
        self.shared.blocks.remove(self.id);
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
