//! General data structures. They grow, freeze and free their memory in small steps, so that no command takes long.
//!
//! They know nothing of locks or sessions, and import nothing else from this crate.

pub(crate) mod catalog;
pub(crate) mod few;
pub(crate) mod frozen;
pub(crate) mod garbage;
pub(crate) mod index;
pub(crate) mod numbers;
pub(crate) mod prefix;
pub(crate) mod queue;
pub(crate) mod ranges;
pub(crate) mod runs;
pub(crate) mod slab;
pub(crate) mod steps;
