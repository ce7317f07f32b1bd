//! What format 9 adds to format 8: what leaps have left in the state, and the limit on TTLs.

use palisade_types::{ClusterLimit, Epoch, Revision};
use rkyv::{Archive, Serialize};

use crate::machine::Machine;
use crate::records::leaps;

/// No restore leaves a higher lead, and a leap with such a lead keeps the epochs below 2^63.
const LEAD_MAX: u64 = (1 << 62) + (1 << 60);

/// The one record of [`super::section::LEAPS`].
#[derive(Archive, Serialize)]
pub(crate) struct Leaps {
    offset: u64,
    floor: u64,
    revision_lead: u64,
    epoch_lead: u64,
    /// One more than the revision, or 0 for none. So is the next.
    birth: u64,
    shown: u64,
    /// 0 unless an operator has set it.
    ttl_max_ms: u64,
}

impl Machine {
    pub(super) fn leaps_record(&self) -> Leaps {
        let leaps::Leaps { offset, floor, revision_lead, epoch_lead, birth, shown } = self.leaps;
        let [birth, shown] = [birth, shown].map(|it| it.map_or(0, |it| it.0 + 1));
        let ttl_max_ms = self.ttl_max_set_ms.map_or(0, u64::from);
        Leaps { offset, floor: floor.0, revision_lead, epoch_lead, birth, shown, ttl_max_ms }
    }

    /// False if the record is newer than the snapshot.
    pub(super) fn restore_leaps(&mut self, (leaps, ttl_max_ms): (leaps::Leaps, Option<u32>)) -> bool {
        (self.leaps, self.ttl_max_set_ms) = (leaps, ttl_max_ms);
        leaps.offset <= self.applied.0 && leaps.birth.max(leaps.shown) <= Some(self.applied)
    }
}

pub(super) fn leaps(archived: &ArchivedLeaps) -> Option<(leaps::Leaps, Option<u32>)> {
    let [birth, shown] =
        [archived.birth, archived.shown].map(|it| it.to_native().checked_sub(1).map(Revision));
    let [offset, floor, revision_lead, epoch_lead] =
        [archived.offset, archived.floor, archived.revision_lead, archived.epoch_lead]
            .map(|it| it.to_native());
    let is_in_range = revision_lead.max(epoch_lead) <= LEAD_MAX && floor <= LEAD_MAX + (1 << 53);
    let ttl_max_ms = match archived.ttl_max_ms.to_native() {
        0 => None,
        ms if ClusterLimit::TtlMax.bounds().contains(&ms) => Some(ms as u32),
        _ => return None,
    };
    let leaps = leaps::Leaps { offset, floor: Epoch(floor), revision_lead, epoch_lead, birth, shown };
    is_in_range.then_some((leaps, ttl_max_ms))
}
