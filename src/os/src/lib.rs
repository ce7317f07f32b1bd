//! What the server and the command line share of the operating system: [`clock`] is the one place where they read
//! the time, [`stdio`] is the way of all words to stderr, [`sys`] tells which signals count, and [`build`] which build runs.
//! [`bulk`] keeps large reads and writes from delaying a log.

// Both panic when nobody reads, and wait when somebody should: see `stdio`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod build;
pub mod bulk;
pub mod clock;
mod inert;
pub mod stdio;
pub mod sys;
