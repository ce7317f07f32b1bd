//! The keys that bound the history of who had which key.

use serde::Deserialize;

use super::settings::Settings;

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
        HistoryLimits::of(&Settings::default())
    }
}

impl HistoryLimits {
    /// Whether a history is kept.
    pub fn is_on(self) -> bool {
        self.bytes > 0 && self.days > 0
    }

    pub(super) fn of(settings: &Settings) -> HistoryLimits {
        HistoryLimits { bytes: settings.history_bytes, days: settings.history_days }
    }
}
