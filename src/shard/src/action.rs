//! All that a shard asks of its driver.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use palisade_raft::{Contradiction, Message};
use palisade_types::{
    Cause, ClusterVersion, ConnId, Diagnostic, Key, LogIndex, Members, Name, NodeId, Reply, RequestId,
    SessionId, SnapshotId, Term, explain,
};
use palisade_wal::DiskOp;
use palisade_wire::Push;

use crate::input::DrainId;
use crate::replica::agreement::StateReport;
use crate::replica::fitness::Unfit;

/// What is to be done, in any order but for `notices`, and for `disk`, whose operations are started in order.
#[derive(Debug, Default)]
pub struct Actions {
    /// Pushes that are sent before `replies`.
    pub notices: Vec<(ConnId, Push)>,
    /// Answers to requests.
    pub replies: Vec<(ConnId, RequestId, Reply)>,
    /// Messages to clients that answer no request.
    pub pushes: Vec<(ConnId, Push)>,
    /// Connections to close, so that their clients take their watches to another node.
    pub shed: Vec<ConnId>,
    /// Messages to other nodes.
    pub peers: Vec<(NodeId, Message)>,
    /// Hashes of the state, for other nodes to compare with theirs.
    pub reports: Vec<(NodeId, StateReport)>,
    /// Messages to the other shards of this node, which take them as [`crate::Input::Pins`]. They may be dropped.
    pub pins: Vec<(palisade_types::ShardId, crate::PinMessage)>,
    /// Operations for the disk.
    pub disk: Vec<DiskOp>,
    /// For the keeper of the history, in order. There are none unless the [`crate::ShardConfig`] asks for them.
    pub history: Vec<crate::history::Job>,
    /// Every core with sockets of clients is to hand in what is readable on them, and then
    /// [`crate::Input::Drained`]: sessions are due. Only what is readable when it begins is asked for,
    /// so that a client who never stops sending holds up nobody.
    pub drain: Option<DrainId>,
    /// Stages that blocks went through, for measuring.
    pub passed: Vec<Passed>,
    /// Lines for the log.
    pub notes: Vec<Note>,
    /// The node must end now: its state is impossible, or its disk failed.
    pub stop: Option<Stop>,
}

impl Actions {
    /// Whether nothing is to be done; what was measured asks for nothing.
    pub fn is_empty(&self) -> bool {
        self.replies.is_empty()
            && self.notices.is_empty()
            && self.pushes.is_empty()
            && self.shed.is_empty()
            && self.peers.is_empty()
            && self.reports.is_empty()
            && self.pins.is_empty()
            && self.disk.is_empty()
            && self.history.is_empty()
            && self.drain.is_none()
            && self.notes.is_empty()
            && self.stop.is_none()
    }
}

/// Something an operator may want to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// This node leads.
    Leading { term: Term },
    /// It leads and has applied an entry of its own term: it serves.
    Serving {
        term: Term,
        /// Sessions whose clocks it started.
        sessions: u64,
    },
    /// It has withdrawn an offer, because the waiter did not accept in time.
    WaiterSkipped { key: Key, session: SessionId, owner: Option<Name> },
    /// It hands its leadership over.
    HandingOver {
        /// To this node; or to whoever is able.
        to: Option<NodeId>,
        /// The reason, if it has decided that by itself.
        why: Option<Unfit>,
    },
    /// The disk is full: the log finds no room for its next segment.
    DiskFull,
    /// There is room again.
    DiskHasRoom,
    /// The leader is silent, or its connection has ended.
    Suspecting { leader: NodeId },
    /// Nobody took the leadership over in time: it leads on.
    HandOverGivenUp,
    /// It no longer leads.
    Deposed {
        /// In this term it led.
        term: Term,
        why: Deposal,
    },
    /// It follows.
    Following { leader: NodeId, term: Term },
    /// The members are these from here on.
    Members(Members),
    /// A session ended.
    SessionEnded { session: SessionId, cause: Cause },
    /// That is news, and the session did not want it. `keys` are those that it lost at once, or keeps in quarantine.
    SessionLost { session: SessionId, cause: Cause, owner: Option<Name>, keys: Vec<Key> },
    /// A snapshot of the own state is durable; the log may be cut behind it.
    SnapshotTaken(SnapshotId),
    /// A client was told what a backup is made of, and fetches that: it will hold all there is, the tokens of live
    /// sessions included.
    BackupBegun {
        /// Of the state after this index.
        last: LogIndex,
    },
    /// A snapshot was begun and came to nothing; the log stays, and another is taken later.
    SnapshotGivenUp {
        /// Of the state after this index.
        last: LogIndex,
        why: Diagnostic,
    },
    /// A leader's snapshot took the place of this node's state and log.
    SnapshotInstalled(SnapshotId),
    /// The newest snapshot cannot be read any more. Another is taken with the next block.
    SnapshotUnreadable {
        /// Of the state after this index.
        last: LogIndex,
        /// What failed.
        fault: palisade_wal::DiskFault,
    },
    /// A leader has made this replica whole: it votes and counts again.
    Repaired {
        /// Its log is durable up to here.
        last: LogIndex,
    },
    /// The node was held up, and credits that to every session.
    Stalled {
        /// For so many milliseconds.
        ms: u64,
    },
}

