//! Jobs that run once per slot, regardless of how many hosts start them.

use std::num::NonZeroU16;
use std::ops::Deref;
use std::pin::pin;
use std::time::Duration;

use palisade_client_core::OnceSpec;
use palisade_types::{Class, Refusal, RunState, SlotRun};
use palisade_wire::Wait;

use crate::caller::enclose_async;
use crate::clock;
use crate::command::{ClaimSpec, HolderWrite};
use crate::error::{AcquireError, CallError, LostReason, name};
use crate::guard::Guard;
use crate::lock::{Claimed, Queued, Request, check_max_hold, wait_of, waiting_methods};
use crate::session::Session;

const WAIT: Duration = Duration::from_secs(3600);
const TRIES: u16 = 2;

impl Session {
    /// Runs `work` unless this slot of the job has already succeeded.
    ///
    /// Call it on every host that can run the job. `key` names the job, and `slot` names one occurrence of the job,
    /// such as a date. To set the wait or the number of attempts, use [`Session::job`].
    ///
    /// While the job runs on another host, this call waits for up to one hour. If that run fails or its host dies, the
    /// next waiter runs the slot. A slot gets two attempts in total. If the lock is lost, the future of `work` is
    /// dropped.
    ///
    /// Two runs can overlap if a host stops renewing for longer than its TTL, or if an operator revokes the lock. For
    /// this reason, send the run's fence with every write. A slot runs again if its success could not be recorded, or
    /// if the cluster was restored from a backup taken before that success.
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
    /// Returns a [`OnceError`], which says whether the work ran.
    pub async fn once<T, E>(
        &self,
        key: impl Into<String>,
        slot: impl Into<String>,
        work: impl AsyncFnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        self.job(key, slot).run(work).await
    }

    /// Prepares a request to run one slot of a job. Use it instead of [`Session::once`] to set the wait or the number
    /// of attempts, or to report an exit status.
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

/// A request to run one slot of a job. Set its options, then call `run` or `begin`. Created by [`Session::job`].
#[must_use = "this does nothing until `run` or `begin` is awaited"]
pub struct JobRequest(Request, Slot);

waiting_methods!(JobRequest, "the request waits for one hour");

impl JobRequest {
    /// Sets the maximum number of attempts for the slot, counted across all hosts. The default is 2, and 0 is rejected.
    ///
    /// Use 1 for work that must not be repeated after a crash. Use a higher number to rerun a slot that has used up its
    /// attempts.
    pub fn tries(mut self, tries: u16) -> JobRequest {
        self.1.tries = tries;
        self
    }

    /// Sets the minimum pause between the end of one attempt and the start of the next. Use it for failures that need
    /// time to clear.
    ///
    /// If the pause would outlast this request's wait, this caller gives up on the slot.
    pub fn retry_after(mut self, pause: Duration) -> JobRequest {
        self.1.pause = pause;
        self
    }

    /// Ends the run `time` after it began, so that hung work does not block the job.
    ///
    /// The run then reports [`LostReason::MaxHold`], and counts as an attempt without a result. A time of zero is
    /// rejected.
    pub fn max_hold(mut self, time: Duration) -> JobRequest {
        self.0.max_hold = Some(time);
        self
    }

    /// Calls `tell` before each pause between attempts, with the failed run and the remaining pause. Use it to log why
    /// the program waits.
    pub fn on_pause(mut self, tell: impl FnMut(&SlotRun, Duration) + Send + 'static) -> JobRequest {
        self.1.on_pause = Some(Box::new(tell));
        self
    }

    /// Runs `work` unless the slot has already succeeded. An error from `work` is recorded as exit status 1. See
    /// [`Session::once`] for the guarantees.
    ///
    /// # Errors
    /// Returns a [`OnceError`], which says whether the work ran.
    pub async fn run<T, E>(
        self,
        work: impl AsyncFnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        let run = match self.begin().await? {
            Turn::Run(run) => run,
            Turn::Over(last) => return skipped(last),
        };
        let result = {
            let (claim, work) = (run.lend(), pin!(work(&run)));
            tokio::select! {
                // Work must not go on, or begin, under a lock that is known to be lost.
                biased;
                reason = run.lost() => return Err(OnceError::Lost(reason)),
                result = enclose_async(claim.as_slice(), work) => result,
            }
        };
        run.conclude(result).await
    }

