//! Jobs that run once per slot, regardless of how many hosts start them.

use std::num::NonZeroU16;
use std::ops::Deref;
use std::time::Duration;
use std::{slice, thread};

use palisade_client_core::OnceSpec;
use palisade_types::{Class, Name, Refusal, RunState, SlotRun, explain};
use palisade_wire::Wait;
use tokio::sync::oneshot;

use crate::errors::error::{AcquireError, CallError, LostReason, bad, name};
use crate::errors::work_error::boxed_method;
use crate::jobs::outage::Outage;
use crate::jobs::schedule::Schedule;
use crate::jobs::slot::resolve_slot;
use crate::jobs::updates;
use crate::locks::block::{Block, OnDrop, on_thread};
use crate::locks::guard::{Guard, unless_signalled};
use crate::locks::lock::{Claimed, Queued, Request, check_max_hold, waiting_methods};
use crate::locks::notes::as_loss;
use crate::locks::take_over::fence_at_method;
use crate::sessions::session::Session;
use crate::sessions::source::Source;
use crate::state::command::{ClaimSpec, Command, RunResult, time_of, wait_of};
use crate::system::clock;
use crate::takeover::fence_at::FenceAt;
use crate::telemetry::{self, Kind};

const WAIT: Duration = Duration::from_secs(3600);
const TRIES: u16 = 2;

impl Session {
    /// Runs `work` unless this slot of the job has already succeeded.
    ///
    /// Call it on every host that can run the job. `key` names the job, and `slot` names one occurrence of the job,
    /// such as a date. The slots `day`, `hour` and `week` stand for the current period, and look-alikes such as `daily`
    /// are [rejected](crate::resolve_slot). To set the wait or the number of attempts, use [`Session::job`].
    ///
    /// While the job runs on another host or the cluster is unavailable, this call waits for up to one hour. If that
    /// run fails or its host dies, the next waiter runs the slot. A slot gets two attempts in total. If the lock is
    /// lost, the future of `work` is dropped.
    ///
    /// This call is safe to cancel. Once `work` has returned, its result is recorded even if the future is dropped. A
    /// run that is dropped earlier, or that a close interrupts, is recorded as [stopped](Run::stopped).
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
        JobRequest::new(self.source(), key.into(), slot.into())
    }
}

struct Slot {
    name: String,
    tries: u16,
    pause: Duration,
    on_pause: Option<OnPause>,
    schedule: Option<Box<Schedule>>,
}

impl std::fmt::Debug for Slot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Slot").field("name", &self.name).field("tries", &self.tries).finish_non_exhaustive()
    }
}

type OnPause = Box<dyn FnMut(&SlotRun, Duration) + Send>;

/// A request to run one slot of a job. Set its options, then call `run` or `begin`. Created by [`Session::job`].
#[must_use = "this does nothing until `run` or `begin` is awaited"]
#[derive(Debug)]
pub struct JobRequest(pub(crate) Request, Slot);

waiting_methods!(JobRequest, "the request waits for one hour");
fence_at_method!(JobRequest: 0.fence_at);

impl JobRequest {
    pub(crate) fn new(source: Source, key: String, slot: String) -> JobRequest {
        let slot = Slot { name: slot, tries: TRIES, pause: Duration::ZERO, on_pause: None, schedule: None };
        JobRequest(Request::new(source, key, Class::Fenced), slot).wait(WAIT)
    }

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

    /// Runs the job by this schedule. Pass the schedule from which you got the slot. The cluster stores the schedule
    /// with the run, and then reports [missed runs](crate::Client::job_reports).
    ///
    /// If the job's other hosts have this schedule in another time zone, the request joins their slot instead, so read
    /// the name from [`Run::slot`]. The request fails if its slot is done under another schedule.
    pub fn schedule(mut self, schedule: &Schedule) -> JobRequest {
        self.1.schedule = Some(Box::new(schedule.clone()));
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
        mut self,
        work: impl AsyncFnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        self.0.has_closure = true;
        let run = match self.begin().await? {
            Turn::Run(run) => run,
            Turn::Over(last) => return skipped(last),
        };
        let running = Running::begin(&run, run.may_repeat)?;
        let result = running.block.drive(async { work(&run).await }).await.map_err(OnceError::Lost)?;
        running.end(result).await
    }

