//! The client's handle to a whole cluster.

pub(crate) mod client;
pub(crate) mod shards;
pub(crate) mod switch;
