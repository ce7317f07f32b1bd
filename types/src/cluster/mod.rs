//! The members of a cluster, their health, and operator actions.

pub mod actions;
pub mod continuity;
pub mod doubt;
pub mod health;
pub mod members;
pub mod operator;
pub mod overview;
pub mod problem;
pub mod report;
pub mod restart;
pub mod service;
pub mod shard_differences;
pub mod shards;
pub(crate) mod status;
pub mod version;
pub mod workload;
