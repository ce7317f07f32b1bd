//! The supervisor of a command that `lock`, `elect` or `put` runs: a small process between the wrapper, which
//! renews the session, and the command. It holds the deadline and enforces it alone, whether the wrapper is
//! stopped, hung or dead. All that the command starts is found again below it, because it is a sub-reaper:
//! what loses its parent becomes its child. The wrapper is one too, for when the supervisor is killed.

pub(crate) mod names;
pub(crate) mod protocol;
mod run;
pub(crate) mod task;
pub(crate) mod tree;
pub(crate) mod tripwire;
mod witness;

pub(crate) use run::run;

/// What it is called in lists of processes.
pub(crate) const NAME: &str = "supervisor";
/// The first argument that makes this executable a supervisor. Not for people.
pub(crate) const VERB: &str = "__supervise";
