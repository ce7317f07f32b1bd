//! All that can happen to a shard.

use alloc::boxed::Box;
use alloc::sync::Arc;

use palisade_raft::Message;
use palisade_types::overview::Overview;
use palisade_types::{Caller, ClusterVersion, ConnId, NodeId, RequestId, SnapshotId};
use palisade_wal::{DiskFault, DiskResult, OpId};
use palisade_wire::Request;

use crate::replica::agreement::StateReport;
use crate::replica::fitness::Fact;
use crate::replica::reports::HealthReport;

/// An input. Nothing else reaches a shard.
#[derive(Debug)]
pub enum Input {
    /// A client's request.
    Request {
        /// Its connection.
        conn: ConnId,
        /// Its number there.
        id: RequestId,
        /// What it wants.
        request: Request,
    },
    /// A client's connection has proved who it is, before its first request. Without this it is anonymous.
    Identified { conn: ConnId, caller: Arc<Caller> },
    /// A client's connection is gone.
    ConnClosed { conn: ConnId },
    /// A client's connection takes no more of what is pushed for its watches, until
    /// [`Input::Cleared`].
    Congested { conn: ConnId },
    /// It takes more again.
    Cleared { conn: ConnId },
    /// A message of another node, whose identity the connection has proved.
    Peer {
        /// Who sent it.
        from: NodeId,
        message: Message,
    },
    /// Another node has introduced itself, or is gone.
    Supports {
        node: NodeId,
        /// The highest version of the cluster that it supports; `None`: it is gone, and may come back with
        /// another build.
        version: Option<ClusterVersion>,
    },
    /// The connection on which another node spoke has ended, behind all that came on it.
    Unlinked { node: NodeId },
    /// Another replica has told what it came to.
    Report {
        /// Who sent it.
        from: NodeId,
        report: StateReport,
    },
    /// A core has handed in everything of its clients that was readable when the drain
    /// [`crate::Actions::drain`] asks for began.
    Drained { core: CoreId, drain: DrainId },
    /// This node is about to stop: if it leads, it hands over. [`crate::Shard::is_handing_over`] tells how long
    /// that goes on.
    HandOver,
    /// What this node's wall clock shows, in milliseconds since 1970. It dates records, and moves leaps.
    Date { ms: u64 },
    /// A message from another shard of this node: see [`crate::Actions::pins`].
    Pins(crate::PinMessage),
    /// Another member's report on its health.
    Health { from: NodeId, report: Box<HealthReport> },
    /// A page of what another member counts for its own clients.
    Meters { from: NodeId, page: Box<crate::MeterPage> },
    /// How a leader sees the cluster.
    Overview(Box<Overview>),
    /// Something that bears on whether this node is fit to lead.
    Fact(Fact),
    /// The driver has found that the file of this snapshot is damaged.
    SnapshotDamaged { id: Box<SnapshotId>, fault: Box<DiskFault> },
    /// The disk is done with an operation.
    Disk {
        id: OpId,
        /// How it ended.
        result: DiskResult,
    },
}

/// The number of a drain; rises with each of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DrainId(pub u64);

/// A core that owns sockets of clients, counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CoreId(pub u16);

/// So many low bits of a connection's number are its slot. A driver uses the slots of closed connections again, which keeps
/// the cores evenly loaded.
pub const SLOT_BITS: u32 = 24;

impl CoreId {
    /// The core that runs the shard.
    pub const CONSENSUS: CoreId = CoreId(0);

    /// The core that has a client's socket, of so many. The consensus core has clients only if it is alone.
    #[inline]
    pub fn of(conn: ConnId, cores: u16) -> CoreId {
        let slot = (conn.0 & ((1 << SLOT_BITS) - 1)) as u32;
        slot.checked_rem(u32::from(cores) - 1).map_or(CoreId::CONSENSUS, |at| CoreId(at as u16 + 1))
    }
}
