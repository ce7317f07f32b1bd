//! How a node's status describes a tail in doubt. The status carries a repair as text, which the command line reads.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::NodeId;

/// Only the description of a tail in doubt has these words, in released versions too.
pub const LAST_BATCH: &str = ": the last batch, up to index ";
const WAITING: &str = "; waiting for an answer from ";

/// Lists nodes as in "node 2 and node 3".
pub fn named(nodes: impl IntoIterator<Item = NodeId>) -> String {
    nodes.into_iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(" and ")
}

/// The end of a repair's description.
pub fn waiting_for(nodes: Vec<NodeId>) -> String {
    if nodes.is_empty() { String::new() } else { format!("{WAITING}{}", named(nodes)) }
}

/// The nodes that a description says are awaited. `None` if the repair is not that of a tail in doubt.
pub fn awaited(repair: &str) -> Option<Vec<NodeId>> {
    let nodes = repair.split_once(LAST_BATCH)?.1.split_once(WAITING).map_or("", |(_, nodes)| nodes);
    Some(nodes.split(' ').filter_map(|word| word.parse().ok().map(NodeId)).collect())
}
