//! The dates of the events in the history, to the second.

use alloc::collections::VecDeque;

use palisade_types::Revision;

/// From each revision on, its date. There is one for each second that had events, while the history keeps them.
#[derive(Debug, Default)]
pub(super) struct Dates {
    marks: VecDeque<(Revision, u64)>,
    /// The end of the history after the last block.
    events: u64,
}

impl Dates {
    /// A block that begins at `first` is applied. The history ends at `events` now, and has nothing up to `compacted`.
    pub(super) fn note(&mut self, first: Revision, seconds: Option<u64>, events: u64, compacted: Revision) {
        let has_events = core::mem::replace(&mut self.events, events) != events;
        let is_new = |seconds: &u64| has_events && self.marks.back().is_none_or(|(_, last)| last != seconds);
        let Some(seconds) = seconds.filter(is_new) else { return };
        self.marks.push_back((first, seconds));
        while self.marks.get(1).is_some_and(|(from, _)| *from <= compacted) {
            self.marks.pop_front();
        }
    }

    pub(super) fn of(&self, revision: Revision) -> Option<u64> {
        Some(self.marks[self.marks.partition_point(|(from, _)| *from <= revision).checked_sub(1)?].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_the_date_of_its_block_and_forgotten_or_idle_seconds_take_no_room() {
        let mut dates = Dates::default();
        dates.note(Revision(1), None, 1, Revision(0));
        assert_eq!(dates.of(Revision(1)), None);
        for block in 1..1_000_u64 {
            dates.note(
                Revision(block * 10),
                Some(block),
                1 + block / 2,
                Revision((block * 10).saturating_sub(100)),
            );
        }
        assert_eq!([9_900, 9_909, 9_980].map(|at| dates.of(Revision(at))), [990, 990, 998].map(Some));
        assert_eq!(dates.marks.len(), 6);
    }
}
