//! Backups: [`take`] writes one of a running cluster or of a stopped node, and [`restore`] makes the directory of a
//! new cluster's node from it. That of one shard is a file, and that of several a stream or a directory.

// Both panic when nobody reads, and wait when somebody should: see `palisade_os::stdio`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod files;
pub mod replaced;
pub mod restore;
pub mod take;
pub mod tally;
pub mod wait;
