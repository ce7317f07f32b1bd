//! The Palisade server: one node of a cluster, from a formatted directory to a listening process.
//!
//! [`format`] makes the directory, [`config`] reads its configuration, [`server`] runs the node,
//! [`inspect`] looks at the directory of one that does not run, [`backup`] takes one of it, [`restore`] makes
//! the directory of a new cluster's node from that. [`status`] is a node's own word as JSON, [`stdio`] is the way of all words to stderr, [`sys`]
//! tells which signals count.
//! Everything that decides anything (consensus, log layout, state machine, session clocks) lives in
//! crates without I/O; this one performs what they ask for.

// Both panic when nobody reads, and wait when somebody should: see `stdio`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod backup;
pub mod clock;
pub mod config;
pub mod format;
pub mod inspect;
pub mod join;
pub mod restore;
pub mod server;
pub mod status;
pub mod stdio;
pub mod sys;
pub mod volume;
