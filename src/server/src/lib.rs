//! A Palisade node: the sockets, disks and threads around a Raft group. Everything that decides anything (consensus,
//! log layout, state machine, session clocks) lives in crates without I/O; this one performs what they ask for.
//!
//! Begin with `serve.rs`, which puts a node together, and `node.rs`, whose `turn` is the order of all that it does.

// Both panic when nobody reads, and wait when somebody should: see `palisade_os::stdio`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod admin;
mod check;
mod clients;
mod cluster;
mod disk;
mod error;
mod exit;
mod fitness;
mod group;
mod health;
mod heartbeat;
mod history;
mod http;
mod inbox;
mod mailbox;
mod metrics;
mod node;
mod process;
mod repair;
mod scrub;
mod serve;
mod settings;
mod shard_threads;
mod siblings;
mod signing;
mod sockets;
mod startup;
pub mod status;
mod sys;
#[cfg(test)]
mod tests;
mod tls;
mod turns;
mod views;
mod warnings;

pub use self::check::{check, check_new};
pub use self::error::{CoreError, ServeError};
pub use self::process::log::log_as_json;
pub use self::serve::{ServeOptions, serve};
pub use self::startup::{Pending, Startup};
