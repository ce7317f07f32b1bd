//! What a node says about its history.

use crate::base::diagnostic::{Diagnostic, Explain};

/// How far a node's history of one shard reaches, and whether the node is recording.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryStatus {
    /// The size of the history files.
    pub bytes: u64,
    /// The age of the oldest file that has the grants of all keys, in seconds.
    pub reach_s: u64,
    /// The same for jobs, elections, long holds and lost locks, except those of busy keys.
    pub notable_reach_s: u64,
    /// Whether the node has yet to copy history from other nodes.
    pub is_copying: bool,
    /// Why the node records nothing at present.
    pub stopped: Option<HistoryStop>,
}

/// The reason why a node records no history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HistoryStop {
    /// The remaining disk space is left to the log.
    DiskFull = 1,
    /// A history file cannot be written.
    WriteFailed = 2,
    /// The disk does not keep up.
    DiskSlow = 3,
}

impl HistoryStop {
    /// The reason that has this number in the protocol.
    pub fn numbered(number: u8) -> Option<HistoryStop> {
        [Self::DiskFull, Self::WriteFailed, Self::DiskSlow].into_iter().find(|why| *why as u8 == number)
    }

    /// The cause and the next step, to follow "the node records no history, because".
    pub fn text(self) -> Diagnostic {
        match self {
            HistoryStop::DiskFull => "its disk is nearly full".hint("free disk space"),
            HistoryStop::DiskSlow => "its disk is too slow".hint("run `palisade doctor` on its host"),
            HistoryStop::WriteFailed => {
                "it cannot write the history files".hint("the node's log has the error")
            }
        }
    }

    /// The name of this reason in JSON.
    pub fn word(self) -> &'static str {
        match self {
            HistoryStop::DiskFull => "disk_full",
            HistoryStop::WriteFailed => "write_failed",
            HistoryStop::DiskSlow => "disk_slow",
        }
    }
}
