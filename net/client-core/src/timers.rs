//! Deadlines in the order of their times.

use alloc::collections::BTreeSet;
use palisade_types::Time;

/// One deadline for each `K`. The owner of a deadline remembers it in a *slot*, so that it can be moved.
#[derive(Debug)]
pub(crate) struct Timers<K>(BTreeSet<(Time, K)>);

impl<K> Default for Timers<K> {
    fn default() -> Timers<K> {
        Timers(BTreeSet::new())
    }
}

impl<K: Copy + Ord> Timers<K> {
    /// Moves a deadline. [`Time::FAR`] removes it.
    pub(crate) fn set(&mut self, key: K, slot: &mut Time, at: Time) {
        if *slot == at {
            return;
        }
        if *slot != Time::FAR {
            self.0.remove(&(*slot, key));
        }
        if at != Time::FAR {
            self.0.insert((at, key));
        }
        *slot = at;
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Time {
        self.0.first().map_or(Time::FAR, |(at, _)| *at)
    }

    /// The owner of the earliest deadline, if that is due. The deadline stays until its owner moves it.
    pub(crate) fn due(&self, now: Time) -> Option<K> {
        self.0.first().filter(|(at, _)| *at <= now).map(|(_, key)| *key)
    }
}
