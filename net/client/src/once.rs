//! Jobs that run once for each slot, however many hosts ask.

use std::num::NonZeroU16;
use std::ops::Deref;
use std::time::Duration;

use palisade_client_core::OnceSpec;
use palisade_types::{Class, Refusal, RunState, SlotRun};
use palisade_wire::Wait;

use crate::clock;
use crate::command::{ClaimSpec, HolderWrite};
use crate::error::{AcquireError, CallError, LostReason, name};
use crate::lock::{Claimed, Guard, Queued, Request, wait_of, waiting_methods};
use crate::session::Session;

const WAIT: Duration = Duration::from_secs(3600);
const TRIES: u16 = 2;

impl Session {
    /// Runs `work` unless a success of this slot of the job is on record. Call it on every host that could run
    /// the job, with a slot such as the date. [`Session::job`] sets the wait and the tries.
    ///
    /// While the job runs elsewhere, this waits for up to an hour. If that run fails or its host dies, the next in
    /// line runs the slot, twice in all. `work` is dropped when its lock is lost.
    ///
    /// Two runs overlap if a host is silent for longer than its TTL, or if an operator takes the lock. So send the
    /// run's fence with every write. A slot runs again if its success could not be recorded, or came after the backup
    /// from which the cluster was restored.
    ///
    /// ```no_run
    /// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn report(_: &palisade_client::Fence) -> std::io::Result<u32> { Ok(3) }
    /// use palisade_client::Once;
    ///
    /// match session.once("nightly-report", "2026-03-01", async |run| report(run.fence()).await).await? {
    ///     Once::Ran(pages) => println!("wrote {pages} pages"),
    ///     Once::AlreadyDone(run) => println!("done by {:?}", run.owner),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`OnceError`].
    pub async fn once<T, E>(
        &self,
        key: impl Into<String>,
        slot: impl Into<String>,
        work: impl AsyncFnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        self.job(key, slot).run(work).await
    }

    /// Prepares what [`Session::once`] does. Use it to set the wait or the tries, or to report an exit status.
    pub fn job(&self, key: impl Into<String>, slot: impl Into<String>) -> JobRequest {
        let request = Request::new(self.handle.clone(), key.into(), Class::Fenced);
        JobRequest(request, Slot { name: slot.into(), tries: TRIES, pause: Duration::ZERO, on_pause: None })
            .wait(WAIT)
    }
}

struct Slot {
    name: String,
    tries: u16,
    pause: Duration,
    on_pause: Option<OnPause>,
}

type OnPause = Box<dyn FnMut(&SlotRun, Duration) + Send>;

/// Sets the wait and the tries of a slot, then runs it. Made by [`Session::job`].
#[must_use = "nothing is asked before `run` or `begin` is awaited"]
pub struct JobRequest(Request, Slot);

waiting_methods!(JobRequest, "it waits for an hour");

impl JobRequest {
    /// Runs the slot only if all hosts together began it fewer times than this. The default is 2. Use 1 for work that
    /// must not be repeated after a crash, and a higher number to run a slot that was given up. 0 is refused.
    pub fn tries(mut self, tries: u16) -> JobRequest {
        self.1.tries = tries;
        self
    }

    /// Begins a try no sooner than this after the last one has ended. Use it if the cause of a failure needs time to
    /// pass. If the wait would end first, the slot is over for this caller.
    pub fn retry_after(mut self, pause: Duration) -> JobRequest {
        self.1.pause = pause;
        self
    }

    /// Calls `tell` with the run that has failed and the rest of the pause behind it. Use it to log why the program
    /// waits.
    pub fn on_pause(mut self, tell: impl FnMut(&SlotRun, Duration) + Send + 'static) -> JobRequest {
        self.1.on_pause = Some(Box::new(tell));
        self
    }

    /// Runs `work` as [`Session::once`] does. An error of `work` is recorded as status 1.
    ///
    /// # Errors
    /// [`OnceError`].
    pub async fn run<T, E>(
        self,
        work: impl AsyncFnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        let run = match self.begin().await? {
            Turn::Run(run) => run,
            Turn::Over(last) => return skipped(last),
        };
        let result = tokio::select! {
            // Work must not go on, or begin, under a lock that is known to be lost.
            biased;
            reason = run.lost() => return Err(OnceError::Lost(reason)),
            result = work(&run) => result,
        };
        run.conclude(result).await
    }

