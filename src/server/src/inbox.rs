//! Events that wait for the next turn of a core's loop: finished disk operations and messages of other threads.
//!
//! Writes on the ring finish on the core's own thread, but wait here too: they are reaped during the sleep, and the
//! shard must not see them before the turn has read its clocks.

use std::net::SocketAddr;
use std::sync::Arc;

use palisade_types::health::Health;
use palisade_types::reply::{HostStatus, NodeStatus};
use palisade_types::{Caller, ConnId, NodeId, Reply, RequestId};
use palisade_wal::{DiskResult, OpId};
use palisade_wire::Query;

use crate::mailbox::Mailbox;
use crate::sockets::News;
use crate::tls::Finished;

/// For whom a disk operation was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The shard's log.
    Shard,
    /// The BOOT record.
    Boot,
}

/// The end of a disk operation.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) owner: Owner,
    pub(crate) id: OpId,
    pub(crate) result: DiskResult,
}

/// What happened.
#[derive(Debug)]
pub(crate) enum Event {
    /// A disk operation ended.
    Disk(Done),
    /// A socket core has ended a turn.
    Clients(Vec<News>),
    /// The administration asks how the node is.
    Status(tokio::sync::oneshot::Sender<Report>),
    /// The administration reads for a caller, from what this node has applied.
    Read(Box<(Arc<Caller>, Query)>, tokio::sync::oneshot::Sender<Reply>),
    /// The administration reads waits or jobs without any caller, to count deadlocks and missed runs.
    Survey(Box<Query>, tokio::sync::oneshot::Sender<Reply>),
    /// The keeper of the history has the answer to a client's read.
    Searched(ConnId, RequestId, Box<Reply>),
    /// The keeper of the history has the body of a frame for the keeper of a peer.
    ForKeeper(NodeId, Vec<u8>),
    /// Another shard of this node reports held locks, or asks about them.
    Pins(palisade_shard::PinMessage),
    /// The name of a peer was looked up.
    Resolved {
        address: String,
        /// Its addresses, or why there are none.
        result: Result<Vec<SocketAddr>, String>,
    },
    /// Connections come back from their handshakes.
    Handshakes(Vec<Finished>),
    /// A token or an authority may have been taken out.
    Withdrawn,
    /// The node is to end.
    Stop,
}

/// How a node is, for the administration.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// What it says of itself.
    pub(crate) status: NodeStatus,
    pub(crate) health: Health,
    pub(crate) overview: Option<palisade_types::overview::Overview>,
    /// The date on which the voters agree.
    pub(crate) date_ms: Option<u64>,
    pub(crate) host: HostStatus,
    /// Members it has not met; empty once the cluster is formed.
    pub(crate) missing: Vec<NodeId>,
    /// The cluster is formed.
    pub(crate) formed: bool,
    /// It leads and has applied an entry of its own term.
    pub(crate) serving: bool,
    /// Peers with a working connection from here.
    pub(crate) linked: Vec<NodeId>,
}

/// The inbox of the consensus core.
pub(crate) type Inbox = Mailbox<Event>;