    /// Runs blocking `work` with [`tokio::task::spawn_blocking`], unless the slot has already succeeded.
    ///
    /// Even if the future of this method is dropped, the job's lock stays held until `work` has returned, and the
    /// result is recorded. See [`crate::FencedRequest::locked_blocking`].
    ///
    /// # Errors
    /// Returns a [`OnceError`], which says whether the work ran.
    pub async fn run_blocking<T: Send + 'static, E: Send + 'static>(
        mut self,
        work: impl FnOnce(&Run) -> Result<T, E> + Send + 'static,
    ) -> Result<Once<T>, OnceError<E>> {
        self.0.has_closure = true;
        let run = match self.begin().await? {
            Turn::Run(run) => run,
            Turn::Over(last) => return skipped(last),
        };
        let ended = on_thread(move || {
            let running = Running::begin(&run, run.may_repeat)?;
            let result = running.block.call(|| work(&run)).map_err(OnceError::Lost)?;
            Ok::<_, OnceError<E>>(running.end(result))
        });
        ended.await.map_err(AcquireError::Call)??.await
    }

    /// Waits until this session may run the slot, or until the slot needs no further run. Use it when the work does not
    /// fit in a closure.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `ClassMismatch` if the key is a lock or an election. The request is rejected
    /// immediately if the cluster is at capacity or the job [is paused](AcquireError::is_paused). Also fails for the
    /// same reasons as [`crate::FencedRequest::acquire`].
    pub async fn begin(self) -> Result<Turn<Run>, AcquireError> {
        let JobRequest(mut request, slot) = self;
        request.observed = telemetry::Wait::begin(Kind::Job, &request.key, false);
        let mut turn = JobRequest::await_turn(&mut request, slot).await;
        match &mut turn {
            Ok(Turn::Run(run)) => request.end_wait(Ok(&mut run.guard)),
            Ok(Turn::Over(last)) => request.observed.take().into_iter().for_each(|wait| wait.slot_over(last)),
            Err(error) => request.end_wait(Err(error)),
        }
        match turn? {
            Turn::Run(run) => Ok(Turn::Run(run.taken_over(&request.fence_at).await?)),
            over => Ok(over),
        }
    }

