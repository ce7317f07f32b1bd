//! The simulated processes that use a cluster, and the resource that they protect.

pub mod client;
pub(crate) mod driver;
pub mod http;
pub mod resource;
pub mod rough;
pub(crate) mod subscriber;
pub mod watcher;
