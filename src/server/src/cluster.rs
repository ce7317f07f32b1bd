//! The other nodes.

mod follow;
mod hellos;
mod links;
pub(crate) mod members;
pub(crate) mod peers;
mod versions;
