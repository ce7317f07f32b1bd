//! Runs the application's work under the places of a member, as futures or on threads.

use std::fmt::Display;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use std::{slice, thread};

use tokio::sync::oneshot;

use super::member::Member;
use crate::elections::candidate::CancelOnDrop;
use crate::errors::error::{CallError, LostReason};
use crate::locks::block::{Block, OnDrop, on_thread};
use crate::locks::guard::Guard;
use crate::state::caller::enclose;
use crate::state::command::Command;
use crate::system::clock;

impl Member {
    /// Joins the pool, and runs a clone of `work` concurrently for each place that this member holds.
    ///
    /// When a place must move, its guard turns invalid and [`Guard::lost`] completes. The work can still write with its
    /// fence and set the note, and must then return. Only then is the place released. The future of the work is dropped
    /// if the place is really lost, or after [`Member::stop_timeout`].
    ///
    /// If work fails or returns by itself, the member logs a warning, releases that place, and waits 5 s before it takes
    /// another. During an outage, the member keeps retrying.
    ///
    /// After [`crate::Canceller::cancel`] or [`crate::Client::close`], the member leaves the pool, stops all work in the
    /// same way, and returns `Ok`. Dropping the future drops all work.
    ///
    /// # Errors
    /// Fails if the member can never continue, for example because the pool has another size, a permission is missing,
    /// or an operator has evicted the session. All work has ended by then.
    pub async fn run<E: Display>(
        self,
        work: impl AsyncFnOnce(&Guard) -> Result<(), E> + Clone,
    ) -> Result<(), CallError> {
        let timeout = self.stop_timeout;
        self.run_places(move |guard| {
            let (stop, work) = (stop_on_drop(&guard, timeout), work.clone());
            (
                stop,
                async move { while_held(&guard, work(&guard)).await.map_err(|error| format!("{error:#}")) },
            )
        })
        .await
    }

    /// Like [`Member::run`], but runs blocking work on one thread for each place.
    ///
    /// Dropping the future cancels the member, which keeps each place until its work has returned.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Member::run`].
    pub async fn run_blocking<E: Display>(
        self,
        work: impl Fn(&Guard) -> Result<(), E> + Send + Sync + 'static,
    ) -> Result<(), CallError> {
        let _cancel = CancelOnDrop(self.canceller());
        on_thread(move || self.run_here(|guard| work(&guard))).await?
    }

    /// Runs the loop on this thread, and the work of each place on another.
    pub(crate) fn run_here<E: Display>(
        self,
        work: impl Fn(Guard) -> Result<(), E> + Sync,
    ) -> Result<(), CallError> {
        let (runtime, timeout, work) = (self.sessions.shared.runtime.clone(), self.stop_timeout, &work);
        thread::scope(|scope| {
            runtime.block_on(self.run_places(|guard| {
                let (stop, (tell, ended)) = (stop_on_drop(&guard, timeout), oneshot::channel());
                let started = thread::Builder::new().spawn_scoped(scope, move || {
                    let block = Block::open(slice::from_ref(&guard));
                    let call =
                        || block.call(|| work(guard)).unwrap_or(Ok(())).map_err(|error| format!("{error:#}"));
                    let _ = catch_unwind(AssertUnwindSafe(call)).map(|result| tell.send(result));
                });
                let started = started.map(drop).map_err(|error| format!("cannot start a thread: {error}"));
                (stop, async {
                    started.and(ended.await.unwrap_or_else(|_| Err("the work panicked".to_owned())))
                })
            }))
        })
    }
}

/// The result gives the work the signal of a shutdown when it is dropped, and ends the grant `timeout` later.
fn stop_on_drop(guard: &Guard, timeout: Duration) -> OnDrop<impl FnOnce() + use<>> {
    let (report, shared) = (guard.report(), Arc::clone(&guard.handle().shared));
    OnDrop(Some(move || {
        report.lose(LostReason::ShuttingDown);
        // Without a driver the guard is lost already.
        let _ = shared.send(Command::LimitHold(report, clock::now() + timeout));
    }))
}

/// Polls `work` until the grant has ended. Unlike [`Block::drive`], this continues after a signal to stop.
async fn while_held<E>(guard: &Guard, work: impl Future<Output = Result<(), E>>) -> Result<(), E> {
    let (hold, mut work) = (guard.hold(), pin!(work));
    let mut ended = pin!(hold.report.ended());
    poll_fn(|context| match hold.lease.covers(clock::now()) && ended.as_mut().poll(context).is_pending() {
        true => enclose(hold.report.id.get(), || work.as_mut().poll(context)),
        false => Poll::Ready(Ok(())),
    })
    .await
}
