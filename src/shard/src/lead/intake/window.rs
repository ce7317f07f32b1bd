//! How much a leader takes in hand: what its cluster commits in a quarter of a second, and a block's worth at least.
//!
//! The log is a queue, and first renewals, releases and expiries cannot overtake in it. So the queue is kept short in
//! time. A leadership begins with the least, because that is when first renewals come. It takes more as soon as commits
//! show that there is time for more, and is back at the least while its oldest block is old. The least is never
//! refused, or slow disks, on which every block grows old, would serve nobody.

use alloc::collections::VecDeque;
use core::time::Duration;

use palisade_types::block::{BODY_BYTES_MAX, COMMANDS_MAX};
use palisade_types::time::nanos;
use palisade_types::{LogIndex, Time};

/// A block that is not applied after so long is old.
const OLD: Duration = Duration::from_millis(250);

/// What commands weigh: their number, or more if they are large.
pub(crate) fn weight(commands: u32, bytes: usize) -> u64 {
    u64::from(commands).max((bytes / (BODY_BYTES_MAX / COMMANDS_MAX)) as u64)
}

/// A block on its way.
#[derive(Debug)]
struct Flight {
    last: LogIndex,
    proposed_at: Time,
    weight: u64,
    /// With that of the blocks that were ahead of it then.
    queue: u64,
}

/// The blocks that a leader has proposed and not yet applied, and how much more may follow them.
#[derive(Debug, Default)]
pub(crate) struct Window {
    flights: VecDeque<Flight>,
    weight: u64,
    /// What the cluster has shown to commit in [`OLD`].
    shown: u64,
}

impl Window {
    pub(crate) fn proposed(&mut self, now: Time, last: LogIndex, weight: u64) {
        self.weight += weight;
        self.flights.push_back(Flight { last, proposed_at: now, weight, queue: self.weight });
    }

    /// The log is applied up to here.
    pub(crate) fn applied(&mut self, now: Time, applied: LogIndex) {
        while let Some(flight) = self.flights.pop_front_if(|flight| flight.last <= applied) {
            let took = now.since(flight.proposed_at);
            let shown = flight.queue.saturating_mul(nanos(OLD)) / nanos(took).max(1);
            // A short queue that passes in time says nothing against a longer one.
            self.shown = if took < OLD { self.shown.max(shown) } else { shown };
            self.weight -= flight.weight;
        }
    }

    /// The weight that it has room for in all.
    pub(crate) fn size(&self, now: Time, least: u64) -> u64 {
        let is_old = self.flights.front().is_some_and(|oldest| now.since(oldest.proposed_at) >= OLD);
        if is_old { least } else { self.shown.max(least) }
    }

    /// How much of that is taken.
    pub(crate) fn taken(&self) -> u64 {
        self.weight
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAST: u64 = 100;

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    #[test]
    fn it_has_the_size_that_commits_have_shown_and_the_least_while_a_block_is_old() {
        let mut w = Window::default();
        assert_eq!(w.size(at(0), LEAST), LEAST);
        w.proposed(at(0), LogIndex(100), 100);
        w.applied(at(10), LogIndex(100));
        assert_eq!(w.size(at(10), LEAST), 2_500);
        w.proposed(at(10), LogIndex(101), 1);
        w.applied(at(20), LogIndex(101));
        assert_eq!(w.size(at(20), LEAST), 2_500, "light load takes nothing away");
        w.proposed(at(20), LogIndex(2_101), 2_000);
        assert_eq!((w.size(at(269), LEAST), w.size(at(270), LEAST)), (2_500, LEAST));
        w.applied(at(1_020), LogIndex(2_101));
        assert_eq!(w.size(at(1_020), LEAST), 500, "the next flood is no longer than the cluster is quick");
    }

    #[test]
    fn a_full_block_weighs_the_same_whether_its_commands_are_many_or_large() {
        assert_eq!(weight(8, BODY_BYTES_MAX), weight(COMMANDS_MAX as u32, 50 * COMMANDS_MAX));
    }
}
