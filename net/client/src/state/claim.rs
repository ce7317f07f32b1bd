//! The state of one claim as the driver has reported it. The driver, the acquire call, the guard and the guard's
//! watchers share this state in one allocation.

use std::cell::Cell;
use std::future::poll_fn;
use std::ops::Deref;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Poll, Waker};

use palisade_client_core::{ClaimId, Conflict, SessionHandle};
use palisade_types::{Fence, HolderInfo, Note, SessionId, Signature, SlotRun};
use tokio::sync::Notify;
use tokio::task::coop::cooperative;

use crate::errors::error::{AcquireError, CallError, LostReason};
use crate::state::caller::Caller;
use crate::telemetry::Hold;

thread_local! {
    /// The client is dropping the application's work on this thread.
    pub(crate) static IS_INTERRUPTING: Cell<bool> = const { Cell::new(false) };
}

/// What a grant gives its holder to show: a fence, and its signature if the cluster signs.
pub(crate) type Shown = (Fence, Option<Signature>);

/// What an acquire learns.
pub(crate) enum Progress {
    /// It stands in the queue.
    Queued {
        place: u32,
        holder: Box<HolderInfo>,
    },
    /// It holds the key.
    Granted(Shown, Option<Note>),
    Over(End),
}

/// How a claim has ended.
#[derive(Clone)]
pub(crate) enum End {
    /// As its guard wished.
    Released,
    /// Its slot is not to run.
    SlotOver(Box<SlotRun>),
    Failed(Box<AcquireError>),
    /// The time to wait ran out before the cluster said whether the key is free.
    Unanswered,
    /// It is a job, and its session has begun to close.
    Closing,
    /// The driver has ended.
    Stopped,
}

impl End {
    pub(crate) fn failed(error: impl Into<AcquireError>) -> End {
        End::Failed(Box::new(error.into()))
    }
}

/// What is rare is boxed, because every acquire allocates this.
#[derive(Default)]
struct State {
    /// This and the next wait for the acquire to take them.
    places: Vec<(u32, Box<HolderInfo>)>,
    grant: Option<(Shown, Option<Note>)>,
    conflict: Option<Box<Conflict>>,
    /// Work that is told to stop sees a loss before its claim ends.
    lost: Option<Box<LostReason>>,
    was_queued: bool,
    /// The application has been given the grant.
    was_used: bool,
    is_interrupted: bool,
    end: Option<End>,
    /// The acquire or the release that waits. Only one can, so it is spared the cost of [`Report::changed`].
    owner: Option<Waker>,
    /// Somebody else has waited for a change.
    is_watched: bool,
    /// It is here so that a loss ends it, even if the work hangs.
    hold: Option<Box<Hold>>,
}

impl State {
    fn lost(&self) -> Option<LostReason> {
        self.lost.as_deref().cloned().or_else(|| {
            Some(match self.end.as_ref()? {
                End::Stopped => LostReason::Stopped,
                End::Failed(error) => match &**error {
                    AcquireError::Call(CallError::SessionLost(reason)) => reason.clone(),
                    _ => LostReason::Released,
                },
                _ => LostReason::Released,
            })
        })
    }
}

pub(crate) struct Report {
    pub(crate) caller: Caller,
    pub(crate) session: SessionHandle,
    /// Set when the driver has given the claim to the core.
    pub(crate) id: OnceLock<ClaimId>,
    /// Its number in the client's own queue, if it had to wait there.
    pub(crate) parked: OnceLock<u64>,
    /// The part of its session that it was granted to.
    pub(crate) holder: OnceLock<SessionId>,
    /// Whether a close gives the grant time to finish. A leadership gets none, nor does a key of an incomplete set.
    pub(crate) delays_signal: AtomicBool,
    state: Mutex<State>,
    changed: Notify,
}

