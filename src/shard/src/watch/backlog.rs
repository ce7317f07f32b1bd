//! How much of the history a watcher has yet to be told. Events that it does not watch are not counted.

use core::ops::Range;

use super::history::History;

/// The watcher's own events from its position up to `end`. The count runs ahead of the watcher in bounded steps, so it
/// is a lower bound.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    end: u64,
    pub(super) events: u64,
    pub(super) bytes: u64,
}

impl Backlog {
    /// Looks at up to `most` further events for a watcher at `next`. Returns how many it has looked at.
    pub(super) fn count(
        &mut self,
        history: &History,
        next: u64,
        most: usize,
        is_own: impl Fn(&[u8]) -> bool,
    ) -> usize {
        let start = self.end.max(next);
        self.end = history.end().min(start + most as u64);
        let (events, bytes) = measure(history, start..self.end, is_own);
        (self.events, self.bytes) = (self.events + events, self.bytes + bytes);
        (self.end - start) as usize
    }

    /// The watcher has passed these events.
    pub(super) fn pass(&mut self, history: &History, passed: Range<u64>, is_own: impl Fn(&[u8]) -> bool) {
        if passed.end >= self.end {
            *self = Backlog::default();
        } else {
            let (events, bytes) = measure(history, passed, is_own);
            (self.events, self.bytes) = (self.events - events, self.bytes - bytes);
        }
    }
}

fn measure(history: &History, numbers: Range<u64>, is_own: impl Fn(&[u8]) -> bool) -> (u64, u64) {
    let own = numbers.filter_map(|number| history.get(number)).filter(|event| is_own(event));
    own.fold((0, 0), |(events, bytes), event| (events + 1, bytes + event.len() as u64))
}
