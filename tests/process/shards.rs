//! Clusters with several shards.

mod node;
