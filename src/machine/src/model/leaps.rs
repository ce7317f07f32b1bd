//! Leaps.

use palisade_types::Revision;

use super::Model;

impl Model {
    /// The model knows no restore, so its numbers are ahead of the date only after a leap, and it has no leads.
    pub(super) fn leap(&mut self, date_ms: u64) {
        if self.version.0 >= 12 && (1_000_000_000_000..7_258_118_400_000).contains(&date_ms) {
            let to = date_ms * 1_048_576 / 1_000;
            self.skipped += to.saturating_sub(self.now.0);
            (self.now, self.leap_floor) = (self.now.max(Revision(to)), self.leap_floor.max(to));
        }
    }

    /// The revision that clients see.
    pub fn revision(&self) -> Revision {
        self.shown
    }
}

/// The first number above the floor that takes the next of a key's four places.
pub(super) fn next_epoch(last: u64, floor: u64) -> u64 {
    (last.max(floor) + 1..).find(|epoch| epoch % 4 == (last + 1) % 4).expect("one of four")
}
