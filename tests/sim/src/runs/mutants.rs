//! The table `mutants.txt`, which says what kills each mutant, and the hunt that shows it.

use core::fmt;
use std::collections::BTreeMap;

use palisade_types::Mutant;

use crate::runs::options::Profile;
use crate::runs::runner::{Failure, Job, Scope, run};
use crate::runs::trace::Story;

/// Where the table is.
pub const TABLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/mutants.txt");

/// If the seed in the table kills no more, a hunt tries those below this.
const SEEDS_MAX: u64 = 400;

/// A row of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Row {
    /// The simulator kills the mutant.
    Hunt(Hunt),
    /// A directed test does.
    Test {
        /// The bug that the test switches on.
        mutant: Mutant,
        /// The folder of its crate, from the root of the repository.
        folder: String,
        /// The name of its function.
        name: String,
    },
}

impl Row {
    /// The row in a line, or `None` if the line is not a valid row.
    pub fn parse(line: &str) -> Option<Row> {
        let mut words = line.split_whitespace();
        let (mutant, place, third) = (Mutant::parse(words.next()?)?, words.next()?, words.next()?);
        let rest = Some(words.collect::<Vec<_>>().join(" ")).filter(|rest| !rest.is_empty())?;
        if place == "test" {
            return Some(Row::Test { mutant, folder: third.into(), name: rest });
        }
        let (scope, profile) = match place.strip_prefix("raft:") {
            Some(profile) => (Scope::Raft, Profile::parse(profile)?),
            None if place == "shards" => (Scope::Shards, Profile::Swarm),
            None if place == "disasters" => (Scope::Disasters, Profile::Swarm),
            None => (Scope::Cluster, Profile::parse(place)?),
        };
        let seed = third.parse().ok()?;
        // Only the bugs of socket cores are hunted with them.
        let cores = if profile == Profile::Cores || mutant == Mutant::RoamingIgnoresCores { 3 } else { 1 };
        let job = Job { scope, profile, seed, mutant: Some(mutant), cores: Some(cores) };
        Some(Row::Hunt(Hunt { mutant, job, killer: rest }))
    }

    /// All rows in the text of a table.
    ///
    /// # Panics
    /// If a line is neither a row, nor a comment, nor empty.
    pub fn all(table: &str) -> Vec<Row> {
        let rows = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        rows.map(|line| Row::parse(line).unwrap_or_else(|| panic!("not a row: {line}"))).collect()
    }

    /// The bug that it is about.
    pub fn mutant(&self) -> Mutant {
        match self {
            Row::Hunt(Hunt { mutant, .. }) | Row::Test { mutant, .. } => *mutant,
        }
    }
}

/// A mutant, the run that last killed it, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hunt {
    mutant: Mutant,
    job: Job,
    /// The number of a rule, or `panic: ` and a part of an assertion's message.
    killer: String,
}

impl Hunt {
    /// Finds a seed that fails as the row says with the mutant, and passes without it. Returns the row with that seed.
    ///
    /// # Errors
    /// What happened instead.
    pub fn run(&self) -> Result<Hunt, String> {
        let Hunt { mutant, job: last, killer } = self;
        let mut others: BTreeMap<String, u64> = BTreeMap::new();
        for seed in [last.seed].into_iter().chain((0..SEEDS_MAX).filter(|seed| *seed != last.seed)) {
            let job = Job { seed, ..*last };
            let Err(failure) = run(job, Story::No) else { continue };
            if !self.is_kill(&failure) {
                let cause =
                    failure.cause.map_or_else(|panic| panic.chars().take(80).collect(), |it| it.rule.into());
                *others.entry(cause).or_default() += 1;
                continue;
            }
            let plain = Job { mutant: None, ..job };
            return match run(plain, Story::No) {
                Ok(_) => Ok(Hunt { job, ..self.clone() }),
                Err(failure) => {
                    Err(format!("without {mutant:?} its seed fails too: {failure}\n  replay: {plain}"))
                }
            };
        }
        Err(format!("{mutant:?} survived `{killer}` in {SEEDS_MAX} seeds; other failures: {others:?}"))
    }

    fn is_kill(&self, failure: &Failure) -> bool {
        match (&failure.cause, self.killer.strip_prefix("panic: ")) {
            (Ok(violation), _) => violation.rule == self.killer,
            (Err(panic), assertion) => assertion.is_some_and(|text| panic.contains(text)),
        }
    }
}

impl fmt::Display for Hunt {
    /// Its line in the table.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mutant, profile) = (format!("{:?}", self.mutant), self.job.profile.name());
        let place = match self.job.scope {
            Scope::Cluster => profile.to_owned(),
            Scope::Raft => format!("raft:{profile}"),
            Scope::Shards => "shards".to_owned(),
            Scope::Disasters => "disasters".to_owned(),
        };
        write!(f, "{mutant:<28} {place:<11} {:>3}  {}", self.job.seed, self.killer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Violation;

    #[test]
    fn only_the_failure_that_a_row_names_is_a_kill() {
        let causes = [
            Ok(Violation::new("R1", "term goes back")),
            Ok(Violation::new("R11", "")),
            Err("R1".to_owned()),
            Err("the term goes back".to_owned()),
        ];
        for (killer, expected) in [("R1", 0), ("R11", 1), ("panic: term goes", 3)] {
            let Some(Row::Hunt(hunt)) = Row::parse(&format!("B1 raft:swarm 7 {killer}")) else { panic!() };
            assert_eq!(Row::all(&hunt.to_string()), [Row::Hunt(hunt.clone())]);
            for (at, cause) in causes.iter().cloned().enumerate() {
                assert_eq!(
                    hunt.is_kill(&Failure { cause, story: Vec::new() }),
                    at == expected,
                    "{killer}, {at}"
                );
            }
        }
    }
}
