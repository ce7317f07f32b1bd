//! The blocks of a client that are running now. A *block* is work that the client brackets with a lock: the closure of
//! `locked`, of a job or of a candidate.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::errors::error::LostReason;
use crate::state::command::{Scope, Tag};
use crate::state::hold::Hold;

/// The tag of a block's session, and the block's own tag.
pub(crate) type BlockId = (Tag, Tag);

#[derive(Default)]
pub(crate) struct OpenBlocks {
    all: Mutex<BTreeMap<BlockId, Arc<[Hold]>>>,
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

    pub(crate) fn insert(&self, id: BlockId, holds: Arc<[Hold]>) {
        self.lock().insert(id, holds);
    }

    pub(crate) fn remove(&self, id: BlockId) {
        self.lock().remove(&id);
        self.removed.notify_waiters();
    }

    pub(crate) fn any(&self, scope: Scope) -> bool {
        self.lock().range(ids(scope)).next().is_some()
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
        loop {
            // From here on no removal is missed.
            let removed = self.removed.notified();
            if !self.any(scope) {
                return;
            }
            removed.await;
        }
    }
}
