//! When a leader leaps: before its first command, and after any time that it has not seen pass
//! (`docs/internals/leaps.md`).
//!
//! A leap has a block of its own, which overtakes the open block. So no command follows a leap that is due.

use palisade_machine::CommandRef;
use palisade_types::time::millis;
use palisade_types::{BlockBuilder, ClusterVersion, Mutant, Time};

use crate::lead::Lead;
use crate::replica::Replica;
use crate::replica::gaps::GAP_MS;

#[derive(Default)]
pub(in crate::lead) struct Leaps {
    /// How many gaps this node's clock had at the last leap. `None` before the first leap of this leadership.
    gaps: Option<u64>,
    /// When this leader last knew the majority's date, and that date.
    date: (Time, u64),
    /// How many readings of clocks it had then.
    readings: u64,
    /// A leap is due, but the voters have not told the date yet.
    pub(in crate::lead) is_awaited: bool,
}

impl Lead {
    /// Proposes a leap if one is due. Returns whether commands may be proposed.
    pub(in crate::lead) fn leap_if_due(&mut self, replica: &mut Replica, now: Time) -> bool {
        let (gaps, readings) = (replica.reports.gaps.count, replica.reports.gaps.readings);
        let is_due = self.leaps.gaps != Some(gaps);
        if !is_due && readings == self.leaps.readings {
            return true;
        }
        // The raise to the version with leaps goes into the block of the first leap.
        let has_leaps = self.leaps.gaps.is_some() || replica.machine.version() >= ClusterVersion::LEAPS;
        let raise = replica.next_version().filter(|version| !has_leaps && *version >= ClusterVersion::LEAPS);
        if !has_leaps && raise.is_none() {
            return true;
        }
        let is_first = self.leaps.gaps.is_none();
        let date_ms =
            replica.majority_date_ms(now).filter(|_| !is_first || replica.awaited_for_birth(now).is_none());
        let Some(date_ms) = date_ms else {
            let is_hasty = !is_first && replica.config.mutants.has(Mutant::CommandsPrecedeLeap);
            self.leaps.is_awaited = is_due && has_leaps && !is_hasty;
            return !self.leaps.is_awaited;
        };
        let (at, before_ms) = self.leaps.date;
        let has_jumped = date_ms > before_ms.saturating_add(millis(now.since(at)) + GAP_MS);
        let omission = if is_first { Mutant::NoLeapAtElection } else { Mutant::NoLeapAfterGap };
        let is_omitted = replica.config.mutants.has(omission) && replica.machine.birth().is_some();
        if (is_due || has_jumped) && !is_omitted {
            let block = self.leap_block(replica, now, raise, date_ms);
            let Ok(block) = replica.raft.propose(block, replica.clock.now_ms(now)) else { return false };
            (self.proposed, self.raising) = (block.last(), self.raising.max(raise));
        }
        self.leaps = Leaps { gaps: Some(gaps), date: (now, date_ms), readings, is_awaited: false };
        true
    }

    /// The leap comes last, so that its revision is the only one of the block that clients see.
    fn leap_block(
        &mut self,
        replica: &Replica,
        now: Time,
        raise: Option<ClusterVersion>,
        date_ms: u64,
    ) -> BlockBuilder {
        // A restore compares the revision with the date of records, so that date must not fall behind.
        let date = self.date_to_tell(replica, now);
        let commands = [
            raise.map(|version| CommandRef::RaiseVersion { version }),
            date.map(|ms| CommandRef::Date { ms }),
            Some(CommandRef::Leap { date_ms }),
        ];
        let mut block = BlockBuilder::new();
        for command in commands.into_iter().flatten() {
            block.push(|bytes| command.encode(bytes));
        }
        block
    }
}
