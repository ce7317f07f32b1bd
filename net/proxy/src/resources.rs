//! Claims to resources: beside an acquire that names its resource, the pair is put on record, so that operators see
//! two keys that protect one resource, and the proxy warns of them. No acquire waits for that, and a pair is not sent again for a while.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_types::{Key, Name, Reply};
use palisade_wire::Request;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::call::Call;
use crate::problem::{Code, Problem};
use crate::sync::lock;

/// A generation of remembered pairs ends at this size or age. The cluster may lose a pair, as when its key is retired.
const PAIRS_MAX: usize = 200_000;
const AGE_MAX: Duration = Duration::from_secs(600);
/// The most claims on their way. A further pair waits for its next acquire.
const SENDING_MAX: usize = 4_096;

pub(crate) struct Resources {
    hasher: RandomState,
    sent: Mutex<Sent>,
    room: Arc<Semaphore>,
}

/// Hashes of pairs. A collision costs one pair its record until the generation ends.
struct Sent {
    young: HashSet<u64>,
    old: HashSet<u64>,
    since: Instant,
}

impl Sent {
    /// Whether the pair is new.
    fn insert(&mut self, pair: u64, now: Instant) -> bool {
        if self.young.len() >= PAIRS_MAX || now > self.since + AGE_MAX {
            (self.old, self.since) = (std::mem::take(&mut self.young), now);
        }
        !self.old.contains(&pair) && self.young.insert(pair)
    }

    fn remove(&mut self, pair: u64) {
        self.young.remove(&pair);
        self.old.remove(&pair);
    }
}

impl Resources {
    pub(crate) fn new() -> Resources {
        let sent = Mutex::new(Sent { young: HashSet::new(), old: HashSet::new(), since: Instant::now() });
        Resources { hasher: RandomState::new(), sent, room: Arc::new(Semaphore::new(SENDING_MAX)) }
    }

    pub(crate) fn claim(&self, Call { shared, entry, .. }: &Call, resource: &Name, key: &Key) {
        // With the identity, so that one without the right does not keep the pair of another off the record.
        let pair = self.hasher.hash_one((Arc::as_ptr(entry), resource, key));
        if !lock(&self.sent).insert(pair, Instant::now()) {
            return;
        }
        let Ok(permit) = Arc::clone(&self.room).try_acquire_owned() else {
            return lock(&self.sent).remove(pair);
        };
        let (shared, entry, resource, key) =
            (Arc::clone(shared), Arc::clone(entry), resource.clone(), key.clone());
        tokio::spawn(async move {
            let request = Request::ClaimResource { resource: resource.clone(), key: key.clone() };
            match entry.call(request).await.map(|answer| answer.reply) {
                // The other key is named only to a caller that may read it.
                Ok(Reply::ResourceClaimed { keys, other: Some(other), .. }) => {
                    shared.metrics.conflicts.add(1);
                    tracing::warn!(%key, %resource, %other, keys, "another key protects the same resource");
                }
                Err(Problem { code: Code::Unavailable | Code::TooManyRequests, .. }) => {
                    lock(&shared.resources.sent).remove(pair);
                }
                _ => {}
            }
            drop(permit);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_is_remembered_for_two_generations_however_often_it_is_used() {
        let since = Instant::now();
        let mut sent = Sent { young: HashSet::new(), old: HashSet::new(), since };
        let is_new = [0, 5, 11, 15, 22].map(|minutes| sent.insert(7, since + Duration::from_mins(minutes)));
        assert_eq!(is_new, [true, false, false, false, true]);
    }
}
