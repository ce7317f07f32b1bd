#![no_std]
//! The vocabulary every part of Palisade shares: identifiers, time, names, fences, blocks of
//! commands, replies, limits. This crate decides nothing and does nothing; all other crates may
//! import it, it imports none of them.

extern crate alloc;

pub mod access;
pub mod actions;
pub mod address;
pub mod audit;
pub mod backup;
mod bad_request;
pub mod block;
pub mod caller;
pub mod cause;
mod cluster_limit;
pub mod codec;
pub mod doubt;
pub mod event;
pub mod fence;
pub mod findings;
pub mod happened;
pub mod hard_state;
pub mod hash;
pub mod health;
pub mod history;
mod history_status;
pub mod ids;
pub mod lease_clock;
mod limit_kind;
pub mod limits;
pub mod members;
pub mod mutant;
pub mod name;
pub mod note;
pub mod once;
pub mod operator;
pub mod overview;
pub mod pool;
pub mod random;
pub mod refusal;
pub mod reply;
mod rows;
pub mod search;
pub mod service;
pub mod shards;
pub mod signature;
pub mod snapshot;
pub mod starts;
mod status;
mod tenure_details;
pub mod time;
pub mod value;
pub mod version;
pub mod waits;
pub mod watch;
pub mod write;

pub use address::AddressError;
pub use audit::{Actor, AuditRow};
pub use backup::{BACKUP_BLOCKS_BYTES, BackupPlan};
pub use bad_request::BadRequestKind;
pub use block::{Block, BlockBuilder, BlockError};
pub use caller::Caller;
pub use cause::{Cause, TransitionKind};
pub use cluster_limit::{ClusterLimit, LimitChanges, LimitRow, LimitsReport, OutOfBounds};
pub use codec::{DecodeError, Reader, Writer};
pub use event::{AnyEvent, Event, Events};
pub use fence::{Fence, FenceError, Floor, Refused};
pub use happened::Happened;
pub use hard_state::HardState;
pub use ids::{
    ClusterId, ConnId, Epoch, Incarnation, LogIndex, NodeId, RequestId, SessionId, SessionToken, ShardId,
    StartNonce, Term, Ticket,
};
pub use lease_clock::{LeaseClock, Moment, SystemClock};
pub use limit_kind::LimitKind;
pub use limits::ClusterLimits;
pub use members::{Charter, MemberRecord, Members, MembersError, Suffrage};
pub use mutant::{Mutant, Mutants};
pub use name::{Key, Name, NameError};
pub use note::{Note, NoteEvent, NoteRow, NotedGrant};
pub use once::{RunState, SlotRun};
pub use operator::{ActRef, OperatorAct, OperatorRow};
pub use pool::{PoolRow, PoolSize};
pub use random::Rng;
pub use refusal::Refusal;
pub use reply::{
    Class, Description, HolderInfo, LockRow, Mode, OnDeath, Outcome, Reply, ResourceRow, SessionRow,
    Standing, Transition, ValueRow, WaiterInfo,
};
pub use service::{OutOfService, ServiceOrder};
pub use shards::{SHARDS_MAX, shard_of};
pub use signature::{Signature, SignedFence};
pub use snapshot::{Edge, SNAPSHOT_CHUNK_MAX, SnapshotId};
pub use starts::{Acquaintance, Holding, STARTS_MAX, Start, Starts};
pub use time::Time;
pub use value::Value;
pub use version::ClusterVersion;
pub use watch::{ClusterIdentity, ClusterIdentityError, Cursor, CursorError, Selector};
