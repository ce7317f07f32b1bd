//! What a node says of itself.

use alloc::string::String;
use alloc::vec::Vec;

use crate::base::diagnostic::Diagnostic;
use crate::base::ids::{LogIndex, NodeId, Term};
use crate::capacity::limits::BEHIND_MAX;
use crate::changes::history::HistoryStatus;
use crate::changes::watch::ClusterIdentity;
use crate::cluster::version::ClusterVersion;

/// How the role of a node in repair begins; what it may have lost, and where that was found, follows.
pub const REPAIR_ROLE: &str = "repair: ";

/// A node's view of its own state, for monitoring. The view may lag behind the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    pub node: NodeId,
    /// `leader`, `follower`, `candidate`, `pre-candidate` or `forming`. During a repair, the role is [`REPAIR_ROLE`]
    /// followed by a description of what the node may have lost.
    pub role: String,
    pub term: Term,
    /// The leader, as known to this node.
    pub leader: Option<NodeId>,
    /// The last index in the node's log.
    pub last: LogIndex,
    /// The last index that is durable on the node's own disk.
    pub durable: LogIndex,
    /// The last index that the node knows to be committed.
    pub commit: LogIndex,
    /// The last index that the node has applied to its state.
    pub applied: LogIndex,
    /// The number of live sessions in the node's state.
    pub sessions: u64,
    /// The number of key records in the node's state.
    pub keys: u64,
    /// The size of the node's log, in bytes.
    pub log_bytes: u64,
    /// The last index in the node's newest snapshot. 0 if there is no snapshot.
    pub snapshot: LogIndex,
    /// The node's boot counter.
    pub boot: u64,
    /// The cluster ID, as used in cursors and signed fences. `None` before the cluster is formed.
    pub cluster: Option<ClusterIdentity>,
    /// The cluster version, according to the log that the node has applied. 0 before the cluster is formed.
    pub version: ClusterVersion,
    /// The highest cluster version that the node supports. 0 in the same cases as `version`.
    pub supports: ClusterVersion,
}

impl NodeStatus {
    /// If the node is under repair, describes what the node may have lost. Do not rely on the status of such a node.
    pub fn repair(&self) -> Option<&str> {
        self.role.strip_prefix(REPAIR_ROLE)
    }

    /// Whether the node is still waiting for the other initial members, and does not take part in the cluster yet.
    pub fn is_forming(&self) -> bool {
        self.role == "forming"
    }

    /// Whether the node is still rebuilding its state from its log, for example after a restart. This is true while the
    /// node does not know how much of its log is committed, or is far behind in applying it.
    pub fn is_recovering(&self) -> bool {
        let unknown = self.commit.0 == 0 && self.last.0 > 0;
        unknown || self.applied.0 + BEHIND_MAX < self.commit.0
    }
}

/// How a node uses its host. Use it, for example, to find a node that runs without io_uring.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostStatus {
    /// The node's disk I/O method: `io_uring` or `threads`.
    pub io: String,
    /// A human-readable reason for the choice of `io`.
    pub io_why: String,
    /// The node's TLS status.
    pub tls: Option<TlsStatus>,
    /// The node's connections to the other members.
    pub links: Option<Vec<LinkStatus>>,
    /// The settings that should be the same on all members but differ.
    pub differences: Vec<Difference>,
    /// The node's configuration as TOML, for use by a node that joins or is restored. The text names files but does not
    /// include their contents. Only a caller with the `members` or `backup` permission receives it.
    pub settings: Option<String>,
    /// The state of the node's history. `None` if the history is off.
    pub history: Option<HistoryStatus>,
    /// The names in the node's token file, and whether the file may have more than are listed. `None` if the node has no
    /// such file. Only a caller with the `access` permission receives the names.
    pub file_tokens: Option<(Vec<crate::Name>, bool)>,
    /// Whether that file lists a token that the access policy has revoked under another name.
    pub has_renamed_token: bool,
}

