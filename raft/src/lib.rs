#![no_std]
//! Raft as a pure state machine: no I/O, no clock, no randomness but the seed it is given.
//!
//! Events go in ([`Raft::wake`], [`Raft::step`], [`Raft::tick`], [`Raft::propose`], [`Raft::start_round`],
//! [`Raft::on_persisted`]), work comes out ([`Raft::take_ready`]). The algorithm is that of Ongaro
//! and Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended version, 2014),
//! with pre-vote, check-quorum, stickiness, ReadIndex, leases, leadership transfer and changes of members after
//! Ongaro's thesis (2014; sections 9.6, 6.2, 4.2.3, 6.4, 6.4.1, 3.10, 4.3) and writes to the leader's disk in parallel with
//! replication (10.2.1).
//!
//! # The unit is the block
//! Where the papers say "entry" this crate has a [`palisade_types::Block`]: one or more commands
//! with consecutive indexes, of one term, made by one leader. Blocks are never split:
//! acknowledgement, commit and truncation fall on their edges. Two logs with a block of the same
//! term and last index are equal up to there, and the chain hash in each block's header proves it.
//!
//! # Positions in the log
//! Two chains of indexes end at `accepted`. One follows the cluster's agreement, the other this node's disk.
//! ```text
//! agreement   base <= snapshot <= applied <= delivered <= committed <= accepted
//! log      ....|=========================================================|---> index
//! own disk    base      <=      durable      <=      submitted      <= accepted
//! ```
//! | Position | Field | Up to here the blocks are |
//! |---|---|---|
//! | base | `Log::start` | dropped from memory; a follower that needs them gets a snapshot |
//! | snapshot | `Raft::snapshot` | covered by the newest durable snapshot |
//! | applied | the driver's `Machine::applied` | executed by the state machine |
//! | delivered | `Raft::delivered` | handed to the driver in [`Ready::committed`] |
//! | committed | `Raft::commit` | known to be in the log of every future leader |
//! | durable | `Ledger::log_durable` | synced to this node's disk |
//! | submitted | `Ledger::log_submitted` | handed to the driver in a [`Persist`] |
//! | accepted | the end of `Log::blocks` | taken into the log in memory |
//!
//! Neither chain waits for the other. Two followers of three nodes can commit a block that the leader's disk
//! still lacks, and a durable block that is not committed can be truncated. So compaction stops at the least
//! of snapshot, delivered and durable (`Raft::compacted`), and the base stays up to
//! [`Config::log_keep_bytes`] before that.
//!
//! A follower has two more positions. Up to `Following::verified` its log is proved equal to the leader's.
//! It acknowledges the lesser of verified and durable (`Following::claimed`), which the leader keeps as
//! `Progress::match_index`.
//!
//! A snapshot received from a leader is the exception to the drawing. It can put snapshot ahead of applied
//! and delivered, and base ahead of durable, until the driver and the disk have caught up.
//!
//! # What must be durable before what
//! One ledger (`ledger.rs`) keeps `accepted >= submitted >= durable` for the log, and the same for
//! the hard state. From it follows:
//! 1. Every message but a pre-vote request says "I am in this term". It stays inside until the
//!    hard state of that term, vote included, is durable. So a vote, a request for votes, and an
//!    acknowledgement never leave too early, and a candidate counts its own vote as late as others'.
//! 2. A follower claims a block only if a request of this term's leader has proved it *and* its
//!    disk holds it; when the disk catches up it claims again. The leader counts itself by the same
//!    measure; its Append messages may leave before its own disk has the blocks.
//! 3. The hard state of a term is in the same [`Persist`] as the first blocks of that term, or in an
//!    earlier one.
//! 4. A completion reported for blocks that were truncated meanwhile counts for nothing.
//!
//! 5. A snapshot takes the place of the log in a [`Persist`], like everything else; until the disk
//!    has done that, nothing is claimed but what both hold.
//!
//! 6. A node that may have lost what it claimed says so ([`Restored::in_doubt`]) and claims nothing that
//!    counts until a leader has made it whole (`repair.rs`).
//!
//! 7. What is known to be committed is never cut off, over restarts neither: a leader that has another log is one of a
//!    cluster that has lost something, and the node ends ([`Raft::contradiction`]).
//!
//! The driver performs [`Persist`]s strictly in order, each whole (hard state first, then
//! installation, truncation and blocks), and reports them with [`Raft::on_persisted`]. It may send
//! [`Ready::messages`] and apply [`Ready::committed`] at once: what may not leave yet is not there.
//! Only while the log waits for disk space may a hard state overtake it ([`Raft::on_vote_stored`]).
//!
//! Messages may be lost, delayed, repeated and reordered. They must come from who they say
//! they come from; links authenticate cluster, shard, node and incarnation.
//!
//! # Reading order
//! 1. The interface: `config`, `message`, `ready`, then `node`, which holds the state and dispatches events.
//! 2. The bookkeeping: `log`, `ledger`, `outbox`, `membership`.
//! 3. Basic Raft: `election`, `follower`, `leader`, `progress`, `announce`.
//! 4. Reads: `rounds`, `follower_reads`, `lease`.
//! 5. Snapshots: `snapshot`, `snapshot_send`, `snapshot_receive`.
//! 6. Changes of leader and members: `suspicion`, `transfer`, `change`.
//! 7. Failing disks: `condition`, `repair`, `lost_tail`, `contradiction`.
//!
//! The feature `sim` adds `check`, which asserts the invariants.

extern crate alloc;
#[cfg(test)]
extern crate std;

mod announce;
mod catch_up;
mod change;
#[cfg(any(test, feature = "sim"))]
mod check;
mod condition;
mod config;
mod contradiction;
mod election;
mod follower;
mod follower_reads;
mod impasse;
mod leader;
mod lease;
mod ledger;
mod log;
mod lost_tail;
mod membership;
mod message;
mod node;
mod outbox;
mod progress;
mod ready;
mod repair;
mod rounds;
#[cfg(test)]
mod search;
mod snapshot;
mod snapshot_receive;
mod snapshot_send;
mod suspicion;
mod transfer;

pub use change::ChangeError;
pub use condition::{Condition, Standing};
pub use config::{Config, ConfigError};
pub use contradiction::Contradiction;
pub use lease::LEASE_DRIFT_PERCENT;
pub use membership::{Membership, Tally};
pub use message::{
    Append, AppendReply, AppendResult, AskId, Doubt, DoubtReply, Mended, Mending, Message, PreVote,
    PreVoteReply, ReadIndex, ReadIndexReply, Snapshot, SnapshotReply, TimeoutNow, Vote, VoteReply,
};
pub use node::{Raft, Restored};
pub use palisade_types::members::VOTERS_MAX;
pub use progress::ProgressState;
pub use ready::{
    ChunkReceived, ChunkWanted, NotLeader, PeerStatus, Persist, PersistNumber, ProposeError, ReadAnswer,
    Ready, Role, RoleChange, Round, RoundError, RoundId, Status,
};
pub use repair::InDoubt;
pub use transfer::TransferError;
