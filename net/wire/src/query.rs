//! What a read asks for. A read's body is its consistency and then one of these, whose kind is that
//! of the frame. Another read is another variant here, and a row in `table.rs`.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::findings::LockState;
use palisade_types::history::HistoryQuery;
use palisade_types::search::Search;
use palisade_types::usage::Account;
use palisade_types::{Epoch, Key, LogIndex, Name, Revision, SessionId, SessionToken, SnapshotId};

/// A read of the applied state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// All about a key.
    Describe { key: Key },
    /// A page of keys.
    ListLocks {
        /// The last key of the page before.
        after: Option<Key>,
        /// The most rows wanted.
        rows: u32,
    },
    /// One step of a search by a part of a key or of an owner tag.
    Search(Box<Search>),
    /// A page of sessions.
    ListSessions {
        /// The last session of the page before.
        after: Option<SessionId>,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of what operators did, oldest first.
    ListOperatorActs {
        /// The revision of the last row of the page before; 0 begins at the oldest kept.
        after: Revision,
        /// The most rows wanted.
        rows: u32,
    },
    /// As [`Query::ListOperatorActs`], with pauses, drains and changes of the access policy and the limits among the rows.
    ListAllActions { after: Revision, rows: u32 },
    /// An ephemeral key and its value.
    Get { key: Key },
    /// A page of ephemeral keys with their values.
    ListValues {
        /// What the keys begin with; `None` for all.
        prefix: Option<Name>,
        /// The last key of the page before.
        after: Option<Key>,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of resources with the keys that claim them.
    ListResources {
        /// Only those that several keys claim.
        conflicts: bool,
        /// The last resource of the page before.
        after: Option<Name>,
        /// The most rows wanted.
        rows: u32,
    },
    /// The note of a key.
    GetNote { key: Key },
    /// A page of notes.
    ListNotes {
        /// What the keys begin with; `None` for all.
        prefix: Option<Name>,
        /// The last key of the page before.
        after: Option<Key>,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of a job's slots, newest run first.
    ListRuns {
        /// The job.
        key: Key,
        /// The epoch of the last row of the page before.
        before: Option<Epoch>,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of jobs, each with its newest run.
    ListJobs {
        /// What the keys begin with; `None` for all.
        prefix: Option<Name>,
        /// The last key of the page before.
        after: Option<Key>,
        /// The most rows wanted.
        rows: u32,
    },
    /// One pool, or no row. The right to lock it is enough.
    Pool { key: Key },
    /// The members of a pool.
    PoolMembers { key: Key },
    /// A page of pools.
    ListPools {
        /// What the keys begin with; `None` for all.
        prefix: Option<Name>,
        /// The last key of the page before.
        after: Option<Key>,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of the reservations of one shard. The fields are those of [`Query::ListPools`].
    ListReservations { prefix: Option<Name>, after: Option<Key>, rows: u32 },
    /// The cluster at a glance. It is up to two seconds old, whatever the consistency.
    Overview,
    /// The first locks that are in some state.
    FindLocks {
        state: LockState,
        /// What the keys begin with; `None` for all.
        prefix: Option<Name>,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of jobs, each with its newest run and its newest success.
    ListJobResults {
        /// Only those that count as failed.
        failed: bool,
        /// What the keys begin with; `None` for all.
        prefix: Option<Name>,
        /// The last key of the page before.
        after: Option<Key>,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of the accounts that the caller may see, as this node has them in this shard.
    Usage {
        /// Only the account of the caller's own name.
        own: bool,
        /// The last account of the page before.
        after: Option<Account>,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of jobs, each with its schedule and the times of its latest runs. Jobs that are expected but have never
    /// run are among them.
    ListJobRecords {
        /// Only those that have a schedule or a remark.
        expected: bool,
        /// What the keys begin with; `None` for all.
        prefix: Option<Name>,
        /// The last key of the page before.
        after: Option<Key>,
        /// The most rows wanted.
        rows: u32,
    },
    /// The same record of one job, for a host that may run the job but may not read it.
    JobRecord { key: Key },
    /// A page of the claims that wait, and of the holders of their keys.
    ListWaits {
        /// The holders of this key are listed even if nobody waits for it.
        also: Option<Key>,
        /// 0, or the `next` of the page before.
        from: u32,
    },
    /// A session and its keys.
    DescribeSession { session: SessionId },
    /// The token of a session that lives, has keys in quarantine, or whose end is remembered.
    PartById { session: SessionId },
    /// The session of this shard that has a token, likewise.
    PartByToken { token: SessionToken },
    /// Who belongs to the cluster.
    Members,
    /// How the node uses its host. It answers for itself and at once, whatever the consistency.
    Host,
    /// The verdict of the node that is asked, whatever the consistency.
    Health,
    /// The cluster's limits, and how much of each is in use.
    Limits,
    /// The access document.
    Access,
    /// The names of this connection, and whether an access document is in force.
    WhoAmI,
    /// Whom the sessions belong to that [`Query::Describe`] shows as holders and waiters.
    KeyActors { key: Key },
    /// Whom sessions belong to.
    SessionActors {
        /// At most [`crate::RENEW_SESSIONS_MAX`].
        sessions: Vec<SessionId>,
    },
    /// A page of all that has changed. It is refused as `Compacted` if the node has forgotten any of that.
    Audit {
        /// Behind this revision.
        after: Revision,
        /// Without the first so many rows. A page may end within a revision.
        skip: u32,
        /// The most rows wanted.
        rows: u32,
    },
    /// A page of the grants of a key, from the record of the node that answers.
    History(Box<HistoryQuery>),
    /// The grants among the transitions of [`Query::Describe`], with their owners.
    RecentHolders { key: Key },
    /// The operator's action that ended a grant or its session, or no row. The right to lock the key is enough.
    TakenBy { key: Key, session: SessionId, epoch: Epoch },
    /// What a backup is to be made of.
    PlanBackup,
    /// Makes the leader defer all new commands of clients, so that the plans of several shards show the same moment.
    /// The answer is an empty list of blocks.
    HoldWrites {
        /// A random number that names the hold.
        hold: u64,
        /// The hold ends after this time at the latest.
        ms: u32,
    },
    /// Plans a backup, and ends this hold. The leader refuses if the hold has already ended.
    PlanHeldBackup { hold: u64 },
    /// A chunk of a snapshot that a plan has named.
    ReadSnapshot {
        id: SnapshotId,
        /// Which chunk, from 0.
        chunk: u32,
    },
    /// The next committed blocks, as many as one answer holds.
    ReadBlocks {
        /// Behind this index, at which a block ends.
        after: LogIndex,
        /// Up to this index at most.
        upto: LogIndex,
    },
}
