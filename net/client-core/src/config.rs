//! How patient the client is.

use ::core::time::Duration;
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::shards::{node_address, shard_address};
use palisade_types::{ClusterId, ClusterIdentity, ShardId};
use palisade_wire::Member;

/// The number of a link has its shard in the bits from here on.
pub(crate) const NUMBER_BITS: u32 = 56;

/// Where the servers are, and how long to wait for what.
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// `host:port` of some nodes; the others are learnt from them.
    pub endpoints: Vec<String>,
    /// The shard that listens at them. See [`CoreConfig::for_shard`].
    pub shard: ShardId,
    /// Who its members may be, until one of them has listed them.
    pub hints: Vec<Member>,
    /// Whether a shard is also sought at the members of other shards.
    pub takes_hints: bool,
    /// Whether a follower may relay the main link to a leader that is not reached. It needs side links, and an I/O driver
    /// that asks [`crate::Driven::relay`] at each dial.
    pub uses_relays: bool,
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
            shard: ShardId(0),
            hints: Vec::new(),
            takes_hints: true,
            uses_relays: false,
            cluster: None,
            identity: None,
            dial_timeout: Duration::from_secs(1),
            silence_timeout: Duration::from_secs(2),
            backoff_min: Duration::from_millis(25),
            backoff_max: Duration::from_millis(500),
        }
    }

    /// The same for another shard of the cluster that a hello to this one has described.
    pub fn for_shard(&self, shard: ShardId, layout: &Layout) -> CoreConfig {
        let hints = members_at(&layout.members, self.shard, shard);
        CoreConfig { hints, cluster: Some(layout.cluster), ..self.at_shard(shard) }
    }

    /// The same for another shard, of which nothing is known.
    pub(crate) fn at_shard(&self, shard: ShardId) -> CoreConfig {
        let endpoints = self.endpoints.iter().map(|address| moved(address, self.shard, shard)).collect();
        CoreConfig { endpoints, shard, hints: Vec::new(), ..self.clone() }
    }

    /// Each shard has a range of numbers, so that one I/O driver can serve them all.
    pub(crate) fn first_number(&self) -> u64 {
        u64::from(self.shard.0) << NUMBER_BITS
    }

    /// Whether no other cluster may stand in for the one that is meant.
    pub(crate) fn names_cluster(&self) -> bool {
        self.cluster.is_some() || self.identity.is_some()
    }
}

/// The members of one shard, at the ports of another shard.
pub(crate) fn members_at(members: &[Member], from: ShardId, to: ShardId) -> Vec<Member> {
    members.iter().map(|m| Member { node: m.node, address: moved(&m.address, from, to) }).collect()
}

/// An address without so many ports after it stays, so that a message can name it.
fn moved(address: &str, from: ShardId, to: ShardId) -> String {
    node_address(address, from).and_then(|node| shard_address(&node, to)).unwrap_or_else(|| address.into())
}

/// What a node's hello tells of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    pub cluster: ClusterId,
    pub shards: u32,
    /// Those of the shard that has greeted.
    pub members: Vec<Member>,
}

/// Lets a connection have links beside the one that carries its work. Its I/O driver must then keep any number of links,
/// and close one only when it is told to.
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
