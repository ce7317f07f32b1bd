//! The Palisade server as a library: one node of a cluster, from a formatted directory to a listening process.
//!
//! These paths are stable. The crates behind them, one in each folder of `src/`, are not.

pub use palisade_backup::{restore, take as backup};
pub use palisade_datadir::{config, inspect, join, volume};
pub use palisade_os::{clock, stdio, sys};
pub use palisade_server::status;

/// Makes the directory of a new cluster's node.
pub mod format {
    pub use palisade_datadir::format::{FormatError, FormatSpec, INITIAL_MEMBERS_MAX, format};

    #[allow(deprecated, reason = "released, so it stays")]
    pub use palisade_datadir::format::MEMBERS_MAX;
}

/// Runs a node.
pub mod server {
    pub use palisade_server::{CoreError, Pending, ServeError, ServeOptions, Startup, echo, serve};

    /// Who may use a node's directory.
    pub mod directory {
        pub use palisade_datadir::directory::{DirectoryError, DirectoryLock, LOCK_FILE, lock};
    }
}
