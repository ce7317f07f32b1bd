//! Jobs that run once, on the caller's thread.

use std::ops::Deref;
use std::time::Duration;

use super::{Guard, JobRequest, Session, Thread, Watchers};
use crate::once::skipped;
use crate::{AcquireError, CallError, Once, OnceError, SlotRun, Turn};

impl Session {
    /// Runs `work` unless a success of this slot of the job is on record. Call it on every host that could run
    /// the job. [`crate::Session::once`] says what is promised.
    ///
    /// Nothing can interrupt `work` when its lock is lost. Long work checks `is_valid`, or uses [`Guard::on_lost`].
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
    /// [`OnceError`].
    pub fn once<T, E>(
        &self,
        key: impl Into<String>,
        slot: impl Into<String>,
        work: impl FnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        self.job(key, slot).run(work)
    }

    /// Prepares what [`Session::once`] does. Use it to set the wait or the tries, or to report an exit status.
    pub fn job(&self, key: impl Into<String>, slot: impl Into<String>) -> JobRequest {
        JobRequest { inner: self.inner.job(key, slot), thread: self.thread.clone() }
    }
}

impl JobRequest {
    /// Sets how often the slot may begin. Use 1 for work that must not be repeated. See [`crate::JobRequest::tries`].
    pub fn tries(self, tries: u16) -> JobRequest {
        JobRequest { inner: self.inner.tries(tries), ..self }
    }

    /// Puts a pause between tries, for a cause of failure that needs time to pass. See
    /// [`crate::JobRequest::retry_after`].
    pub fn retry_after(self, pause: Duration) -> JobRequest {
        JobRequest { inner: self.inner.retry_after(pause), ..self }
    }

    /// Calls `tell` before such a pause, to log why the program waits. See [`crate::JobRequest::on_pause`].
    pub fn on_pause(self, tell: impl FnMut(&SlotRun, Duration) + Send + 'static) -> JobRequest {
        JobRequest { inner: self.inner.on_pause(tell), ..self }
    }

    /// Runs `work` as [`Session::once`] does. An error of `work` is recorded as status 1.
    ///
    /// # Errors
    /// [`OnceError`].
    pub fn run<T, E>(self, work: impl FnOnce(&Run) -> Result<T, E>) -> Result<Once<T>, OnceError<E>> {
        match self.begin()? {
            Turn::Over(last) => skipped(last),
            Turn::Run(run) => {
                let result = work(&run);
                let (thread, run) = run.into_async();
                thread.block_on(run.conclude(result))
            }
        }
    }

    /// Blocks until this session is to run the slot, or the slot is over. Use it when the work is no closure.
    ///
    /// # Errors
    /// As [`crate::JobRequest::begin`].
    pub fn begin(self) -> Result<Turn<Run>, AcquireError> {
        let JobRequest { inner, thread } = self;
        Ok(match thread.block_on(inner.begin())? {
            Turn::Run(run) => {
                let guard = Guard { watchers: Watchers::default(), inner: run.guard, thread };
                Turn::Run(Run { guard, may_repeat: run.may_repeat })
            }
            Turn::Over(last) => Turn::Over(last),
        })
    }
}

/// The right to run a slot. It dereferences to a [`Guard`], for the fence and the job's note. See [`crate::Run`].
#[must_use = "a run that is dropped has no result, and the slot may run again"]
#[derive(Debug)]
pub struct Run {
    guard: Guard,
    may_repeat: bool,
}

impl Deref for Run {
    type Target = Guard;

    fn deref(&self) -> &Guard {
        &self.guard
    }
}

impl Run {
    /// Records the run's exit status, 0 for a success, and releases the job. Call it when the work has ended.
    ///
    /// # Errors
    /// As [`crate::Run::finish`].
    pub fn finish(self, status: u8) -> Result<(), CallError> {
        let (thread, run) = self.into_async();
        thread.block_on(run.finish(status))
    }

    /// Records the status of a run that was told to stop from outside, which is no try. See [`crate::Run::stopped`].
    ///
    /// # Errors
    /// As [`crate::Run::finish`].
    pub fn stopped(self, status: u8) -> Result<(), CallError> {
        let (thread, run) = self.into_async();
        thread.block_on(run.stopped(status))
    }

    /// This also cancels the callbacks of [`Guard::on_lost`].
    fn into_async(self) -> (Thread, crate::Run) {
        (self.guard.thread, crate::Run { guard: self.guard.inner, may_repeat: self.may_repeat })
    }
}
