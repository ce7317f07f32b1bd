//! The way of a command from the open block to its reply.

pub(super) mod admission;
pub(super) mod answers;
pub(super) mod leaps;
pub(super) mod pending;
pub(super) mod stages;
pub(super) mod upkeep;
