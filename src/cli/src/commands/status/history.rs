//! What `palisade status` says about the history of each node.

use palisade_client::{HistoryStatus, NodeId};
use palisade_types::{Diagnostic, Explain};

/// Rounded down to one unit, so that nodes with about the same reach share a line.
fn roughly(seconds: u64) -> String {
    match seconds {
        172_800.. => format!("{} days", seconds / 86_400),
        7_200.. => format!("{} h", seconds / 3_600),
        _ => format!("{} min", seconds / 60),
    }
}

pub(super) fn reach(history: HistoryStatus) -> String {
    let (all, notable) = (roughly(history.reach_s), roughly(history.notable_reach_s));
    let busy = if all == notable { String::new() } else { format!(" ({all} for busy keys)") };
    format!("history {notable}{busy}{}", if history.is_copying { ", catching up" } else { "" })
}

pub(crate) fn stop_warning(node: NodeId, history: HistoryStatus) -> Option<Diagnostic> {
    Some(format!("warning: node {node} records no history, because ").append(history.stopped?.text()))
}
