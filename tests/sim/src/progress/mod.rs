//! When a cluster must serve its clients.

pub mod calm;
pub(crate) mod ways;
