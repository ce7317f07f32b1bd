//! How patient the client is.

use ::core::time::Duration;
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{ClusterId, ClusterIdentity};

/// Where the servers are, and how long to wait for what.
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// `host:port` of some nodes; the others are learnt from them.
    pub endpoints: Vec<String>,
    /// The cluster meant; `None` takes the first that answers, and then only that one.
    pub cluster: Option<ClusterId>,
    /// The same, such that a cluster which was formed anew at the same addresses is another one.
    pub identity: Option<ClusterIdentity>,
    /// How long a connection may take to be made, and how long its greeting. Twice as long at a node that was just
    /// named as the leader, and longer at one that did not answer before; less when a session is about to run out.
    pub dial_timeout: Duration,
    /// A server that says nothing for so long while it owes answers is left.
    pub silence_timeout: Duration,
    /// The first pause after a failure, and between the nodes of a first round.
    pub backoff_min: Duration,
    /// The longest pause between attempts.
    pub backoff_max: Duration,
}

impl CoreConfig {
    /// The usual patience: a second for a connection, two for an answer, pauses from 25 ms to half a second.
    pub fn new(endpoints: Vec<String>) -> CoreConfig {
        CoreConfig {
            endpoints,
            cluster: None,
            identity: None,
            dial_timeout: Duration::from_secs(1),
            silence_timeout: Duration::from_secs(2),
            backoff_min: Duration::from_millis(25),
            backoff_max: Duration::from_millis(500),
        }
    }

    /// Whether no other cluster may stand in for the one that is meant.
    pub(crate) fn names_cluster(&self) -> bool {
        self.cluster.is_some() || self.identity.is_some()
    }
}

/// Lets a connection have links beside the one that carries its work. Its shell must then keep any number of links, and
/// close one only when it is told to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SideLinks {
    /// Whether to keep standbys at the other nodes. Without them, side links last only while the leader is sought.
    pub standbys: bool,
    /// A random number that all connections of one client share. Nodes count by it how many do not reach the leader.
    pub client: u64,
}

/// The configuration names no server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no endpoint is configured")]
pub struct NoEndpoints;
