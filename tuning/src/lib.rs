//! The host under a server: what it is, what is wrong with it, what to change.
//!
//! [`examine`] reads the host and gives a [`Report`] of [`Check`]s; each says what was found, whether
//! that will do, why, and how to change it and back. [`Host::layout`] places the threads of a node.
//! Nothing here changes the host: the report names the commands, an operator runs them.

mod check;
mod checks;
mod clock;
mod host;
mod io;
mod layout;
mod parse;
mod placement;
mod probe;
mod quota;
mod report;
mod root;
mod sys;
mod topology;
mod trim;

use std::path::Path;

pub use check::{Check, CheckStatus};
pub use host::Host;
pub use io::Io;
pub use layout::{Layout, ShardLayout};
pub use placement::{Placement, confine_all_threads, confine_current_thread, pin_current_thread, plan};
pub use report::Report;
pub use sys::{begin_heaps_whole, free_at_once, keep_freed_memory, try_io_uring};
pub use topology::Topology;
pub use trim::heap_trimmer;

use root::Root;

/// How many writes a measurement of the disk takes unless told otherwise.
pub const ITERATIONS: usize = 200;

/// What to examine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether to measure the disk. Without it one write still tells whether O_DIRECT works.
    pub measure_disk: bool,
    /// How many writes a measurement takes; at least one is made.
    pub iterations: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options { measure_disk: true, iterations: ITERATIONS }
    }
}

/// Examines this host for a node whose data lies in `dir`, or will: a directory that is not there yet
/// is judged by the nearest one above it. Writes one small file there and removes it. What cannot be
/// read is a check that says so.
#[must_use]
pub fn examine(dir: &Path, options: Options) -> Report {
    examine_for(dir, options, Io::Auto)
}

/// The same for a node with this setting of `io`. What only io_uring needs is bad only if the node demands io_uring.
#[must_use]
pub fn examine_for(dir: &Path, options: Options, io: Io) -> Report {
    // A filter of system calls may kill for the attempt.
    let ring = if io == Io::Threads { Err(std::io::Error::other("not tried")) } else { try_io_uring() };
    checks::run(&Root::host(), &ring, dir, options, io)
}

/// Whether this host has enough for a node with so many shards. It goes with [`examine`], which judges it for one.
#[must_use]
pub fn examine_shards(dir: &Path, shards: usize) -> Check {
    checks::shards::check(&Root::host(), dir, shards.max(1) as u64)
}
