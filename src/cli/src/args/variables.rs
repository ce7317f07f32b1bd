//! The names of variables that several folders use.

/// Holds the id of the wrapper's cluster. It is not `connect::CLUSTER`, because the command may use other clusters too.
pub(crate) const CLUSTER: &str = "PALISADE_FENCE_CLUSTER";
