//! The Palisade server as a library. Use it to format a data directory and run a cluster node in your own process.
//!
//! To take locks from an application, use the `palisade-client` crate instead. To check fencing tokens at a resource,
//! use the `palisade-fence` crate.
//!
//! Start with [`mod@format`] to create a node's data directory, and [`server`] to run the node. [`mod@backup`] and
//! [`mod@restore`] create and restore backups.
//!
//! The paths that this crate exports are stable. The internal crates that implement them, one per folder of `src/`, are
//! not.

pub use palisade_backup::{restore, take as backup};
pub use palisade_datadir::{config, inspect, join, volume};
pub use palisade_os::{clock, stdio, sys};
pub use palisade_server::status;

/// Creates the data directory for a node of a new cluster.
pub mod format {
    pub use palisade_datadir::format::{FormatError, FormatSpec, INITIAL_MEMBERS_MAX, format};
}

/// Runs a node.
pub mod server {
    pub use palisade_server::{CoreError, Pending, ServeError, ServeOptions, Startup, serve};

    /// The lock that prevents two processes from using the same data directory.
    pub mod directory {
        pub use palisade_datadir::directory::{DirectoryError, DirectoryLock, LOCK_FILE, lock};
    }
}
