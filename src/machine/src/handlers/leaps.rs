//! Leaps. A disaster can destroy every record of the numbers that a cluster has handed out, so only the date can order
//! the clusters from before and after it. A leap raises the revision, and the floor of epochs, to the date, counted
//! faster than any shard applies commands (`docs/internals/leaps.md`).

use core::ops::Range;
use core::time::Duration;

use palisade_types::time::millis;
use palisade_types::{ClusterVersion, Epoch, Revision};

use crate::machine::Machine;
use crate::records::calendar::DATE_MIN;
use crate::records::past::TENURES_KEPT;

/// On average, no shard uses more epochs or revisions in a second.
const PER_SECOND: u64 = 1 << 20;
/// A clock that shows a date outside the years 2001 to 2199 is wrong.
const DATES_MS: Range<u64> = DATE_MIN..7_258_118_400_000;
/// No leap goes further, so that revisions stay exact in a double, with room for years of commands.
const REVISION_MAX: u64 = (1 << 53) - (1 << 48);
/// Healthy clocks differ, and a number that is no further ahead of the date is not ahead.
pub(crate) const TOLERANCE: u64 = 10 * PER_SECOND;

/// The number that stands for a date.
pub(crate) fn number_of(date_ms: u64) -> u64 {
    u64::try_from(u128::from(date_ms) * u128::from(PER_SECOND) / 1_000).unwrap_or(u64::MAX)
}

/// The lead that puts `date` at or above `number`, which is `lead` if that is enough.
///
/// The distance shrinks while the date catches up. It is rounded up, so that earlier and later backups of one cluster
/// get the same lead, and restoring one of them does not fall behind a restore of the other.
fn lead_for(number: u64, date: u64, lead: u64) -> u64 {
    let distance = number.saturating_sub(date);
    if distance <= lead.saturating_add(TOLERANCE) {
        return lead;
    }
    distance.next_multiple_of(1 << (distance.ilog2() - 3).min(52))
}

impl Machine {
    /// Never lowers a number.
    pub(crate) fn leap(&mut self, date_ms: u64) {
        if self.version < ClusterVersion::LEAPS {
            return;
        }
        if DATES_MS.contains(&date_ms) {
            // Earlier releases could restore a cluster far ahead of the date.
            if self.leaps.floor == Epoch(0) {
                self.keep_lead(date_ms, self.highest_epoch());
            }
            // A backup that was taken while the clocks were ahead has no lead, because its own dates are ahead too.
            // The margin is for the numbers that the old cluster has used since.
            if let (None, Some(ahead)) = (self.leaps.birth, self.ahead_of(date_ms)) {
                self.keep_lead(date_ms.saturating_sub(millis(ahead / 16)), self.highest_epoch());
            }
            let (date, leaps) = (number_of(date_ms), &mut self.leaps);
            if date + leaps.revision_lead <= REVISION_MAX {
                let skipped = (date + leaps.revision_lead).saturating_sub(self.applied.0);
                (self.applied.0, leaps.offset) = (self.applied.0 + skipped, leaps.offset + skipped);
                leaps.floor = leaps.floor.max(Epoch(date + leaps.epoch_lead));
            }
        }
        self.leaps.birth.get_or_insert(self.applied);
    }

    /// If the revision or this epoch is ahead of this date, all later leaps stay ahead of theirs by as much.
    pub(crate) fn keep_lead(&mut self, date_ms: u64, epoch: Epoch) {
        let (date, leaps) = (number_of(date_ms), &mut self.leaps);
        leaps.revision_lead = lead_for(self.applied.0, date, leaps.revision_lead);
        leaps.epoch_lead = lead_for(epoch.0, date, leaps.epoch_lead);
    }

    /// The epoch of the grant that follows `last`. A key's past holders have their places by their epochs, so the epoch
    /// leaps by a whole number of turns of those places.
    #[inline(always)]
    pub(crate) fn next_epoch(&self, last: Epoch) -> Epoch {
        assert!(last < Epoch::MAX, "epochs stay below 2^63");
        let behind = self.leaps.floor.0.saturating_sub(last.0);
        Epoch(last.0 + behind.next_multiple_of(TENURES_KEPT as u64) + 1)
    }

    /// Orders the clusters that descend from one format: the later cluster has the higher birth. It is the revision of
    /// the first leap after a format or a restore, and `None` until then.
    ///
    /// A cluster of an earlier release was born where its revision stood at the upgrade. The restores of those
    /// releases began above all earlier revisions, so the order is the same.
    pub fn birth(&self) -> Option<Revision> {
        let is_older = (ClusterVersion::MEMBERS..ClusterVersion::LEAPS).contains(&self.version);
        if is_older { Some(self.applied) } else { self.leaps.birth }
    }

    /// How long the date needs to reach the revision, if a leap has followed clocks that were ahead. Until then leaps
    /// do nothing.
    pub fn ahead_of(&self, date_ms: u64) -> Option<Duration> {
        let reached = number_of(date_ms).saturating_add(self.leaps.revision_lead);
        let ahead = self.applied.0.saturating_sub(reached);
        (self.leaps.floor > Epoch(0) && ahead > TOLERANCE).then(|| Duration::from_secs(ahead / PER_SECOND))
    }
}
