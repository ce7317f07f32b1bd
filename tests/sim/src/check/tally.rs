//! Coverage. A rule with a precondition can go blind without failing, so every run counts how often such a rule was
//! checked. The seeds of `tests/seeds.rs` together must reach each minimum.

use core::cell::Cell;
use core::iter::Sum;

/// Makes [`Rule`] of rows `rule >= minimum`.
macro_rules! minimums {
    ($($(#[$unit:meta])* $rule:ident >= $least:literal,)*) => {
        /// A rule that has a precondition, and what counts as one check of it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rule { $($(#[$unit])* $rule,)* }

        const RULES: &[(Rule, u64)] = &[$((Rule::$rule, $least),)*];
    };
}

// A look happens every 50 ms. Minimums are about half of what the seeds give. The margin is narrower for counts of runs.
minimums! {
    /// A start whose log is compared with what was durable.
    R9 >= 5_000,
    /// A block that is committed for the first time.
    R6 >= 300_000,
    /// A follower's match index, compared with the one before.
    R13 >= 10_000_000,
    /// A node's state, compared with that of the others.
    R5 >= 900_000,
    /// A grant, compared with those that other clients believe in.
    S1 >= 90_000,
    /// A call of `Shard::check`.
    S3 >= 200_000,
    /// An answer that is compared with the model.
    S8 >= 1_200_000,
    /// A look while a node serves.
    S10 >= 250_000,
    /// An expiry that is proposed.
    S11 >= 8_000,
    /// A session that a live client has lost to silence.
    S12 >= 3_500,
    /// A look at a session while leaders serve.
    S13 >= 750_000,
    /// An expiry that is proposed.
    S14 >= 900,
    /// A look while all disks hang under a leader.
    S15 >= 1_500,
    /// A look while nobody serves, in the profile `stalls`.
    L9 >= 800,
    /// A put that follows another session's, or a read that misses a key (E3).
    E2 >= 20_000,
    /// A run of the hosts' job.
    O4 >= 300,
    /// A refusal for lack of a right.
    P2 >= 9_000,
    /// A watch that begins anew because events are gone.
    W8 >= 100,
    /// A run in which a quorum has met every goal while other nodes had faults.
    L2 >= 650,
}

/// The counts of a checker while it runs.
#[derive(Debug, Default)]
pub struct Tally([Cell<u64>; RULES.len()]);

impl Tally {
    /// Counts a check of a rule if the rule `applies`, and returns that.
    pub fn judges(&self, rule: Rule, applies: bool) -> bool {
        self.0[rule as usize].update(|n| n + u64::from(applies));
        applies
    }

    /// What it has counted.
    pub fn totals(&self) -> Totals {
        Totals(self.0.each_ref().map(Cell::get))
    }
}

/// The counts of any number of checkers and runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals([u64; RULES.len()]);

impl Sum for Totals {
    fn sum<I: Iterator<Item = Totals>>(all: I) -> Totals {
        all.fold(Totals::default(), |a, b| Totals(core::array::from_fn(|at| a.0[at] + b.0[at])))
    }
}

impl Totals {
    /// Each count beside its minimum, one to a line.
    pub fn table(&self) -> String {
        let line = |(&(rule, least), count)| format!("{count:>9}  {rule:?} checked, at least {least}\n");
        RULES.iter().zip(self.0).map(line).collect()
    }

    /// The rules that were checked too seldom.
    pub fn below_minimum(&self) -> Vec<Rule> {
        RULES.iter().filter(|(rule, least)| self.0[*rule as usize] < *least).map(|row| row.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_never_applies_is_below_its_minimum() {
        for applies in [false, true] {
            let tally = Tally::default();
            assert_eq!(tally.judges(Rule::L2, applies), applies);
            let totals: Totals = core::iter::repeat_n(tally.totals(), 1_000).sum();
            assert_eq!(totals.below_minimum().contains(&Rule::L2), !applies);
        }
    }
}
