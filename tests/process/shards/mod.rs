//! Clusters with several shards.

mod faults;
mod growth;
pub(crate) mod http;
mod moving;
mod node;
mod page;
mod reads;
mod sessions;
mod watch;
mod whole;
