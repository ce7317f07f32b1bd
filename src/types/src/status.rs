//! What a node says of itself.

use alloc::string::String;
use alloc::vec::Vec;

use crate::ids::{LogIndex, NodeId, Term};
use crate::limits::BEHIND_MAX;
use crate::version::ClusterVersion;
use crate::watch::ClusterIdentity;

/// How the role of a node in repair begins; what it may have lost, and where that was found, follows.
pub const REPAIR_ROLE: &str = "repair: ";

/// A node's own view of itself, for monitoring. It may differ from the state of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    pub node: NodeId,
    /// `leader`, `follower`, `candidate`, `pre-candidate` or `forming`; or [`REPAIR_ROLE`] and what may be lost.
    pub role: String,
    pub term: Term,
    /// The leader it knows.
    pub leader: Option<NodeId>,
    /// The end of its log.
    pub last: LogIndex,
    /// Durable up to here on its own disk.
    pub durable: LogIndex,
    /// Committed, as far as it knows.
    pub commit: LogIndex,
    /// Applied to its state.
    pub applied: LogIndex,
    /// Live sessions in its state.
    pub sessions: u64,
    /// Records of keys in its state.
    pub keys: u64,
    /// Bytes of its log.
    pub log_bytes: u64,
    /// The index of the state that its newest snapshot holds; 0 without one, and to nodes that speak version 1 of the protocol.
    pub snapshot: LogIndex,
    /// Its boot counter.
    pub boot: u64,
    /// The identity of its cluster, as cursors and signed fences have it; not known before the cluster is formed, nor to nodes
    /// that speak version 1 of the protocol.
    pub cluster: Option<ClusterIdentity>,
    /// The version of its cluster, as far as it has applied the log; 0 before the cluster is formed, and to nodes that speak
    /// version 1 of the protocol.
    pub version: ClusterVersion,
    /// The highest version of the cluster that it supports; 0 as above.
    pub supports: ClusterVersion,
}

impl NodeStatus {
    /// What the node may have lost, if it is in repair: then its word does not count.
    pub fn repair(&self) -> Option<&str> {
        self.role.strip_prefix(REPAIR_ROLE)
    }

    /// Whether the node waits for the other founders of its cluster, and takes no part yet.
    pub fn is_forming(&self) -> bool {
        self.role == "forming"
    }

    /// Whether the node is still making its state from its log, as after a restart: it has a log and does
    /// not know yet how much of it is committed, or it is far behind with applying that.
    pub fn is_recovering(&self) -> bool {
        let unknown = self.commit.0 == 0 && self.last.0 > 0;
        unknown || self.applied.0 + BEHIND_MAX < self.commit.0
    }
}

/// How a node uses its host. Read it to find a node that does without io_uring.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostStatus {
    /// How it reaches its disk: `io_uring` or `threads`.
    pub io: String,
    /// Why so, for people.
    pub io_why: String,
    /// How its connections are protected. A node of an earlier build does not say.
    pub tls: Option<TlsStatus>,
    /// Its links to the other members. Nor does it say those.
    pub links: Option<Vec<LinkStatus>>,
    /// The settings that should be the same on all members, and are not. Members of earlier builds are not compared.
    pub differences: Vec<Difference>,
    /// Its configuration as TOML, for a node that joins or is restored. It names files, and holds none of their contents.
    /// Only a caller with the permission `members` or `backup` gets it.
    pub settings: Option<String>,
}

/// A setting that is not the same on all members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// Its key in `palisade.toml`.
    pub setting: String,
    /// The members that differ from the node that reports it.
    pub nodes: Vec<NodeId>,
    /// For people: which node has which value.
    pub text: String,
}

impl Difference {
    /// Of these fields.
    pub fn new(setting: String, nodes: Vec<NodeId>, text: String) -> Difference {
        Difference { setting, nodes, text }
    }
}

/// The link on which a node sends to another member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkStatus {
    /// The other member.
    pub node: NodeId,
    /// Whether it stands, and has TLS.
    pub has_tls: bool,
    /// Why it does not stand, for people.
    pub down: Option<String>,
}

impl LinkStatus {
    /// One that stands.
    pub fn up(node: NodeId, has_tls: bool) -> LinkStatus {
        LinkStatus { node, has_tls, down: None }
    }

    /// One that does not.
    pub fn down(node: NodeId, why: String) -> LinkStatus {
        LinkStatus { node, has_tls: false, down: Some(why) }
    }
}

/// How a node's connections are protected. Read it to learn whether TLS can be required, or a certificate ends soon.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsStatus {
    /// `off`, `accept` or `require`.
    pub mode: String,
    /// Clients that are connected without TLS.
    pub plain_clients: u64,
    /// The certificate or authority that ends first, for people, and the seconds until then. They are negative after it.
    pub soonest_expiry: Option<(String, i64)>,
    /// The same for each that is near its end, for its lifetime. Only a node that tells its links tells these.
    pub due: Vec<(String, i64)>,
}

impl TlsStatus {
    /// Of these fields.
    pub fn new(mode: String, plain_clients: u64, soonest_expiry: Option<(String, i64)>) -> TlsStatus {
        TlsStatus { mode, plain_clients, soonest_expiry, due: Vec::new() }
    }

    /// Whether the node speaks TLS.
    pub fn is_on(&self) -> bool {
        self.mode != "off"
    }

    /// Whether the node lets in only connections with TLS.
    pub fn is_required(&self) -> bool {
        self.mode == "require"
    }
}

impl HostStatus {
    /// Of these fields. Servers and their stand-ins in tests need it.
    pub fn new(io: String, io_why: String) -> HostStatus {
        HostStatus { io, io_why, tls: None, links: None, differences: Vec::new(), settings: None }
    }

    /// The same with this state of TLS.
    #[must_use]
    pub fn with_tls(self, tls: Option<TlsStatus>) -> HostStatus {
        HostStatus { tls, ..self }
    }

    /// The same with these links.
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
