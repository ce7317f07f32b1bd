//! What belongs to the Raft group.

pub(crate) mod endings;
mod notes;
pub(crate) mod stages;
pub(crate) mod stopping;
