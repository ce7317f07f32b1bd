//! The keys that bound the history of who had which key.

use std::path::Path;

use serde::Deserialize;

use super::ConfigError;

const DAYS_MAX: u64 = 3_650;

/// These keys in the file that `format` writes.
pub(super) const TEMPLATE: &str = "\
# The maximum size and age of each shard's lock history, which `palisade history`
# reads. Set either key to 0 to turn the history off.
# history_bytes = 536870912
# history_days = 30";

/// How much each shard keeps of the grants that have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HistoryLimits {
    /// The most bytes on disk.
    #[serde(rename = "history_bytes")]
    pub bytes: u64,
    /// A file is deleted when its newest grant ended so many days ago.
    #[serde(rename = "history_days")]
    pub days: u64,
}

impl Default for HistoryLimits {
    fn default() -> HistoryLimits {
        HistoryLimits { bytes: 512 << 20, days: 30 }
    }
}

impl HistoryLimits {
    /// Whether a history is kept.
    pub fn is_on(self) -> bool {
        self.bytes > 0 && self.days > 0
    }

    pub(super) fn check(self, file: &Path) -> Result<HistoryLimits, ConfigError> {
        let refuse = |key, why| Err(ConfigError::Value { file: file.to_owned(), key, why });
        if self.bytes != 0 && !(1 << 20..=64 << 30).contains(&self.bytes) {
            return refuse(
                "history_bytes",
                format!("is {}, but must be 0, or from 1 MiB to 64 GiB", self.bytes),
            );
        }
        if self.days > DAYS_MAX {
            return refuse("history_days", format!("is {}, but must be from 0 to {DAYS_MAX}", self.days));
        }
        Ok(self)
    }
}
