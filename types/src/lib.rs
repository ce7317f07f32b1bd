#![no_std]
//! The vocabulary every part of Palisade shares: identifiers, time, names, fences, blocks of
//! commands, replies, limits. This crate decides nothing and does nothing; all other crates may
//! import it, it imports none of them.

extern crate alloc;

pub mod access;
mod api;
mod base;
mod capacity;
mod changes;
mod cluster;
pub mod error_text;
mod locks;
mod log;
pub mod mutant;

pub use api::bad_request::BadRequestKind;
pub use api::caller::Caller;
pub use api::refusal::Refusal;
pub use api::reply::{
    Class, Description, HolderInfo, LockRow, Mode, OnDeath, Outcome, Reply, ResourceRow, SessionRow,
    Standing, Transition, ValueRow, WaiterInfo,
};
pub use base::address::AddressError;
pub use base::codec::{DecodeError, Reader, Writer};
pub use base::diagnostic::{Diagnostic, Explain};
pub use base::ids::{
    ClusterId, ConnId, Epoch, Incarnation, LogIndex, NodeId, RequestId, Revision, SessionId, SessionToken,
    ShardId, StartNonce, Term, Ticket,
};
pub use base::lease_clock::{LeaseClock, Moment, SystemClock};
pub use base::name::{Key, Name, NameError};
pub use base::random::Rng;
#[doc(hidden)]
pub use base::sort::CompactSort;
pub use base::time::Time;
pub use base::value::Value;
pub use capacity::cluster_limit::{ClusterLimit, LimitChanges, LimitRow, LimitsReport, OutOfBounds};
pub use capacity::limit_kind::LimitKind;
pub use capacity::limits::ClusterLimits;
pub use changes::audit::{Actor, AuditRow};
pub use changes::event::{AnyEvent, Event, Events};
pub use changes::happened::Happened;
pub use changes::watch::{ClusterIdentity, ClusterIdentityError, Cursor, CursorError, Selector};
pub use cluster::members::{Charter, MemberRecord, Members, MembersError, Suffrage};
pub use cluster::operator::{ActRef, OperatorAct, OperatorRow};
pub use cluster::service::{OutOfService, ServiceOrder};
pub use cluster::shards::{SHARDS_MAX, shard_of};
pub use cluster::version::ClusterVersion;
pub use locks::cause::{Cause, TransitionKind};
pub use locks::fence::{Fence, FenceError, Floor, Refused};
pub use locks::note::{Note, NoteEvent, NoteRow, NotedGrant};
pub use locks::once::{RunState, SlotRun};
pub use locks::pool::{PoolRow, PoolSize};
pub use locks::signature::{Signature, SignedFence};
pub use log::backup::{BACKUP_BLOCKS_BYTES, BackupPlan};
pub use log::block::{Block, BlockBuilder, BlockError};
pub use log::hard_state::HardState;
pub use log::snapshot::{Edge, SNAPSHOT_CHUNK_MAX, SnapshotId};
pub use log::starts::{Acquaintance, Holding, STARTS_MAX, Start, Starts};
pub use mutant::{Mutant, Mutants};

// The folders are private, so a module keeps its public path when it moves.
pub use api::{caller, findings, refusal, reply, search, write};
pub use base::{address, codec, hash, ids, layout, lease_clock, name, random, time, value};
pub use capacity::{limits, usage};
pub use changes::{audit, event, happened, history, watch};
pub use cluster::{
    actions, continuity, doubt, health, members, operator, overview, problem, report, restart, service,
    shard_differences, shards, version, workload,
};
pub use locks::{cause, fence, note, once, pool, reservation, schedules, signature, slot_time, waits};
pub use log::{backup, block, hard_state, snapshot, starts};