    async fn await_turn(request: &mut Request, mut slot: Slot) -> Result<Turn<Run>, AcquireError> {
        check_max_hold(request.max_hold)?;
        request.fence_at.iter().try_for_each(FenceAt::check)?;
        let no_tries =
            || CallError::Refused(Refusal::BadRequest { reason: "`tries` must be at least 1".into() });
        let most = NonZeroU16::new(slot.tries).ok_or_else(no_tries)?;
        // The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
        let mut spec = OnceSpec {
            key: name("key", &request.key)?,
            slot: name("slot", &resolve_slot(&name("slot", &slot.name)?, clock::wall()).map_err(bad)?)?,
            tries: if slot.pause.is_zero() { most } else { NonZeroU16::MIN },
            wait: request.wait,
        };
        let (began, wait, source) = (clock::now(), request.wait, request.source.clone());
        let left = || time_of(wait).saturating_sub(clock::now().since(began));
        let mut outage = Outage::new(&source, spec.key.clone(), time_of(wait));
        let schedule = match slot.schedule.take() {
            Some(schedule) => Some(outage.start_by(*schedule, &mut spec.slot).await?),
            None => None,
        };
        loop {
            if !time_of(wait).is_zero() {
                // Rounding up keeps it a claim that waits.
                spec.wait = wait_of(left().saturating_add(Duration::from_millis(1)));
            }
            let claimed = match request.claim(ClaimSpec::Once(spec.clone())).await {
                Err(AcquireError::Call(error)) => {
                    outage.outlast(error).await?;
                    continue;
                }
                claimed => claimed?,
            };
            let last = match claimed {
                Claimed::Granted(mut guard) => {
                    guard.limit_hold(request.max_hold);
                    schedule.iter().for_each(|it| updates::announce(source.shared(), &spec.key, it));
                    return Ok(Turn::Run(Run { guard, slot: spec.slot, may_repeat: most.get() > 1 }));
                }
                Claimed::SlotOver(last) => *last,
            };
            if let Some(schedule) = schedule.as_ref().filter(|_| last.state == RunState::Done)
                && let Ok(Some(record)) = updates::read(source.shared(), &spec.key).await
            {
                schedule.check_done(&last.slot, &record).map_err(CallError::Refused)?;
            }
            let rest = slot.pause.saturating_sub(Duration::from_millis(last.ago_ms));
            if last.state == RunState::Done || last.tries >= most.get() || rest > left() {
                return Ok(Turn::Over(last));
            }
            if let Some(tell) = slot.on_pause.as_mut().filter(|_| !rest.is_zero()) {
                tell(&last, rest);
            }
            request.source.rest(rest).await?;
            spec.tries = NonZeroU16::MIN.saturating_add(last.tries);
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
    pub(crate) slot: Name,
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
    /// Returns the name of the slot.
    pub fn slot(&self) -> &str {
        &self.slot
    }

    /// Records the run's exit status (0 for success), and releases the job's lock. Call it when the work has ended.
    ///
    /// The call keeps waiting through an outage for as long as the session is alive. The result is recorded even if
    /// the future is dropped.
    ///
    /// # Errors
    /// Returns [`CallError::SessionLost`] if the lock was lost before the cluster confirmed the result. The slot may
    /// then run again.
    ///
    /// After the signal of a [close](Session::close), the call also fails, and records the run as
    /// [stopped](Run::stopped).
    pub fn finish(self, status: u8) -> impl Future<Output = Result<(), CallError>> {
        let signal = self.signal();
        let recorded = record(&self, result_of(status, signal.is_some(), self.may_repeat));
        async move { unless_signalled(signal, recorded.await) }
    }

    /// Records the exit status of a run that was stopped from outside, for example by a host shutdown, and releases the
    /// job's lock.
    ///
    /// The first ten stopped runs of a slot do not count as attempts. If [`JobRequest::tries`] is 1, this method
    /// behaves like [`Run::finish`], because such work must never start twice.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Run::finish`].
    pub fn stopped(self, status: u8) -> impl Future<Output = Result<(), CallError>> {
        record(&self, RunResult { status, stopped: self.may_repeat })
    }

    /// Gives up a run whose work has not begun. This is recorded as [stopped](Run::stopped), even with one try.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Run::finish`].
    pub fn withdraw(self) -> impl Future<Output = Result<(), CallError>> {
        record(&self, RunResult::NOT_BEGUN)
    }

    /// Withdraws the run if a takeover fails or is canceled.
    async fn taken_over(self, resources: &[FenceAt]) -> Result<Run, CallError> {
        let canceled = OnDrop(Some(|| drop(record(&self, RunResult::NOT_BEGUN))));
        let taken = self.take_over_at(resources).await;
        canceled.disarm();
        let Err(error) = taken else { return Ok(self) };
        let shared = self.handle().shared.clone();
        // An unconfirmed result is still sent in the background.
        let _ = shared.limit(Duration::MAX, self.withdraw()).await;
        Err(error)
    }
}

/// Work that ends after the signal of a close may be half done, whatever its status is.
fn result_of(status: u8, is_signalled: bool, may_repeat: bool) -> RunResult {
    RunResult { status: status.max(is_signalled.into()), stopped: is_signalled && may_repeat }
}

/// Hands the result to the driver immediately. The future only waits for the confirmation.
fn record(guard: &Guard, result: RunResult) -> impl Future<Output = Result<(), CallError>> + use<> {
    let ((reply, answer), session) = (oneshot::channel(), guard.handle().clone());
    // The driver may not have noticed yet that the longest hold is over.
    let sent = match guard.hold_left().is_zero() {
        true => Err(CallError::SessionLost(guard.why(LostReason::MaxHold))),
        false => session.shared.send(Command::FinishRun { claim: guard.report(), result, reply }),
    };
    async move {
        // The session is renewed for as long as the caller waits.
        let _session = session;
        sent?;
        answer.await.unwrap_or(Err(CallError::Stopped)).map_err(as_loss)
    }
}

/// The closure of a job while it runs. However the closure ends, its run gets a result before the block ends.
pub(crate) struct Running<'a> {
    pub(crate) block: Block,
    guard: &'a Guard,
    may_repeat: bool,
    has_result: bool,
}

impl<'a> Running<'a> {
    pub(crate) fn begin<E>(guard: &'a Guard, may_repeat: bool) -> Result<Running<'a>, OnceError<E>> {
        let block = Block::open(slice::from_ref(guard));
        match block.reason_to_stop() {
            Some(reason) => Err(OnceError::Lost(reason)),
            None => Ok(Running { block, guard, may_repeat, has_result: false }),
        }
    }

    pub(crate) fn end<T, E>(
        mut self,
        result: Result<T, E>,
    ) -> impl Future<Output = Result<Once<T>, OnceError<E>>> + use<T, E> {
        self.has_result = true;
        let signal = self.guard.signal();
        let recorded =
            record(self.guard, result_of(result.is_err().into(), signal.is_some(), self.may_repeat));
        async move {
            let recorded = recorded.await;
            let value = result.map_err(OnceError::Failed)?;
            signal.map_or(Ok(()), |reason| Err(OnceError::Lost(reason)))?;
            match recorded {
                Ok(()) => Ok(Once::Ran(value)),
                Err(CallError::SessionLost(LostReason::MaxHold)) => Err(OnceError::Lost(LostReason::MaxHold)),
                Err(error) => Err(OnceError::NotRecorded(error)),
            }
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if !self.has_result {
            drop(record(
                self.guard,
                RunResult { status: 1, stopped: self.may_repeat && !thread::panicking() },
            ));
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
    GivenUp(SlotRun),
    /// The work ran, and returned this error. To keep its sources, use [`OnceError::boxed`].
    Failed(E),
    /// The lock was lost while the work ran, so the work was dropped. Also reports blocking work that exceeded
    /// [`JobRequest::max_hold`], or that returned after the signal of a close.
    Lost(LostReason),
    /// The work succeeded, but the cluster did not confirm the result. The slot may run again.
    NotRecorded(CallError),
}

explain!(OnceError<E: std::fmt::Display> {
    Self::NotStarted(error) => error,
    Self::GivenUp(run) => format!("gave up on slot {}: attempt {} {}", run.slot, run.tries, run.state),
    Self::Failed(error) => format!("{error:#}"),
    Self::Lost(reason) => reason.context("the job lost its lock"),
    Self::NotRecorded(error) =>
        error.context("the job succeeded, but its result could not be recorded, so the slot may run again"),
});

boxed_method!(OnceError: NotStarted, GivenUp, Lost, NotRecorded);

impl<E> OnceError<E> {
    /// Returns `true` if the call should not be retried in the same session. That includes an error of the work, which
    /// the client cannot inspect, and a success that was not recorded.
    pub fn is_final(&self) -> bool {
        match self {
            OnceError::NotStarted(error) => error.is_final(),
            OnceError::Lost(reason) => !reason.spares_session(),
            OnceError::GivenUp(_) | OnceError::Failed(_) | OnceError::NotRecorded(_) => true,
        }
    }

    /// Returns `true` if the client lacks a permission. See [`CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, OnceError::NotStarted(error) if error.is_not_allowed())
    }

    /// Returns `true` if an operator has paused the job. See [`AcquireError::is_paused`].
    pub fn is_paused(&self) -> bool {
        matches!(self, OnceError::NotStarted(error) if error.is_paused())
    }
}
