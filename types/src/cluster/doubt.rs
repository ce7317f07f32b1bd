//! How a node's status describes a tail in doubt.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::NodeId;

/// Lists nodes as in "node 2 and node 3".
pub fn named(nodes: impl IntoIterator<Item = NodeId>) -> String {
    nodes.into_iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(" and ")
}

/// The end of a repair's description.
pub fn waiting_for(nodes: Vec<NodeId>) -> String {
    if nodes.is_empty() { String::new() } else { format!("; waiting for an answer from {}", named(nodes)) }
}