/// A setting that is not the same on all members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The setting's key in `palisade.toml`.
    pub setting: String,
    /// The members whose value differs from the reporting node's value.
    pub nodes: Vec<NodeId>,
    /// A human-readable description of which node has which value.
    pub text: String,
}

impl Difference {
    /// Creates a difference from its fields.
    pub fn new(setting: String, nodes: Vec<NodeId>, text: String) -> Difference {
        Difference { setting, nodes, text }
    }
}

/// The connection that a node uses to send to another member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkStatus {
    /// The other member.
    pub node: NodeId,
    /// Whether the connection is up and uses TLS.
    pub has_tls: bool,
    /// A human-readable reason why the connection is down, if it is down.
    pub down: Option<Diagnostic>,
}

impl LinkStatus {
    /// Creates the status of a connection that is up.
    pub fn up(node: NodeId, has_tls: bool) -> LinkStatus {
        LinkStatus { node, has_tls, down: None }
    }

    /// Creates the status of a connection that is down.
    pub fn down(node: NodeId, why: Diagnostic) -> LinkStatus {
        LinkStatus { node, has_tls: false, down: Some(why) }
    }
}

/// A node's TLS status. Use it to find out whether you can require TLS, or whether a certificate expires soon.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsStatus {
    /// `off`, `accept` or `require`.
    pub mode: String,
    /// The number of clients that are connected without TLS.
    pub plain_clients: u64,
    /// A description of the certificate or CA that expires first, and the seconds until it expires. The number is
    /// negative after expiry.
    pub soonest_expiry: Option<(String, i64)>,
    /// Like `soonest_expiry`, for every certificate or CA that is close to expiry relative to its lifetime. Only nodes
    /// that report [`HostStatus::links`] fill in this list.
    pub due: Vec<(String, i64)>,
}

impl TlsStatus {
    /// Creates a TLS status from its fields.
    pub fn new(mode: String, plain_clients: u64, soonest_expiry: Option<(String, i64)>) -> TlsStatus {
        TlsStatus { mode, plain_clients, soonest_expiry, due: Vec::new() }
    }

    /// Whether TLS is enabled on the node.
    pub fn is_on(&self) -> bool {
        self.mode != "off"
    }

    /// Whether the node accepts only TLS connections.
    pub fn is_required(&self) -> bool {
        self.mode == "require"
    }
}

impl HostStatus {
    /// Creates a host status from its fields. Servers and test mocks use this function.
    pub fn new(io: String, io_why: String) -> HostStatus {
        HostStatus {
            io,
            io_why,
            tls: None,
            links: None,
            differences: Vec::new(),
            settings: None,
            history: None,
            file_tokens: None,
            has_renamed_token: false,
        }
    }

    /// Sets the TLS status.
    #[must_use]
    pub fn with_tls(self, tls: Option<TlsStatus>) -> HostStatus {
        HostStatus { tls, ..self }
    }

    /// Sets the connections to other members.
    #[must_use]
    pub fn with_links(self, links: Vec<LinkStatus>) -> HostStatus {
        HostStatus { links: Some(links), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_recovers_until_it_has_applied_all_but_ten_thousand_of_what_it_knows_to_be_committed() {
        let status = |last, commit, applied| NodeStatus {
            node: NodeId(1),
            role: String::from("follower"),
            term: Term(1),
            leader: None,
            last: LogIndex(last),
            durable: LogIndex(last),
            commit: LogIndex(commit),
            applied: LogIndex(applied),
            sessions: 0,
            keys: 0,
            log_bytes: 0,
            snapshot: LogIndex(0),
            boot: 1,
            cluster: None,
            version: ClusterVersion::FIRST,
            supports: ClusterVersion::FIRST,
        };
        assert!(!status(0, 0, 0).is_recovering(), "there is nothing to recover");
        assert!(status(5, 0, 0).is_recovering(), "it does not know yet what of its log is committed");
        assert!(status(20_000, 10_002, 1).is_recovering());
        assert!(!status(20_000, 10_001, 1).is_recovering());
    }
}
