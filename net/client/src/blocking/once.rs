//! Blocking versions of the calls that run a job once per slot.

use std::ops::Deref;
use std::time::Duration;

use super::{Guard, JobRequest, Session, Thread, Watchers};
use crate::jobs::once::{Running, skipped};
use crate::{AcquireError, CallError, Once, OnceError, SlotRun, Turn};

impl Session {
    builders! { Session: fn job(&Self, key: impl Into<String>, slot: impl Into<String>) -> JobRequest; }

    /// Runs `work` unless this slot of the job has already succeeded. Call it on every host that can run the job. See
    /// [`crate::Session::once`] for the guarantees.
    ///
    /// The client cannot interrupt `work` when the lock is lost. Long-running work must check `is_valid` or use
    /// [`Guard::on_lost`].
    ///
    /// ```no_run
    /// # fn example(session: palisade_client::blocking::Session) -> Result<(), Box<dyn std::error::Error>> {
    /// # fn report(_: &palisade_client::Fence) -> std::io::Result<()> { Ok(()) }
    /// session.once("nightly-report", "2026-03-01", |run| report(run.fence()))?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns a [`OnceError`], which says whether the work ran.
    pub fn once<T, E>(
        &self,
        key: impl Into<String>,
        slot: impl Into<String>,
        work: impl FnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        self.job(key, slot).run(work)
    }
}

impl JobRequest {
    setters! { JobRequest:
        fn tries(tries: u16);
        fn retry_after(pause: Duration);
        fn schedule(schedule: &crate::Schedule);
        fn max_hold(time: Duration);
        fn on_pause(tell: impl FnMut(&SlotRun, Duration) + Send + 'static);
    }

    /// Runs `work` unless the slot has already succeeded. An error from `work` is recorded as exit status 1. See
    /// [`Session::once`].
    ///
    /// # Errors
    /// Returns a [`OnceError`], which says whether the work ran.
    pub fn run<T, E>(mut self, work: impl FnOnce(&Run) -> Result<T, E>) -> Result<Once<T>, OnceError<E>> {
        self.inner.0.has_closure = true;
        match self.begin()? {
            Turn::Over(last) => skipped(last),
            Turn::Run(run) => {
                let running = Running::begin(&run.guard.inner, run.may_repeat)?;
                let result = running.block.call(|| work(&run)).map_err(OnceError::Lost)?;
                drop(run.guard.watchers);
                run.guard.thread.block_on(running.end(result))
            }
        }
    }

    /// Blocks until this session may run the slot, or until the slot needs no further run. Use it when the work does
    /// not fit in a closure.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::JobRequest::begin`].
    pub fn begin(self) -> Result<Turn<Run>, AcquireError> {
        let JobRequest { inner, thread } = self;
        Ok(match thread.block_on(inner.begin())? {
            Turn::Run(run) => {
                let guard = Guard { watchers: Watchers::default(), inner: run.guard, thread };
                Turn::Run(Run { guard, slot: run.slot, may_repeat: run.may_repeat })
            }
            Turn::Over(last) => Turn::Over(last),
        })
    }
}

/// A run of a job's slot, in progress on this host. Dereferences to a [`Guard`], which has the fence and the job's
/// note. See [`crate::Run`].
#[must_use = "a run that is dropped has no result, and the slot may run again"]
#[derive(Debug)]
pub struct Run {
    guard: Guard,
    slot: palisade_types::Name,
    may_repeat: bool,
}

impl Deref for Run {
    type Target = Guard;

    fn deref(&self) -> &Guard {
        &self.guard
    }
}

impl Run {
    /// Returns the name of the slot.
    pub fn slot(&self) -> &str {
        &self.slot
    }

    /// Records the run's exit status (0 for success), and releases the job's lock. Call it when the work has ended.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Run::finish`].
    pub fn finish(self, status: u8) -> Result<(), CallError> {
        let (thread, run) = self.into_async();
        thread.block_on(run.finish(status))
    }

    /// Records the exit status of a run that was stopped from outside. Such a run usually does not count as an attempt.
    /// See [`crate::Run::stopped`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Run::finish`].
    pub fn stopped(self, status: u8) -> Result<(), CallError> {
        let (thread, run) = self.into_async();
        thread.block_on(run.stopped(status))
    }

    /// This also cancels the callbacks of [`Guard::on_lost`].
    fn into_async(self) -> (Thread, crate::Run) {
        (
            self.guard.thread,
            crate::Run { guard: self.guard.inner, slot: self.slot, may_repeat: self.may_repeat },
        )
    }
}
