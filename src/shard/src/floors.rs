//! Where the epochs and revisions of a restored cluster begin.
//!
//! A backup knows nothing of later grants, nor of other clusters that were restored from it. Only the time orders those.
//! So every floor is the time of the restore, counted faster than any cluster counts, plus a whole number of *eras*. A
//! number that is ahead of the time is passed by moving to the next era, and later restores stay in that era.

use palisade_types::{Epoch, LogIndex};

/// On average, no cluster uses more epochs or revisions in a second.
const PER_SECOND: u64 = 1 << 20;
/// The time stays below this until the year 2106.
const ERA: u64 = 1 << 52;
/// Revisions have two eras, so that they stay exact in a double, and the names of snapshots keep their 16 digits.
const REVISIONS_END: u64 = 2 * ERA;
/// More commands than a cluster applies between a backup and its restore: 12 days at a million a second.
const REVISION_GAP: u64 = 1 << 40;

/// How far the floors rise in so many milliseconds.
pub(crate) fn rise_in(ms: u64) -> u64 {
    u64::try_from(u128::from(ms) * u128::from(PER_SECOND) / 1_000).unwrap_or(u64::MAX)
}

/// The `--epoch-floor` that a restore needs in order to pass `used`, unless its own `floor` will do so once the first
/// leader has raised it. `now` is in seconds since 1970.
pub fn floor_to_pass(used: Epoch, floor: Epoch, now: u64) -> Option<Epoch> {
    let reach = rise_in(now.saturating_add(1).saturating_mul(1_000));
    let era_of = |epoch: Epoch| epoch.0 - epoch.0 % ERA;
    // The start of the era is the same for all nodes, and does not move the new cluster to the next era.
    let enough = if used.0 % ERA <= reach { Epoch(era_of(used)) } else { used };
    (used.0 > era_of(floor).saturating_add(reach).max(floor.0)).then_some(enough)
}

/// The floors for one backup file. Both rise with the time of the restore, by [`rise_in`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Floors {
    /// The floor of epochs that the caller has asked for.
    pub(crate) asked: Epoch,
    /// When the backup was taken, in milliseconds since 1970.
    pub(crate) taken_ms: u64,
    /// The time of the restore. Without it, `asked` must be above all that was ever used.
    pub(crate) as_of_ms: Option<u64>,
}

impl Floors {
    /// The floor of epochs, for a backup with this highest epoch.
    pub(crate) fn epoch(self, highest: Epoch) -> Epoch {
        let known = highest.max(self.asked);
        self.above(known.0).map_or(known, Epoch)
    }

    /// The revision of the restore, for a backup that ends at this revision.
    pub(crate) fn revision(self, last: LogIndex) -> LogIndex {
        let floor = self.above(last.0).unwrap_or(self.asked.0.min(ERA));
        if last.0 < floor && floor < REVISIONS_END {
            return LogIndex(floor);
        }
        let elapsed = rise_in(self.as_of_ms.unwrap_or(0)).saturating_sub(rise_in(self.taken_ms));
        LogIndex(last.0.saturating_add(REVISION_GAP).saturating_add(elapsed))
    }

    /// What a counter with this value in the backup cannot have reached by the time of the restore.
    fn above(self, known: u64) -> Option<u64> {
        let now = rise_in(self.as_of_ms?);
        // The time of the backup decides, so that all restores of one backup are in one era.
        let is_ahead = known % ERA >= rise_in(self.taken_ms);
        Some((known / ERA + u64::from(is_ahead)).saturating_mul(ERA).saturating_add(now))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    const START: u64 = 1_800_000_000;
    const ASKED: [u64; 7] =
        [0, START * PER_SECOND, (START + 86_400) * PER_SECOND, ERA - 1, ERA, START * 1_000_000_000, 1 << 62];

    /// The first epoch and revision after a restore of the backup that was taken then, with these.
    fn restore((taken, [epoch, revision]): (u64, [u64; 2]), asked: u64, as_of: u64) -> [u64; 2] {
        let floors = Floors { asked: Epoch(asked), taken_ms: taken * 1_000, as_of_ms: Some(as_of * 1_000) };
        [floors.epoch(Epoch(epoch)).0, floors.revision(LogIndex(revision)).0]
    }

    fn is_above(first: [u64; 2], used: [u64; 2]) -> bool {
        first[0] > used[0] && first[1] > used[1] && first[1] < REVISIONS_END
    }

    #[test]
    fn every_restore_of_any_backup_begins_above_all_that_was_used_whatever_the_first_floor() {
        for (asked, choices) in ASKED.into_iter().flat_map(|asked| (0..24).map(move |it| (asked, it))) {
            // Earlier releases began exactly at the floor.
            for mut first in [restore((START - 1, [5, 9]), asked, START), [asked, asked.min(ERA)]] {
                assert!(first[0] >= asked);
                let (mut backups, mut choices) = (vec![], choices);
                for time in (1..=4).map(|round| START + 10 * round) {
                    backups.push((time - 9, first.map(|it| it + 3)));
                    let used = first.map(|it| it + 9 * PER_SECOND);
                    first = restore(backups[choices % backups.len()], 0, time);
                    choices /= backups.len();
                    assert!(is_above(first, used), "{asked}: {first:?} after {used:?}");
                }
            }
        }
    }

    #[test]
    fn an_older_backup_needs_a_floor_exactly_if_it_would_fall_behind_and_that_floor_is_enough() {
        let (backup, later) = ((START - 1, [5, 9]), START + 100);
        let [plain, _] = restore(backup, 0, later);
        for (asked, ahead) in ASKED.into_iter().flat_map(|asked| [(asked, 0), (asked, 3_600)]) {
            let [first, _] = restore(backup, asked, START + ahead);
            // Earlier releases began exactly at the floor.
            for used in [first, asked] {
                let needed = floor_to_pass(Epoch(used), Epoch(plain), later);
                assert_eq!(needed.is_some(), used >= plain, "{used}");
                let [again, _] = restore(backup, needed.map_or(0, |it| it.0), later);
                assert!(again > used && floor_to_pass(Epoch(used), Epoch(again), later).is_none(), "{used}");
                assert!(used != first || ahead > 0 || again / ERA == first / ERA, "{used}");
            }
        }
    }

    #[test]
    fn a_time_in_the_past_needs_no_floor_but_the_same_time_in_the_future_does() {
        let floor_at = |as_of| Epoch(restore((START - 1, [5, 9]), 0, as_of)[0]);
        for (as_of, is_needed) in [(START, false), (START + 200, true)] {
            let used = Epoch(floor_at(as_of.max(START + 50)).0 + 1);
            assert_eq!(floor_to_pass(used, floor_at(as_of), START + 100).is_some(), is_needed);
        }
    }

    #[test]
    fn the_same_restore_at_a_later_time_begins_higher() {
        for (asked, known) in ASKED.into_iter().flat_map(|asked| ASKED.map(|known| (asked, known))) {
            for revision in [known.min(ERA), ERA + START * PER_SECOND] {
                let mut used = [known.max(asked), revision];
                for later in [0, 1, 2, 100_000] {
                    let first = restore((START, [known, revision]), asked, START + later);
                    assert!(is_above(first, used), "{first:?} after {used:?}");
                    used = first.map(|it| it + PER_SECOND - 1);
                }
            }
        }
    }
}
