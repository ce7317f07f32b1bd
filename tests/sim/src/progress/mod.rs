//! When a cluster must serve its clients.

pub mod calm;
pub mod incidents;
pub(crate) mod maintenance;
pub(crate) mod ways;
