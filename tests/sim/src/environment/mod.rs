//! Simulated time and networks.

pub mod clock;
pub mod dates;
pub(crate) mod dials;
pub mod links;
pub mod network;
pub mod proxies;
pub mod queue;
