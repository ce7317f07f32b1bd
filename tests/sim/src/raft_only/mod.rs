//! Clusters of Raft alone, without a log format, state machine or clients.

pub mod raft_cluster;
pub(crate) mod raft_snapshots;