    /// Waits until this session is to run the slot, or the slot is over. Use it when the work is no closure.
    ///
    /// # Errors
    /// As [`crate::FencedRequest::acquire`]. [`CallError::Refused`] with `ClassMismatch` when the key is a lock or an
    /// election, with `NotYet` while a node runs an older release, and at once when the cluster is full or the job
    /// [is paused](AcquireError::is_paused).
    pub async fn begin(self) -> Result<Turn<Run>, AcquireError> {
        let JobRequest(mut request, mut slot) = self;
        let no_tries =
            || CallError::Refused(Refusal::BadRequest { reason: "a slot needs at least one try".into() });
        let most = NonZeroU16::new(slot.tries).ok_or_else(no_tries)?;
        // The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
        let mut spec = OnceSpec {
            key: name("key", &request.key)?,
            slot: name("slot", &slot.name)?,
            tries: if slot.pause.is_zero() { most } else { NonZeroU16::MIN },
            wait: request.wait,
        };
        let (began, wait) = (clock::now(), request.wait);
        let left = || match wait {
            Wait::No => Duration::ZERO,
            Wait::Millis(ms) => Duration::from_millis(ms.into()).saturating_sub(clock::now().since(began)),
            Wait::Forever => Duration::MAX,
        };
        loop {
            let last = match request.claim(ClaimSpec::Once(spec.clone())).await? {
                Claimed::Granted(guard) => return Ok(Turn::Run(Run { guard, may_repeat: most.get() > 1 })),
                Claimed::SlotOver(last) => *last,
            };
            let rest = slot.pause.saturating_sub(Duration::from_millis(last.ago_ms));
            if last.state == RunState::Done || last.tries >= most.get() || rest > left() {
                return Ok(Turn::Over(last));
            }
            if let Some(tell) = slot.on_pause.as_mut().filter(|_| !rest.is_zero()) {
                tell(&last, rest);
            }
            request.handle.rest(rest).await?;
            (spec.tries, spec.wait) = (NonZeroU16::MIN.saturating_add(last.tries), wait_of(left()));
        }
    }
}

/// What [`JobRequest::begin`] came to. Match on it to learn whether to do the work.
#[derive(Debug)]
pub enum Turn<R> {
    /// Do the work, then call [`Run::finish`].
    Run(R),
    /// Do nothing: the slot is done, or has had the tries that this caller waits for. This was its last run.
    Over(SlotRun),
}

/// The right to run a slot. It dereferences to a [`Guard`], for the fence and the job's note.
///
/// Dropping it counts as a try that ended without a result.
#[must_use = "a run that is dropped has no result, and the slot may run again"]
#[derive(Debug)]
pub struct Run {
    pub(crate) guard: Guard,
    /// It was asked for with more than one try.
    pub(crate) may_repeat: bool,
}

impl Deref for Run {
    type Target = Guard;

    fn deref(&self) -> &Guard {
        &self.guard
    }
}

impl Run {
    /// Records the run's exit status, 0 for a success, and releases the job. Call it when the work has ended.
    /// An outage of the cluster is waited out as long as the session lives.
    ///
    /// # Errors
    /// [`CallError::SessionLost`] when the lock was lost before the cluster confirmed the result. The slot may run again.
    pub async fn finish(self, status: u8) -> Result<(), CallError> {
        self.guard.write_as_holder(HolderWrite::FinishRun { status, stopped: false }).await
    }

    /// Records the status of a run that was told to stop from outside, as when its host shuts down, and releases the job.
    /// The first ten such runs of a slot are no tries. With [`JobRequest::tries`] of 1 this is [`Run::finish`], because
    /// such work must not begin twice.
    ///
    /// # Errors
    /// As [`Run::finish`].
    pub async fn stopped(self, status: u8) -> Result<(), CallError> {
        self.guard.write_as_holder(HolderWrite::FinishRun { status, stopped: self.may_repeat }).await
    }

    pub(crate) async fn conclude<T, E>(self, result: Result<T, E>) -> Result<Once<T>, OnceError<E>> {
        let recorded = self.finish(u8::from(result.is_err())).await;
        // A failure counts as a try whether it was recorded or not.
        let value = result.map_err(OnceError::Failed)?;
        recorded.map(|()| Once::Ran(value)).map_err(OnceError::NotRecorded)
    }
}

/// The result for a caller whose slot was over.
pub(crate) fn skipped<T, E>(last: SlotRun) -> Result<Once<T>, OnceError<E>> {
    match last.state {
        RunState::Done => Ok(Once::AlreadyDone(last)),
        _ => Err(OnceError::GivenUp(last)),
    }
}

/// A slot whose success is on record. Match on it if it matters where the work ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Once<T> {
    /// The work ran here, and returned this.
    Ran(T),
    /// This other run succeeded. Nothing ran here.
    AlreadyDone(SlotRun),
}

/// Why [`Session::once`] cannot report a success. Match on it to learn whether the work ran.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OnceError<E> {
    /// Nothing ran here: the wait ended, or the call failed.
    #[error(transparent)]
    NotStarted(#[from] AcquireError),
    /// Nothing ran here: the slot has had the tries that this caller waits for. This was the last.
    #[error("slot {} is given up: try {} {}", .0.slot, .0.tries, .0.state)]
    GivenUp(SlotRun),
    /// The work ran here, and returned this error.
    #[error("{0}")]
    Failed(E),
    /// The lock was lost while the work ran, so the work was dropped.
    #[error("the job lost its lock: {0}")]
    Lost(LostReason),
    /// The work succeeded here, but the cluster did not confirm that. The slot may run again.
    #[error("the job succeeded, but that could not be recorded, so the slot may run again: {0}")]
    NotRecorded(CallError),
}

impl<E> OnceError<E> {
    /// As [`CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, OnceError::NotStarted(error) if error.is_not_allowed())
    }

    /// As [`AcquireError::is_paused`].
    pub fn is_paused(&self) -> bool {
        matches!(self, OnceError::NotStarted(error) if error.is_paused())
    }
}
