//! The manual whose examples the tests run: this tree's, or the last release's (tests/upgrade/README.md).

use std::path::PathBuf;

const ROOT: &str = "PALISADE_TEST_MANUAL";

/// A page or an example program, by its path in the repository.
pub(crate) fn path(name: &str) -> PathBuf {
    std::env::var_os(ROOT).map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from).join(name)
}

pub(crate) fn page(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// Whether the pages must show today's output. The text that commands print for people may change between releases.
pub(crate) fn is_current() -> bool {
    std::env::var_os(ROOT).is_none()
}
