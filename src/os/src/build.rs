//! Which build this is. Only the binary knows its commit, so that a commit compiles nothing else again.

use std::sync::OnceLock;

static VERSION: OnceLock<&str> = OnceLock::new();

/// Says it, before anybody asks.
pub fn set_version(version: &'static str) {
    VERSION.get_or_init(|| version);
}

/// The version, and behind a `+` the commit if that is known.
pub fn version() -> &'static str {
    VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}
