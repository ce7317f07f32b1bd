//! The records inside the answers to reads.

use alloc::vec::Vec;

use crate::cause::TransitionKind;
use crate::ids::{Epoch, LogIndex, NodeId, SessionId};
use crate::members::{Charter, MemberRecord};
use crate::name::{Key, Name};
use crate::reply::{Class, Mode, Standing};
use crate::value::Value;

/// A holder of a key. A denied acquire carries it, so that you can log what is in the way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HolderInfo {
    /// The holder's session.
    pub session: SessionId,
    /// The owner tag of that session.
    pub owner: Option<Name>,
    /// The incarnation tag of that session.
    pub incarnation: Option<Name>,
    /// The epoch of its grant.
    pub epoch: Epoch,
    /// Alone, or with others.
    pub mode: Mode,
    /// For how long, in milliseconds, by the clock the leaders carry on.
    pub held_ms: u64,
    /// Whether its session lives.
    pub standing: Standing,
}

/// A session in a key's queue, as a [`Description`] lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaiterInfo {
    /// The waiter's session.
    pub session: SessionId,
    /// The owner tag of that session.
    pub owner: Option<Name>,
    /// How it wants to hold the key.
    pub mode: Mode,
    /// For how long, in milliseconds, by the clock the leaders carry on.
    pub waited_ms: u64,
}

/// A recent grant or release of a key. Read these to find out how a lock was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transition {
    /// When: the revision.
    pub revision: LogIndex,
    pub kind: TransitionKind,
    pub session: SessionId,
    /// The epoch granted or ended.
    pub epoch: Epoch,
    /// How long ago, in milliseconds, by the clock the leaders carry on.
    pub ago_ms: u64,
}

/// The holders, queue and recent history of a key. Read it to find out why an acquire waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub key: Key,
    /// Its class; `None` when the key has no record.
    pub class: Option<Class>,
    /// The resource its last acquisition named.
    pub resource: Option<Name>,
    /// The last epoch granted; without a record, the floor the next grant starts above.
    pub epoch: Epoch,
    /// How many hold it.
    pub holding: u32,
    /// The first of them, in the order of their epochs; at most
    /// [`crate::limits::DESCRIBE_WAITERS_MAX`].
    pub holders: Vec<HolderInfo>,
    /// Of an election that somebody leads: the leader's value.
    pub value: Option<Value>,
    /// How many wait.
    pub waiting: u32,
    /// The first of them, in order; at most [`crate::limits::DESCRIBE_WAITERS_MAX`].
    pub waiters: Vec<WaiterInfo>,
    /// The last transitions, newest first.
    pub transitions: Vec<Transition>,
}

/// A key in a listing of locks, for an overview. A [`Description`] has the details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRow {
    pub key: Key,
    pub class: Class,
    /// The last epoch granted.
    pub epoch: Epoch,
    /// How many hold it.
    pub holding: u32,
    /// The one of them with the lowest epoch.
    pub holder: Option<HolderInfo>,
    /// How many wait.
    pub waiting: u32,
}

/// A key and its value. An ephemeral key exists as long as the session that put it, and a lasting key until it is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueRow {
    pub key: Key,
    /// At most [`crate::limits::VALUE_BYTES_MAX`] bytes.
    pub value: Value,
    /// The session of an ephemeral key. It is 0-0 for a lasting key.
    pub session: SessionId,
    /// The owner tag of the session that wrote the key last.
    pub owner: Option<Name>,
    /// The revision of the first put.
    pub created: LogIndex,
    /// The revision of the last put.
    pub modified: LogIndex,
    /// Its session has ended; the key is about to be removed by a sweep.
    pub ending: bool,
}

impl ValueRow {
    /// Whether the key outlives sessions.
    pub fn is_lasting(&self) -> bool {
        self.session == SessionId::default()
    }
}

/// A resource in a listing, and the keys that claim to protect it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceRow {
    pub resource: Name,
    /// How many keys claim it: one, unless there is a conflict.
    pub count: u32,
    /// The first of them, in order; at most [`crate::limits::RESOURCE_KEYS_SHOWN`].
    pub keys: Vec<Key>,
}

/// A session in a listing. Use it to find the id of a session to evict or report dead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRow {
    pub session: SessionId,
    /// Its owner tag.
    pub owner: Option<Name>,
    /// Its incarnation tag.
    pub incarnation: Option<Name>,
    /// Its TTL in milliseconds.
    pub ttl_ms: u32,
    /// Keys it holds.
    pub held: u32,
    /// Keys it waits for.
    pub waiting: u32,
    /// It has ended, and the keys it held are in quarantine.
    pub quarantined: bool,
    /// Ephemeral keys it has put.
    pub values: u32,
}

/// A member and its lag. Check it before you promote a learner or restart a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRow {
    /// Who, where, and whether it votes.
    pub member: MemberRecord,
    /// How many commands its disk lacks, by what the leader knows; only a leader says so of others.
    pub behind: Option<u64>,
    /// Whether it has answered the leader a moment ago; itself, it always has.
    pub answers: bool,
}

/// The members of the cluster, and the settings that you need to format a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterReport {
    /// What all members agree on for ever.
    pub charter: Charter,
    /// The highest number that a member ever had: the next has a higher one.
    pub highest: NodeId,
    /// The leader that the node knows which has answered.
    pub leader: Option<NodeId>,
    /// All members, by rising number.
    pub members: Vec<MemberRow>,
}
