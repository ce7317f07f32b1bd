//! One key's changes and their way to its watchers: counted the same way for Palisade and for its peers.

use std::time::Duration;

use super::{Histogram, histogram};
use crate::clock::{Schedule, nanos};

/// Watchers of one key, which is taken and left in turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WatchLoad {
    pub(crate) watchers: u32,
    /// That they share; the session that changes the key has one more, to the leader.
    pub(crate) connections: u32,
    pub(crate) changes_per_second: u64,
    pub(crate) warmup: Duration,
    /// The changes that are due in this time are counted.
    pub(crate) duration: Duration,
}

/// How many changes are due in this time: an even number, so that the key is free at its end.
pub(crate) fn changes_in(per_second: u64, length: Duration) -> u64 {
    Schedule { start: 1, per_second }.due(nanos(length)).next_multiple_of(2)
}

#[derive(Clone, Copy, Debug)]
struct Change {
    due: u64,
    /// How many watchers have received it.
    received: u32,
}

/// The changes of one window. They are numbered from the beginning of the run, so that an event that comes late
/// from an earlier window is known for it.
#[derive(Clone, Debug)]
pub(crate) struct Deliveries {
    watchers: u32,
    first: u64,
    changes: Vec<Change>,
    /// From when a change was due to each watcher: one value an event.
    pub(crate) to_each: Histogram,
    /// The same to the last watcher: one value for each change that reached all.
    pub(crate) to_last: Histogram,
}

impl Deliveries {
    /// No changes yet; the next has the number `first`.
    pub(crate) fn new(watchers: u32, first: u64) -> Deliveries {
        Deliveries { watchers, first, changes: Vec::new(), to_each: histogram([]), to_last: histogram([]) }
    }

    /// Forgets all changes so far; their numbers go on.
    pub(crate) fn next_window(&mut self) {
        *self = Deliveries::new(self.watchers, self.first + self.changes());
    }

    /// Adds a change and returns its number.
    pub(crate) fn add(&mut self, due: u64) -> u64 {
        self.changes.push(Change { due, received: 0 });
        self.first + self.changes() - 1
    }

    /// A watcher has received the change of this number.
    pub(crate) fn record(&mut self, number: u64, now: u64) {
        let index = number.checked_sub(self.first);
        let Some(change) = index.and_then(|n| self.changes.get_mut(n as usize)) else { return };
        let micros = (now.saturating_sub(change.due) / 1_000).max(1);
        change.received += 1;
        self.to_each.saturating_record(micros);
        if change.received == self.watchers {
            self.to_last.saturating_record(micros);
        }
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes.len() as u64
    }

    /// How many changes have reached all watchers.
    pub(crate) fn complete(&self) -> u64 {
        self.to_last.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_counts_from_when_it_was_due_and_is_complete_at_the_last_watcher() {
        let mut seen = Deliveries::new(2, 10);
        assert_eq!([seen.add(1_000_000), seen.add(2_000_000)], [10, 11]);
        seen.record(10, 2_000_000);
        assert_eq!((seen.changes(), seen.complete(), seen.to_each.len()), (2, 0, 1));
        seen.record(10, 2_500_000);
        assert_eq!((seen.complete(), seen.to_each.len()), (1, 2));
        assert_eq!((seen.to_each.min(), seen.to_each.max(), seen.to_last.max()), (1_000, 1_500, 1_500));
    }

    #[test]
    fn events_of_another_window_do_not_count() {
        let mut seen = Deliveries::new(1, 9);
        seen.add(0);
        seen.next_window();
        assert_eq!(seen.add(0), 10);
        seen.record(9, 1_000);
        seen.record(11, 1_000);
        assert_eq!((seen.to_each.len(), seen.complete()), (0, 0));
    }

    #[test]
    fn the_changes_of_a_window_are_those_due_before_its_end_and_leave_the_key_free() {
        assert_eq!(changes_in(5, Duration::from_secs(8)), 40);
        assert_eq!(changes_in(5, Duration::from_secs(1)), 6, "the fifth takes the key, so a sixth leaves it");
        assert_eq!(changes_in(1, Duration::ZERO), 0);
    }
}
