//! The node as a process of its host: CPUs, limits, signals, the log and the service manager.

pub(crate) mod affinity;
pub(crate) mod host;
pub(crate) mod log;
pub(crate) mod notify;
pub(crate) mod signals;
