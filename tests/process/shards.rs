//! Clusters with several shards.

mod node;
mod sessions;
