//! What passes between a client and the I/O driver that has its sockets and its clock.

use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{Diagnostic, NodeId, Refusal, ShardId, Time};
use palisade_wire::RefusedReason;

use crate::config::{Layout, NUMBER_BITS, SideLinks};
use crate::members::Learned;

/// A socket, or the attempt at one. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

impl LinkId {
    /// The shard that it leads to.
    pub fn shard(self) -> ShardId {
        ShardId((self.0 >> NUMBER_BITS) as u32)
    }
}

/// What a link is for at present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkRole {
    /// It carries the work. Only its end tells why the client is not served.
    Main,
    /// It asks another node who leads, because the main link is slow.
    Scout,
    /// It will be a standby when its node has greeted. Nobody waits for it.
    FutureStandby,
    /// It hears who leads, and is ready to become the main link.
    Standby,
}

/// The way of a link through a follower. The I/O driver connects to the follower, and says hello with
/// [`palisade_wire::Errand::Relay`]. Once that is answered, the link counts as connected to the endpoint that was dialed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    /// `host:port`.
    pub follower: String,
    pub leader: NodeId,
}

/// What happened outside.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// The connection asked for by [`Output::Dial`] is made.
    Connected { link: LinkId },
    /// The connection could not be made, or is broken.
    Disconnected { link: LinkId },
    /// Bytes arrived, cut anywhere.
    Received {
        /// On which connection.
        link: LinkId,
        bytes: &'a [u8],
    },
    /// Time has passed.
    Tick,
}

/// What the I/O driver is to do. `E` is what the client tells its application.
#[derive(Clone, Debug, PartialEq)]
pub enum Output<E> {
    /// Connect to `host:port`, and report the outcome as an input.
    Dial { link: LinkId, endpoint: String },
    /// Close the socket, or stop connecting. Later inputs for it are ignored.
    Hangup { link: LinkId },
    /// Send whole frames.
    Send { link: LinkId, bytes: Vec<u8> },
    /// A connection has reached a node, which names this leader.
    Up { shard: ShardId, endpoint: String, node: NodeId, leader: Option<NodeId> },
    /// A connection has given its link up.
    Down { shard: ShardId, endpoint: String, error: LinkError },
    /// Tell the application.
    Event(E),
}

/// Why a connection was given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkError {
    /// It could not be made, or broke.
    Closed,
    /// It was not made in time, or the greeting was not answered in time.
    Timeout,
    /// The server owed answers and said nothing.
    Silent,
    /// What the server sent is not the protocol.
    Protocol(String),
    /// The server will not talk.
    Refused {
        reason: RefusedReason,
        /// The same for people.
        text: Diagnostic,
    },
    /// Another cluster answered than the one meant.
    OtherCluster,
    /// The port is that of another shard.
    OtherShard { meant: ShardId, found: ShardId },
    /// The node does not lead.
    NotLeader {
        /// The leader it knows.
        leader: Option<NodeId>,
    },
    /// The node refuses a watch at present.
    Refusing(Refusal),
}

impl LinkError {
    pub(crate) fn wrong_answer() -> LinkError {
        LinkError::Protocol("a reply that does not match the request".into())
    }

    /// Whether the server belongs to another cluster than the one meant.
    pub fn is_other_cluster(&self) -> bool {
        matches!(self, LinkError::OtherCluster | LinkError::Refused { reason: RefusedReason::Cluster, .. })
    }
}

/// A `requests_per_second` quota of the access policy, because of which a node answers `Busy`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExceededRate {
    /// The quota, as in [`Refusal::QuotaExceeded`].
    pub what: String,
    /// The allowed requests per second.
    pub limit: u64,
}

/// A client, as its I/O driver sees it. The driver repeats three steps:
///
/// 1. Hand over any number of inputs and calls, each with the present time. Use a clock that counts while the machine
///    sleeps (CLOCK_BOOTTIME).
/// 2. Do what [`Driven::poll`] returns, until it returns `None`.
/// 3. Wait for a socket or a caller, and hand over [`Input::Tick`] at [`Driven::next_deadline`].
pub trait Driven {
    /// What it tells its application.
    type Event;

    /// Lets it keep links beside the one that carries the work. Only then does it follow a new leader within
    /// milliseconds. Call this before anything else.
    fn allow_side_links(&mut self, allowed: SideLinks);
    /// Takes an input. A lease that has run out ends first, whatever the input is.
    fn handle(&mut self, now: Time, input: Input<'_>);
    /// Sends this token in the next hello. Call this before each [`Input::Connected`] whose link may carry one.
    fn show_token(&mut self, token: &[u8]);
    /// The node has sent a byte of its TLS handshake ahead, after [`Input::Connected`]: it lives, and has others to serve
    /// first. A client with a lease gives it more time.
    fn queued(&mut self, now: Time, link: LinkId);
    /// The node has proved itself in a TLS handshake, after [`Input::Connected`]. It gets more time for its hello.
    fn secured(&mut self, now: Time, link: LinkId);
    /// Replaces a working link by a new one to the same node, for example to use a new certificate. It does nothing while
    /// a watch lists or an operator's call is unanswered, because those would have to begin again. Ask again later.
    fn reconnect(&mut self, now: Time, link: LinkId);
    /// The next thing to do: dials and hangups first, then events, then bytes.
    fn poll(&mut self, now: Time) -> Option<Output<Self::Event>>;
    /// When to hand over [`Input::Tick`]. [`Time::FAR`] when nothing is due.
    fn next_deadline(&self) -> Time;
    /// What a link is for, unless it has ended.
    fn role(&self, link: LinkId) -> Option<LinkRole>;
    /// The follower through which a link that is dialed must go. See [`crate::CoreConfig::uses_relays`].
    fn relay(&self, link: LinkId) -> Option<&Relay>;
    /// What a node has told of the cluster. Members are named by their ports in the configured shard.
    fn layout(&self) -> Option<Layout>;
    /// What this client knows about the members.
    fn learned(&self) -> Learned;
    /// Rises when a node's message has changed [`Driven::learned`].
    fn learned_version(&self) -> u64;
    /// Takes what another client with the same endpoints has learned, as far as that is newer.
    fn learn(&mut self, learned: &Learned);
    /// Takes the rate that a node has reported since the last call. A node repeats the report about once a second, for
    /// as long as it refuses requests because of that rate.
    fn take_exceeded_rate(&mut self) -> Option<ExceededRate> {
        None
    }
}
