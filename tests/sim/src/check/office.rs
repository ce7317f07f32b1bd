//! S15: a leader stays in office while all disks hang. No other could do better, and its renewals need no disk.
//! L9: an election ends on any disks that work, however slowly.

use core::time::Duration;

use palisade_types::Time;

use super::sessions::Serving;
use super::tally::{Rule, Tally};
use super::{Checked, demand};

/// The syncs that an election may take: two for a vote, two for the first commit, and a split vote or two before.
const SYNCS: u32 = 10;

/// How the disks of a cluster are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// All work, and the slowest takes so long.
    Sync(Duration),
    /// Some hang.
    SomeHang,
    /// All do.
    AllHang,
}

/// Who serves, on a cluster whose only faults are those of disks and the death of a leader.
#[derive(Debug, Default)]
pub struct OfficeCheck {
    /// What an election may take on quick disks.
    election: Duration,
    /// Who served at the last look, if all disks hung then.
    stalled: Option<Serving>,
    /// Since when nobody serves, and the slowest sync since.
    vacant: Option<(Time, Duration)>,
    pub(crate) tally: Tally,
}

impl OfficeCheck {
    /// Of a cluster whose longest election timeout is this.
    pub fn new(election_max: Duration) -> OfficeCheck {
        OfficeCheck { election: 4 * election_max, ..OfficeCheck::default() }
    }

    /// A disk works again. If all hang at the next look, that is another stall.
    pub fn on_disk_mended(&mut self) {
        self.stalled = None;
    }

    /// Takes note of who serves.
    ///
    /// # Errors
    /// S15 when a leader has gone in a stall of all disks, L9 when none has come in time.
    pub fn look(&mut self, now: Time, serving: Option<Serving>, disks: Disks) -> Checked {
        let before = core::mem::replace(&mut self.stalled, serving.filter(|_| disks == Disks::AllHang));
        if before.is_some() && disks == Disks::AllHang && self.tally.judges(Rule::S15, true) {
            demand(serving == before, "S15", || format!("{before:?} serves no more at {now}, in a stall"))?;
        }
        let vacant = self.vacant.take();
        if serving.is_some() {
            return Ok(());
        }
        self.tally.judges(Rule::L9, matches!(disks, Disks::Sync(_)));
        let Disks::Sync(sync) = disks else { return Ok(()) };
        let (since, slowest) = vacant.map_or((now, sync), |(since, slowest)| (since, slowest.max(sync)));
        self.vacant = Some((since, slowest));
        demand(now.since(since) <= self.election + slowest * SYNCS, "L9", || {
            format!("nobody has served from {since} to {now}, with syncs of {slowest:?} at most")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOW: Disks = Disks::Sync(Duration::from_millis(500));
    const LEADER: Option<Serving> = Some((0, 1));

    /// The rule that these looks break, each at so many seconds.
    fn broken(looks: &[(u64, Option<Serving>, Disks)]) -> Option<&'static str> {
        let mut c = OfficeCheck::new(Duration::from_secs(1));
        looks.iter().find_map(|&(s, serving, disks)| {
            Some(c.look(Time::from_millis(s * 1_000), serving, disks).err()?.rule)
        })
    }

    #[test]
    fn a_leader_may_go_unless_all_disks_hang() {
        assert_eq!(broken(&[(0, LEADER, Disks::AllHang), (1, None, Disks::AllHang)]), Some("S15"));
        assert_eq!(broken(&[(0, LEADER, Disks::SomeHang), (1, None, Disks::SomeHang)]), None);
    }

    #[test]
    fn an_election_has_the_time_of_some_syncs() {
        assert_eq!(broken(&[(0, None, SLOW), (9, None, SLOW)]), None);
        assert_eq!(broken(&[(0, None, SLOW), (10, None, SLOW)]), Some("L9"));
        assert_eq!(broken(&[(0, None, SLOW), (9, None, Disks::SomeHang), (10, None, SLOW)]), None);
    }
}
