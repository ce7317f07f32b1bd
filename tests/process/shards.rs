//! Clusters with several shards.

mod growth;
mod moving;
mod node;
mod reads;
mod sessions;
mod watch;
