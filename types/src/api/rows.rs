//! The records inside the answers to reads.

use alloc::vec::Vec;

use crate::api::reply::{Class, Mode, Standing};
use crate::base::ids::{Epoch, NodeId, Revision, SessionId};
use crate::base::name::{Key, Name};
use crate::base::value::Value;
use crate::cluster::members::{Charter, MemberRecord};
use crate::locks::cause::TransitionKind;

/// A holder of a key. A denied acquire includes the holder, so you can log who has the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HolderInfo {
    /// The holder's session.
    pub session: SessionId,
    /// The owner tag of that session.
    pub owner: Option<Name>,
    /// The incarnation tag of that session.
    pub incarnation: Option<Name>,
    /// The epoch of the holder's grant.
    pub epoch: Epoch,
    /// Whether the lock is held in exclusive or shared mode.
    pub mode: Mode,
    /// How long the key has been held, in milliseconds on the cluster clock.
    pub held_ms: u64,
    /// Whether the holder's session is alive.
    pub standing: Standing,
}

/// A session in a key's queue, as a [`Description`] lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaiterInfo {
    /// The waiter's session.
    pub session: SessionId,
    /// The owner tag of that session.
    pub owner: Option<Name>,
    /// The mode that the waiter requested.
    pub mode: Mode,
    /// How long the session has waited, in milliseconds on the cluster clock.
    pub waited_ms: u64,
}

/// A recent grant or release of a key. Read these to find out how a lock was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transition {
    /// The revision of the transition.
    pub revision: Revision,
    pub kind: TransitionKind,
    pub session: SessionId,
    /// The epoch of the grant that started or ended.
    pub epoch: Epoch,
    /// The milliseconds since the transition, measured by the cluster clock.
    pub ago_ms: u64,
}

/// The holders, queue and recent history of a key. Read it to find out why an acquire waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub key: Key,
    /// The key's class, or `None` if the key has no record.
    pub class: Option<Class>,
    /// The resource that was named when the key was last acquired.
    pub resource: Option<Name>,
    /// The last epoch granted. If the key has no record, the next grant will have a higher epoch than this.
    pub epoch: Epoch,
    /// The number of holders.
    pub holding: u32,
    /// The first holders, sorted by epoch. The list has at most [`crate::limits::DESCRIBE_WAITERS_MAX`] entries.
    pub holders: Vec<HolderInfo>,
    /// The leader's value, if the key is an election that has a leader.
    pub value: Option<Value>,
    /// The number of waiters.
    pub waiting: u32,
    /// The first waiters, in queue order. The list has at most [`crate::limits::DESCRIBE_WAITERS_MAX`] entries.
    pub waiters: Vec<WaiterInfo>,
    /// The last transitions, newest first.
    pub transitions: Vec<Transition>,
}

/// A key in a listing of locks. A [`Description`] has more details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRow {
    pub key: Key,
    pub class: Class,
    /// The last epoch granted.
    pub epoch: Epoch,
    /// The number of holders.
    pub holding: u32,
    /// The holder with the lowest epoch.
    pub holder: Option<HolderInfo>,
    /// The number of waiters.
    pub waiting: u32,
}

/// A key and its value. An ephemeral key exists as long as the session that put it. A lasting key is persistent, and
/// exists until it is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueRow {
    pub key: Key,
    /// The value, at most [`crate::limits::VALUE_BYTES_MAX`] bytes.
    pub value: Value,
    /// The session that owns an ephemeral key. The ID is 0-0 for a lasting key.
    pub session: SessionId,
    /// The owner tag of the session that wrote the key last.
    pub owner: Option<Name>,
    /// The revision at which the key was created.
    pub created: Revision,
    /// The revision at which the key was last written.
    pub modified: Revision,
    /// Whether the key's session has ended, so that the key is about to be removed.
    pub ending: bool,
}

impl ValueRow {
    /// Whether this is a lasting key, which outlives sessions.
    pub fn is_lasting(&self) -> bool {
        self.session == SessionId::default()
    }
}

/// A resource in a listing, and the keys that claim to protect it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceRow {
    pub resource: Name,
    /// The number of keys that claim the resource. More than one means a conflict.
    pub count: u32,
    /// The first of those keys, sorted. The list has at most [`crate::limits::RESOURCE_KEYS_SHOWN`] entries.
    pub keys: Vec<Key>,
}

/// A session in a listing. Use it to find the ID of a session to evict or report dead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRow {
    pub session: SessionId,
    /// The session's owner tag.
    pub owner: Option<Name>,
    /// The session's incarnation tag.
    pub incarnation: Option<Name>,
    /// The session's TTL in milliseconds.
    pub ttl_ms: u32,
    /// The number of keys that the session holds.
    pub held: u32,
    /// The number of keys that the session waits for.
    pub waiting: u32,
    /// Whether the session has ended and its keys are in quarantine.
    pub quarantined: bool,
    /// The number of ephemeral keys that the session owns.
    pub values: u32,
}

/// A member and its lag. Check it before you promote a learner or restart a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRow {
    /// The member's ID, address and voting role.
    pub member: MemberRecord,
    /// The number of commands that are missing from the member's disk. Only the leader reports this for other members.
    pub behind: Option<u64>,
    /// Whether the member has recently responded to the leader. Always true for the reporting node itself.
    pub answers: bool,
}

/// The members of the cluster, and the settings that you need to format a new member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterReport {
    /// The cluster's permanent settings, which are the same on all members.
    pub charter: Charter,
    /// The highest node ID that any member has ever had. A new member needs a higher ID.
    pub highest: NodeId,
    /// The leader, as known to the answering node.
    pub leader: Option<NodeId>,
    /// All members, sorted by node ID.
    pub members: Vec<MemberRow>,
}
