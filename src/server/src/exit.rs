//! How a node ends by itself: at once, without a goodbye. Peers and clients notice, and what is on the disk is what was
//! acknowledged.

use palisade_os::stdio;
use palisade_types::Explain;

/// The exit status of a node whose disk failed or whose state is impossible.
pub(crate) const EXIT_FATAL: i32 = 74;
/// The exit status of a node that has to be started again, and is repaired by that. Whoever looks after it does so at once.
pub(crate) const EXIT_REPAIR: i32 = 75;
/// The exit status of a node whose directory is an old copy, or was formatted anew: as for any directory that is not
/// what it should be.
pub(crate) const EXIT_OUTDATED: i32 = 78;

/// Logs why this node cannot go on, and ends the process.
pub(crate) fn fatal(why: impl Explain) -> ! {
    tracing::error!(why = why.explain().to_string(), "exiting because of a fatal error");
    stdio::flush();
    std::process::exit(EXIT_FATAL)
}

/// Ends the process of a node that its next start repairs.
pub(crate) fn start_again(why: impl Explain) -> ! {
    tracing::error!(why = why.explain().to_string(), "exiting: this node must be restarted");
    stdio::flush();
    std::process::exit(EXIT_REPAIR)
}

/// Ends the process of a node whose directory must not be used again: nothing that it does counts with its peers.
pub(crate) fn outdated(why: impl Explain) -> ! {
    tracing::error!(why = why.explain().to_string(), "exiting: this node must not use this data directory");
    stdio::flush();
    std::process::exit(EXIT_OUTDATED)
}

/// Ends the process of a node that would raise the cluster's version beyond what another member supports.
pub(crate) fn held_back(why: impl Explain) -> ! {
    tracing::error!(why = why.explain().to_string(), "exiting: the cluster is not ready for this release");
    stdio::flush();
    std::process::exit(EXIT_OUTDATED)
}

/// Ends the process of a node that an operator has removed. The status keeps a supervisor from restarting the node.
pub(crate) fn removed(why: impl Explain) -> ! {
    tracing::warn!(why = why.explain().to_string(), "exiting: this node was removed from the cluster");
    stdio::flush();
    std::process::exit(EXIT_OUTDATED)
}
