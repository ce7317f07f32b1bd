//! The simulated I/O drivers of a node.

pub mod admission;
pub(crate) mod arrivals;
pub(crate) mod cores;
pub mod node;
pub(crate) mod reports;
pub(crate) mod sockets;
