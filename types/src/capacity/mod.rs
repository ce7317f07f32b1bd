//! The limits of a cluster.

pub(crate) mod cluster_limit;
pub(crate) mod limit_kind;
pub mod limits;
pub mod usage;
