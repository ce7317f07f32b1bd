//! The blocks of a client that are running now. A *block* is work that the client brackets with a lock: the closure of
//! `locked`, of a job or of a candidate.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::errors::error::LostReason;
use crate::state::caller::Caller;
use crate::state::claim::Report;
use crate::state::command::{Scope, Tag};
use crate::state::hold::Hold;

/// The tag of a block's session, and the block's own tag.
pub(crate) type BlockId = (Tag, Tag);

#[derive(Default)]
pub(crate) struct OpenBlocks {
    all: Mutex<BTreeMap<BlockId, Arc<[Hold]>>>,
    /// The blocks that are runs of jobs.
    jobs: Mutex<BTreeMap<BlockId, Arc<Report>>>,
    /// The start of the latest call that a close has failed, for the runs that are no blocks.
    last_cut: AtomicU64,
    removed: Notify,
}

fn ids(scope: Scope) -> RangeInclusive<BlockId> {
    let (first, last) = (Tag(0), Tag(u64::MAX));
    match scope {
        Scope::Client => (first, first)..=(last, last),
        Scope::Session(session) => (session, first)..=(session, last),
    }
}

impl OpenBlocks {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<BlockId, Arc<[Hold]>>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn jobs(&self) -> MutexGuard<'_, BTreeMap<BlockId, Arc<Report>>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn insert(&self, id: BlockId, holds: Arc<[Hold]>, is_job: bool) {
        if is_job {
            self.jobs().insert(id, Arc::clone(&holds[0].report));
        }
        self.lock().insert(id, holds);
    }

    pub(crate) fn remove(&self, id: BlockId) {
        self.lock().remove(&id);
        self.jobs().remove(&id);
        self.removed.notify_waiters();
    }

    pub(crate) fn any(&self, scope: Scope) -> bool {
        self.lock().range(ids(scope)).next().is_some()
    }

    pub(crate) fn any_job(&self, scope: Scope) -> bool {
        self.jobs().range(ids(scope)).next().is_some()
    }

    pub(crate) fn is_inside_job(&self) -> bool {
        let enclosing = Caller::current(false).enclosing;
        self.jobs().values().filter_map(|job| job.id.get()).any(|job| enclosing.contains(job))
    }

    /// A close has failed a call that began at `began`. It may have been the call of any older job, so those jobs count
    /// as having seen their signal to stop.
    pub(crate) fn cut_jobs_short(&self, began: Tag) {
        self.last_cut.fetch_max(began.0, Ordering::AcqRel);
        self.jobs().iter().filter(|((_, tag), _)| *tag < began).for_each(|(_, job)| drop(job.lost_now()));
    }

    pub(crate) fn has_cut_since(&self, tag: u64) -> bool {
        self.last_cut.load(Ordering::Acquire) > tag
    }

    fn holds(&self, scope: Scope) -> Vec<Hold> {
        self.lock().range(ids(scope)).flat_map(|(_, holds)| holds.iter().cloned()).collect()
    }

    pub(crate) fn keys(&self, scope: Scope) -> Vec<String> {
        self.holds(scope).iter().map(|hold| hold.key.to_string()).collect()
    }

    pub(crate) fn ask_to_stop(&self, scope: Scope, reason: &LostReason) {
        self.holds(scope).iter().for_each(|hold| hold.report.ask_to_stop(reason.clone()));
    }

    pub(crate) async fn ended(&self, scope: Scope) {
        self.wait_while(|| self.any(scope)).await;
    }

    pub(crate) async fn jobs_ended(&self, scope: Scope) {
        self.wait_while(|| self.any_job(scope)).await;
    }

    pub(crate) async fn stopping_jobs_ended(&self) {
        self.wait_while(|| self.jobs().values().any(|job| job.is_stopping())).await;
    }

    async fn wait_while(&self, is_open: impl Fn() -> bool) {
        loop {
            // From here on no removal is missed.
            let removed = self.removed.notified();
            if !is_open() {
                return;
            }
            removed.await;
        }
    }
}
