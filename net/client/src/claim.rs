//! The state of one claim as the driver has reported it. The driver, the acquire call, the guard and the guard's
//! watchers share this state in one allocation.

use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use palisade_client_core::{ClaimId, Conflict};
use palisade_types::{Fence, HolderInfo, Note, SessionId, Signature, SlotRun};
use tokio::sync::Notify;
use tokio::task::coop::cooperative;

use crate::caller::Caller;
use crate::error::{AcquireError, CallError, LostReason};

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
    /// The driver has ended, or has forgotten a claim that was abandoned.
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
    /// The guard of a session that shuts down is lost before its claim ends.
    lost: Option<Box<LostReason>>,
    end: Option<End>,
}

impl State {
    fn lost(&self) -> Option<LostReason> {
        self.lost.as_deref().cloned().or_else(|| self.end.as_ref().map(|_| LostReason::Stopped))
    }
}

pub(crate) struct Report {
    pub(crate) caller: Caller,
    /// Set when the driver has given the claim to the core.
    pub(crate) id: OnceLock<ClaimId>,
    /// The part of its session that it was granted to.
    pub(crate) holder: OnceLock<SessionId>,
    state: Mutex<State>,
    changed: Notify,
}

impl Report {
    pub(crate) fn new(caller: Caller) -> Report {
        let (id, holder, state, changed) = Default::default();
        Report { caller, id, holder, state, changed }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tell(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.notify_waiters();
    }

    /// A loss is final: a later reason does not replace an earlier one.
    pub(crate) fn lose(&self, reason: LostReason) {
        self.tell(|state| state.lost = state.lost.take().or(Some(Box::new(reason))));
    }

    async fn wait_for<T>(&self, mut find: impl FnMut(&mut State) -> Option<T>) -> T {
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
        self.wait_for(|state| {
            if !state.places.is_empty() {
                let (place, holder) = state.places.remove(0);
                return Some(Progress::Queued { place, holder });
            }
            let granted = state.grant.take().map(|(shown, note)| Progress::Granted(shown, note));
            granted.or_else(|| state.end.clone().map(Progress::Over))
        })
    }

    /// Waits for the end of a claim that was granted, and is being released.
    pub(crate) async fn released(&self) -> Result<(), CallError> {
        match self.wait_for(|state| state.end.clone()).await {
            End::Released | End::SlotOver(_) | End::Unanswered => Ok(()),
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

    /// Like the next, it may be ready again and again, so a loop around it must still yield.
    pub(crate) async fn lost(self: Arc<Report>) -> LostReason {
        cooperative(self.wait_for(|state| state.lost())).await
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

    pub(crate) fn queue(&self, place: u32, holder: Box<HolderInfo>) {
        self.tell(|state| state.places.push((place, holder)));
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
