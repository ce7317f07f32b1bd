//! The connections to the nodes.

pub(crate) mod cluster_check;
pub(crate) mod diagnosis;
pub(crate) mod link;
pub(crate) mod links;
pub(crate) mod watch_task;
