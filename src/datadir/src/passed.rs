//! The trials that a node's settings passed at its last start. A start is refused for one that has passed before. One that
//! never has is only warned of, because a node that an earlier release has served must go on after the upgrade.

use std::collections::BTreeSet;
use std::path::Path;

use palisade_wal::{BOOT_FILE, read_boot};

use crate::directory::{DirectoryError, write_new};
use crate::shards::{ShardDir, shard_dirs};

/// A line for each trial. Deleting it makes the next start lenient.
pub const FILE: &str = "PASSED";

#[derive(Debug)]
pub struct Passed {
    trials: BTreeSet<String>,
    /// No node has been started on the directory.
    is_new: bool,
}

impl Passed {
    pub fn read(dir: &Path) -> Passed {
        let trials =
            std::fs::read_to_string(dir.join(FILE)).unwrap_or_default().lines().map(str::to_owned).collect();
        let starts = |ShardDir { dir, identity, .. }: &ShardDir| {
            let boot = read_boot(identity, &std::fs::read(dir.join(BOOT_FILE)).ok()?);
            Some(boot.ok()?.value().starts.number)
        };
        Passed {
            trials,
            is_new: shard_dirs(dir).unwrap_or_default().iter().filter_map(starts).all(|n| n == 0),
        }
    }

    /// Whether no node has been started on the directory.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Whether a trial was passed at the last start.
    pub fn has(&self, trial: &str) -> bool {
        self.trials.contains(trial)
    }

    /// The same, or there has been no start.
    pub fn demands(&self, trial: &str) -> bool {
        self.is_new || self.has(trial)
    }

    /// Records more trials, which new files have passed while the node runs.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn add(&self, dir: &Path, trials: impl IntoIterator<Item = String>) -> Result<(), DirectoryError> {
        self.replace(dir, &self.trials.iter().cloned().chain(trials).collect())
    }

    /// Records the trials of this start.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn replace(&self, dir: &Path, trials: &BTreeSet<String>) -> Result<(), DirectoryError> {
        if *trials == self.trials {
            return Ok(());
        }
        write_new(dir, FILE, trials.iter().map(|trial| format!("{trial}\n")).collect::<String>().as_bytes())
    }
}
