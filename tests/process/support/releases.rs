//! The last release. `PALISADE_TEST_RELEASED` names a folder with its `palisade`, `rust-driver` and `source`.

use std::path::{Path, PathBuf};

use super::{CALM, Cluster, note};

/// The release's folder. If there is none, says what is SKIPPED.
pub(crate) fn last_release() -> Option<PathBuf> {
    let Some(folder) = std::env::var_os("PALISADE_TEST_RELEASED") else {
        note("SKIPPED: PALISADE_TEST_RELEASED does not name the last release");
        return None;
    };
    Some(std::fs::canonicalize(folder).expect("the release"))
}

impl Cluster {
    /// Three nodes that the release has formatted, and that do not run. In their shell, `./old` is the release's command.
    pub(crate) fn format_released(release: &Path, shards: u16, settings: &str) -> Cluster {
        let old = release.join("palisade");
        let cluster = Cluster::format_at(&old, None, "127.0.0.1", &format!("{CALM}\n{settings}"), shards);
        std::os::unix::fs::symlink(old, cluster.path("old")).expect("a link");
        cluster
    }
}
