//! The requests of one key, one after the other, and the outcomes that are unknown.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_fence::{Epoch, Fence, Floor, Key, Refused};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// A write that may still take effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unknown {
    epoch: Epoch,
    until: Instant,
}

/// What is known of a key between its requests.
#[derive(Debug, Default)]
pub(crate) struct State {
    unknown: Option<Unknown>,
}

#[derive(Debug, Default)]
struct Slot {
    state: Arc<tokio::sync::Mutex<State>>,
    /// No write of a lower epoch can take effect any more.
    settled: Epoch,
    /// The floor that a takeover wants and has not got, because it was held back.
    wanted: Option<Floor>,
}

/// All keys with requests or unknown outcomes.
#[derive(Debug)]
pub(crate) struct Turns {
    keys: Mutex<HashMap<Key, Slot>>,
    queue: usize,
    within: Duration,
    upstream_max: Duration,
}

impl Turns {
    /// At most `queue` requests of a key wait, each at most `within`; an unknown outcome counts for `upstream_max`.
    pub(crate) fn new(queue: usize, within: Duration, upstream_max: Duration) -> Turns {
        Turns { keys: Mutex::default(), queue, within, upstream_max }
    }

    fn keys(&self) -> MutexGuard<'_, HashMap<Key, Slot>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The outcome of this write was unknown when the gate was started.
    pub(crate) fn was_in_flight(&self, key: Key, epoch: Epoch) {
        let unknown = Some(Unknown { epoch, until: Instant::now() + self.upstream_max });
        self.keys().entry(key).or_default().state = Arc::new(tokio::sync::Mutex::new(State { unknown }));
    }

    /// This fence was admitted in its turn, and was not held back.
    pub(crate) fn settle(&self, fence: &Fence) {
        if let Some(slot) = self.keys().get_mut(fence.key()) {
            slot.settled = slot.settled.max(fence.barrier());
            slot.wanted.take_if(|wanted| wanted.0 <= fence.barrier().0);
        }
    }

    /// This fence was held back. Older holders are refused from now on, or their writes could hold it back permanently.
    /// The ledger's floor stays, because the holder must still take over before it may write.
    pub(crate) fn shut_out_older(&self, fence: &Fence) {
        if let Some(slot) = self.keys().get_mut(fence.key()) {
            slot.wanted = Some(Floor(slot.wanted.unwrap_or_default().0.max(fence.barrier().0)));
        }
    }

    /// The refusal of a fence that [`Turns::shut_out_older`] has shut out.
    pub(crate) fn shut_out(&self, fence: &Fence) -> Option<Refused> {
        self.keys().get(fence.key())?.wanted?.admit(fence).err()
    }

    /// Whether all older holders are known to be shut out, so that a read with this fence needs no turn.
    pub(crate) fn is_settled(&self, fence: &Fence) -> bool {
        self.keys()
            .get(fence.key())
            .is_some_and(|slot| (fence.barrier()..=fence.epoch()).contains(&slot.settled))
    }

    /// Forgets idle keys, and returns a turn of each key whose unknown outcome has lapsed.
    pub(crate) fn sweep(&self) -> Vec<(Key, Turn)> {
        let (now, mut lapsed) = (Instant::now(), Vec::new());
        self.keys().retain(|key, slot| {
            let idle =
                (Arc::strong_count(&slot.state) == 1).then(|| Arc::clone(&slot.state).try_lock_owned());
            let Some(Ok(mut state)) = idle else { return true };
            let is_kept = state.unknown.is_some() || slot.wanted.is_some();
            if state.unknown.take_if(|unknown| unknown.until <= now).is_some() {
                lapsed.push((key.clone(), Turn { state, upstream_max: self.upstream_max, departed: None }));
            }
            is_kept
        });
        lapsed
    }

    /// Waits for a turn of this key. `None` if too many wait, or for too long.
    pub(crate) async fn wait(&self, key: &Key) -> Option<Turn> {
        let slot = {
            let mut keys = self.keys();
            let slot = &keys.entry(key.clone()).or_default().state;
            // The map has one count, and whoever has the turn or waits for it one each.
            if Arc::strong_count(slot) > self.queue + 1 {
                return None;
            }
            Arc::clone(slot)
        };
        let state = tokio::time::timeout(self.within, slot.lock_owned()).await.ok()?;
        Some(Turn { state, upstream_max: self.upstream_max, departed: None })
    }
}

/// The turn of one request. One that is dropped after its write has departed and before its outcome was known leaves it
/// unknown, whatever ended it.
#[derive(Debug)]
pub(crate) struct Turn {
    state: OwnedMutexGuard<State>,
    upstream_max: Duration,
    departed: Option<Epoch>,
}

impl Turn {
    /// The write of an ended grant that keeps this fence back, and for how long still.
    pub(crate) fn held_back(&self, fence: &Fence) -> Option<(Epoch, Duration)> {
        let unknown = self.state.unknown?;
        let left = unknown.until.saturating_duration_since(Instant::now());
        (fence.barrier() > unknown.epoch && !left.is_zero()).then_some((unknown.epoch, left))
    }

    /// The write is about to be forwarded.
    pub(crate) fn departs(&mut self, epoch: Epoch) {
        self.state.unknown.take_if(|unknown| unknown.until <= Instant::now());
        self.departed = Some(epoch);
    }

    /// Its outcome is known. Returns whether nothing of this key is unknown any more.
    pub(crate) fn arrived(&mut self) -> bool {
        self.departed = None;
        self.state.unknown.is_none()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(epoch) = self.departed {
            // Of two unknown outcomes the higher epoch is held back by neither less, and by the later end.
            let epoch = self.state.unknown.map_or(epoch, |before| before.epoch.min(epoch));
            self.state.unknown = Some(Unknown { epoch, until: Instant::now() + self.upstream_max });
        }
    }
}
