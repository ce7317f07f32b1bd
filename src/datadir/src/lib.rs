//! The directory of a node, while no core runs in it.
//!
//! [`format`] and [`join`] make one, [`config`] reads its settings, [`directory`] locks it and reads its identity,
//! [`shards`] finds the shards in it, [`volume`] tells whether it has taken part in a cluster, and [`inspect`] looks at
//! its log. [`swap`] replaces its contents, and [`rescue`] overrides two safety checks.
//! The command line shares [`duration`] and [`spelling`] with the settings. [`owner`] decides whose the files are.

// Both panic when nobody reads, and wait when somebody should: see `palisade_os::stdio`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod config;
pub mod damage;
pub mod directory;
pub mod duration;
pub mod first;
pub mod format;
pub mod inspect;
pub mod join;
pub mod owner;
pub mod passed;
pub mod refused;
pub mod rejoin;
pub mod rescue;
pub mod shards;
pub mod spelling;
pub mod superseded;
pub mod swap;
pub mod volume;