    /// Waits until this session may run the slot, or until the slot needs no further run. Use it when the work does not
    /// fit in a closure.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `ClassMismatch` if the key is a lock or an election, or with `NotYet` while
    /// a node runs an older release. The request is rejected immediately if the cluster is at capacity or the job [is
    /// paused](AcquireError::is_paused). Also fails for the same reasons as [`crate::FencedRequest::acquire`].
    pub async fn begin(self) -> Result<Turn<Run>, AcquireError> {
        let JobRequest(mut request, mut slot) = self;
        check_max_hold(request.max_hold)?;
        let no_tries =
            || CallError::Refused(Refusal::BadRequest { reason: "`tries` must be at least 1".into() });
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
                Claimed::Granted(mut guard) => {
                    guard.limit_hold(request.max_hold);
                    return Ok(Turn::Run(Run { guard, may_repeat: most.get() > 1 }));
                }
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

/// The result of [`JobRequest::begin`]. Match on it to learn whether to do the work.
#[derive(Debug)]
pub enum Turn<R> {
    /// This session runs the slot. Do the work, then call [`Run::finish`].
    Run(R),
    /// This session does not run the slot, because the slot has succeeded or has no attempt left for this caller.
    /// Contains the slot's last run.
    Over(SlotRun),
}

/// A run of a job's slot, in progress on this host. Dereferences to a [`Guard`], which has the fence and the job's
/// note.
///
/// Dropping a run counts as an attempt that ended without a result.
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
    /// Records the run's exit status (0 for success), and releases the job's lock. Call it when the work has ended.
    ///
    /// The call keeps waiting through an outage for as long as the session is alive.
    ///
    /// # Errors
    /// Returns [`CallError::SessionLost`] if the lock was lost before the cluster confirmed the result. The slot may
    /// then run again.
    pub async fn finish(self, status: u8) -> Result<(), CallError> {
        self.record(status, false).await
    }

    /// Records the exit status of a run that was stopped from outside, for example by a host shutdown, and releases the
    /// job's lock.
    ///
    /// The first ten stopped runs of a slot do not count as attempts. If [`JobRequest::tries`] is 1, this method
    /// behaves like [`Run::finish`], because such work must never start twice.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Run::finish`].
    pub async fn stopped(self, status: u8) -> Result<(), CallError> {
        self.record(status, self.may_repeat).await
    }

    async fn record(&self, status: u8, stopped: bool) -> Result<(), CallError> {
        // Work that blocks the driver's thread can exceed its longest hold before the driver notices.
        if self.hold_left().is_zero() {
            return Err(CallError::SessionLost(self.why(LostReason::MaxHold)));
        }
        self.guard.write_as_holder(HolderWrite::FinishRun { status, stopped }).await
    }

    pub(crate) async fn conclude<T, E>(self, result: Result<T, E>) -> Result<Once<T>, OnceError<E>> {
        let recorded = self.finish(u8::from(result.is_err())).await;
        // A failure counts as a try whether it was recorded or not.
        let value = result.map_err(OnceError::Failed)?;
        match recorded {
            Ok(()) => Ok(Once::Ran(value)),
            Err(CallError::SessionLost(LostReason::MaxHold)) => Err(OnceError::Lost(LostReason::MaxHold)),
            Err(error) => Err(OnceError::NotRecorded(error)),
        }
    }
}

/// The result for a caller whose slot was over.
pub(crate) fn skipped<T, E>(last: SlotRun) -> Result<Once<T>, OnceError<E>> {
    match last.state {
        RunState::Done => Ok(Once::AlreadyDone(last)),
        _ => Err(OnceError::GivenUp(last)),
    }
}

/// The result of a slot that has succeeded. Match on it to learn where the work ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Once<T> {
    /// The work ran in this call, and returned this value.
    Ran(T),
    /// Another run has already succeeded, so the work did not run in this call. Contains the successful run.
    AlreadyDone(SlotRun),
}

/// The error returned by [`Session::once`]. Match on it to learn whether the work ran.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OnceError<E> {
    /// The work did not run, because the wait ended or the call failed.
    #[error(transparent)]
    NotStarted(#[from] AcquireError),
    /// The work did not run, because the slot has no attempt left for this caller. Contains the slot's last run.
    #[error("gave up on slot {}: attempt {} {}", .0.slot, .0.tries, .0.state)]
    GivenUp(SlotRun),
    /// The work ran, and returned this error.
    #[error("{0}")]
    Failed(E),
    /// The lock was lost while the work ran, so the work was dropped. Also reports blocking work that exceeded
    /// [`JobRequest::max_hold`].
    #[error("the job lost its lock: {0}")]
    Lost(LostReason),
    /// The work succeeded, but the cluster did not confirm the result. The slot may run again.
    #[error("the job succeeded, but its result could not be recorded, so the slot may run again: {0}")]
    NotRecorded(CallError),
}

impl<E> OnceError<E> {
    /// Returns `true` if the client lacks a permission. See [`CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, OnceError::NotStarted(error) if error.is_not_allowed())
    }

    /// Returns `true` if an operator has paused the job. See [`AcquireError::is_paused`].
    pub fn is_paused(&self) -> bool {
        matches!(self, OnceError::NotStarted(error) if error.is_paused())
    }
}