/// Why a node must end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    /// A write or sync failed: what the disk holds is no longer known.
    Disk(palisade_wal::DiskFault),
    /// The cluster has risen to a version that this node does not support.
    Version {
        /// That of the cluster.
        version: ClusterVersion,
        /// The highest that this node supports.
        supports: ClusterVersion,
    },
    /// This replica has come to another state than a quorum of the voters. Its driver gives all of its state up
    /// (`palisade_wal::reseed_steps`), so that the others make it whole at its next start.
    Differs {
        /// Up to there.
        index: LogIndex,
        /// The hash of what this one has.
        own: u128,
        /// Of what the quorum has.
        agreed: u128,
    },
    /// So many replicas differ that none of them can be right by the word of a quorum.
    Split {
        /// Up to there.
        index: LogIndex,
        /// Who has what.
        told: Vec<(NodeId, u128)>,
    },
    /// The cluster has lost what was committed here: this node may be the only one that holds it. Its log is as it was.
    Lacking(Contradiction),
    /// A committed entry cannot be applied.
    Apply(String),
}

explain!(Stop {
    Self::Disk(fault) => format!("the disk failed: {fault}"),
    Self::Version { version, supports } =>
        format!("the cluster is at version {version}, but this node supports up to {supports} (its data directory \
         is intact)")
        .hint(format!("run a build that supports version {version}, and remove any lower `hold_version`")),
    Self::Differs { index, own, agreed } =>
        format!("this node's state at index {index} differs from the quorum's (hash {own:032x} instead of \
         {agreed:032x}), which indicates faulty memory or a build that behaves differently"),
    Self::Split { index, told } =>
        format!("the nodes have different states at index {index}, and no quorum agrees on one state ({})", Told(told))
        .hint("restart the nodes to rebuild their states from their logs, and if the error recurs, check for \
         faulty memory and for nodes that run different builds"),
    Self::Lacking(contradiction) =>
        format!("this node holds acknowledged data that the cluster lacks: {contradiction}"),
    Self::Apply(text) => format!("cannot apply a committed entry: {text}"),
});

struct Told<'a>(&'a [(NodeId, u128)]);

impl fmt::Display for Told<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, (node, hash))| {
            write!(f, "{}node {node} has {hash:032x}", if at > 0 { ", " } else { "" })
        })
    }
}

/// A part of the way of a command through a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// From the first command of a block to its sealing.
    Queue,
    /// From the sealing to the end of this node's own sync.
    Disk,
    /// From the sealing until a quorum's disks hold the block.
    Replicate,
    /// From there until it is applied here.
    Apply,
}

/// A block went through a stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passed {
    pub stage: Stage,
    /// How long it took, to the beginning of the turn that saw its end.
    pub took: Duration,
    /// How many commands went through.
    pub commands: u32,
}

/// Why a leadership has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deposal {
    /// This node has invited a successor.
    Transferred,
    /// This node is no longer a voter.
    Removed,
    /// No majority has answered within an election timeout.
    NoQuorum,
    /// Another node has begun a later term without an invitation.
    Replaced,
}