impl Report {
    pub(crate) fn new(caller: Caller, session: SessionHandle, delays_signal: bool) -> Report {
        let (id, parked, holder, state, changed) = Default::default();
        Report { caller, session, id, parked, holder, delays_signal: delays_signal.into(), state, changed }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tell(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        change(&mut state);
        let (owner, is_watched) = (state.owner.take(), state.is_watched);
        let is_lost = state.hold.is_some() && state.lost().is_some_and(|it| it != LostReason::Released);
        let hold = state.hold.take_if(|_| is_lost);
        drop(state);
        hold.into_iter().for_each(|hold| hold.end(true));
        owner.into_iter().for_each(Waker::wake);
        if is_watched {
            self.changed.notify_waiters();
        }
    }

    /// Shows the work a loss, although the key stays held. A later reason does not replace an earlier one.
    pub(crate) fn lose(&self, reason: LostReason) {
        self.tell(|state| {
            if state.lost().is_none() {
                state.lost = Some(Box::new(reason));
            }
        });
    }

    pub(crate) fn begin_hold(&self, hold: Box<Hold>) {
        self.tell(|state| state.hold = Some(hold));
    }

    pub(crate) fn end_hold(&self, is_lost: bool) {
        let hold = self.state().hold.take();
        hold.into_iter().for_each(|hold| hold.end(is_lost));
    }

    /// Notes that the client has dropped the work under this claim, if there was any.
    pub(crate) fn interrupt(&self) {
        let mut state = self.state();
        state.is_interrupted = state.was_used;
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.state().is_interrupted
    }

    pub(crate) fn was_queued(&self) -> bool {
        self.state().was_queued
    }

    /// Whether a grant has come that the acquire has not taken.
    pub(crate) fn has_unseen_grant(&self) -> bool {
        self.state().grant.is_some()
    }

    fn wait_as_owner<T>(&self, find: impl Fn(&mut State) -> Option<T>) -> impl Future<Output = T> {
        poll_fn(move |context| {
            let mut state = self.state();
            if let Some(found) = find(&mut state) {
                return Poll::Ready(found);
            }
            state.owner = Some(context.waker().clone());
            Poll::Pending
        })
    }

    async fn wait_for<T>(&self, mut find: impl FnMut(&mut State) -> Option<T>) -> T {
        self.state().is_watched = true;
        loop {
            // From here on no change is missed.
            let changed = self.changed.notified();
            if let Some(found) = find(&mut self.state()) {
                return found;
            }
            changed.await;
        }
    }

    /// The next thing that the acquire has not learnt, in the order in which they happen.
    pub(crate) fn progress(&self) -> impl Future<Output = Progress> {
        self.wait_as_owner(|state| {
            if !state.places.is_empty() {
                let (place, holder) = state.places.remove(0);
                return Some(Progress::Queued { place, holder });
            }
            state.was_used |= state.grant.is_some();
            let granted = state.grant.take().map(|(shown, note)| Progress::Granted(shown, note));
            granted.or_else(|| state.end.clone().map(Progress::Over))
        })
    }

    /// Waits for the result of a release. Only the caller that has given up the guard may do so.
    pub(crate) async fn released(&self) -> Result<(), CallError> {
        match self.wait_as_owner(|state| state.end.clone()).await {
            End::Released | End::SlotOver(_) | End::Unanswered | End::Closing => Ok(()),
            End::Failed(error) => match *error {
                AcquireError::Call(error) => Err(error),
                _ => Ok(()),
            },
            End::Stopped => Err(CallError::Stopped),
        }
    }

    pub(crate) fn lost_now(&self) -> Option<LostReason> {
        self.state().lost()
    }

    pub(crate) async fn lost(&self) -> LostReason {
        self.wait_for(|state| state.lost()).await
    }

    /// Waits for the end of the claim, which can come long after the loss that its work is shown.
    pub(crate) async fn ended(&self) {
        self.wait_for(|state| state.end.is_some().then_some(())).await;
    }

    /// Waits for a conflict, or for the end of the claim.
    pub(crate) async fn conflicted(self: Arc<Report>) -> Option<Conflict> {
        cooperative(self.wait_for(|state| (state.conflict.is_some() || state.end.is_some()).then_some(())))
            .await;
        self.conflict_now()
    }

    pub(crate) fn conflict_now(&self) -> Option<Conflict> {
        self.state().conflict.as_deref().cloned()
    }
}

/// The driver's side of a [`Report`]. However it is dropped, the claim has ended.
pub(crate) struct Reporter {
    report: Arc<Report>,
    end: End,
}

impl Reporter {
    pub(crate) fn of(report: Arc<Report>) -> Reporter {
        Reporter { report, end: End::Stopped }
    }

    pub(crate) fn report(&self) -> Arc<Report> {
        Arc::clone(&self.report)
    }

    pub(crate) fn queue(&self, place: u32, holder: Box<HolderInfo>) {
        self.tell(|state| {
            state.places.push((place, holder));
            state.was_queued = true;
        });
    }

    pub(crate) fn grant(&self, shown: Shown, note: Option<Note>) {
        self.tell(|state| state.grant = Some((shown, note)));
    }

    pub(crate) fn warn(&self, conflict: Conflict) {
        self.tell(|state| state.conflict = Some(Box::new(conflict)));
    }

    pub(crate) fn end(mut self, end: End) {
        self.end = end;
    }
}

impl Deref for Reporter {
    type Target = Report;

    fn deref(&self) -> &Report {
        &self.report
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        let end = std::mem::replace(&mut self.end, End::Stopped);
        self.tell(|state| state.end = Some(end));
    }
}
