//! The earlier releases. `PALISADE_TEST_RELEASED` names a folder with `COMMIT/palisade` for each.

use std::path::{Path, PathBuf};

use self::Release::{Fifth, First, Fourth, Second, Seventh, Sixth, Third};
use super::note;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(crate) enum Release {
    First,
    /// Adds notes, jobs, TLS and permissions.
    Second,
    /// Adds the HTTP API, pools, changes of limits and shards.
    Third,
    /// Adds lasting keys, the history, batches and the Java client.
    Fourth,
    /// Registers resources with the acquire, and copies the history between nodes.
    Fifth,
    /// Packs the records of free keys, and lets a node rejoin after its peers were replaced.
    Sixth,
    /// Adds offers, the list of problems and `palisade sql`.
    Seventh,
}

impl Release {
    /// The folder with the release's `palisade` and `source`. If there is none, says what is SKIPPED.
    pub(crate) fn folder(self) -> Option<PathBuf> {
        let commit = match self {
            First => "d52f00c",
            Second => "a01dd36",
            Third => "37f9899",
            Fourth => "a9d23a6",
            Fifth => "a554c00",
            Sixth => "d8876c6",
            Seventh => "23ebda3",
        };
        let Some(dir) = std::env::var_os("PALISADE_TEST_RELEASED") else {
            note("SKIPPED: PALISADE_TEST_RELEASED does not name the released programs");
            return None;
        };
        Some(std::fs::canonicalize(Path::new(&dir).join(commit)).expect("the release"))
    }
}
