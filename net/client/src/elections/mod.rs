//! Leaders, candidates and observers.

pub(crate) mod candidate;
pub(crate) mod election;
pub(crate) mod observe;
