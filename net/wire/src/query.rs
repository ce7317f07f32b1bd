//! What a read asks for. A read's body is its consistency and then one of these, whose kind is that
//! of the frame. Another read is another variant here, and a row in `table.rs`.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::findings::LockState;
use palisade_types::history::HistoryQuery;
use palisade_types::search::Search;
use palisade_types::{
    DecodeError, Epoch, Key, LogIndex, Name, Reader, SessionId, SessionToken, SnapshotId, Writer,
};

use crate::Kind;
use crate::findings::lock_state;
use crate::history::{history_query, put_history_query};
use crate::parts::{put_sessions, sessions};
use crate::search::{put_search, search};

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
        after: LogIndex,
        /// The most rows wanted.
        rows: u32,
    },
    /// As [`Query::ListOperatorActs`], with pauses and drains among the rows.
    ListActions { after: LogIndex, rows: u32 },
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
    /// A page of pools.
    ListPools {
        /// What the keys begin with; `None` for all.
        prefix: Option<Name>,
        /// The last key of the page before.
        after: Option<Key>,
        /// The most rows wanted.
        rows: u32,
    },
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
        after: LogIndex,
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

impl Query {
    pub(crate) fn encode(&self, w: &mut Writer<'_>) {
        match self {
            Query::Describe { key } => w.name(key),
            Query::ListLocks { after, rows } => {
                w.opt_name(after.as_deref());
                w.u32(*rows);
            }
            Query::Search(search) => put_search(w, search),
            Query::ListSessions { after, rows } => {
                // Revisions start at 1, so the smallest id of all stands for "from the beginning".
                w.session(after.unwrap_or_default());
                w.u32(*rows);
            }
            Query::ListOperatorActs { after, rows } | Query::ListActions { after, rows } => {
                w.u64(after.0);
                w.u32(*rows);
            }
            Query::Get { key } | Query::KeyActors { key } | Query::GetNote { key } | Query::Pool { key } => {
                w.name(key)
            }
            Query::Overview => {}
            Query::FindLocks { state, prefix, rows } => {
                w.u8(*state as u8);
                w.opt_name(prefix.as_deref());
                w.u32(*rows);
            }
            Query::ListJobResults { failed, prefix, after, rows } => {
                w.bool(*failed);
                w.opt_name(prefix.as_deref());
                w.opt_name(after.as_deref());
                w.u32(*rows);
            }
            Query::ListWaits { also, from } => {
                w.opt_name(also.as_deref());
                w.u32(*from);
            }
            Query::DescribeSession { session } | Query::PartById { session } => w.session(*session),
            Query::PartByToken { token } => w.u128(token.0),
            Query::SessionActors { sessions } => put_sessions(w, sessions),
            Query::Audit { after, skip, rows } => {
                w.u64(after.0);
                w.u32(*skip);
                w.u32(*rows);
            }
            Query::History(query) => put_history_query(w, query),
            Query::RecentHolders { key } => w.name(key),
            Query::TakenBy { key, session, epoch } => {
                w.name(key);
                w.session(*session);
                w.u64(epoch.0);
            }
            Query::ListRuns { key, before, rows } => {
                w.name(key);
                w.u64(before.map_or(0, |epoch| epoch.0));
                w.u32(*rows);
            }
            Query::ListValues { prefix, after, rows }
            | Query::ListNotes { prefix, after, rows }
            | Query::ListPools { prefix, after, rows }
            | Query::ListJobs { prefix, after, rows } => {
                w.opt_name(prefix.as_deref());
                w.opt_name(after.as_deref());
                w.u32(*rows);
            }
            Query::ListResources { conflicts, after, rows } => {
                w.bool(*conflicts);
                w.opt_name(after.as_deref());
                w.u32(*rows);
            }
            Query::Members
            | Query::Host
            | Query::Health
            | Query::Limits
            | Query::Access
            | Query::WhoAmI
            | Query::PlanBackup => {}
            Query::ReadSnapshot { id, chunk } => {
                id.encode(w);
                w.u32(*chunk);
            }
            Query::ReadBlocks { after, upto } => {
                w.u64(after.0);
                w.u64(upto.0);
            }
        }
    }

    /// `None` for the kind of a frame that is no read.
    pub(crate) fn decode(kind: Kind, r: &mut Reader<'_>) -> Result<Option<Query>, DecodeError> {
        Ok(Some(match kind {
            Kind::Describe => Query::Describe { key: r.name()? },
            Kind::ListLocks => Query::ListLocks { after: r.opt_name()?, rows: r.u32()? },
            Kind::Search => Query::Search(Box::new(search(r)?)),
            Kind::ListSessions => {
                let after = r.session()?;
                let after = (after != SessionId::default()).then_some(after);
                Query::ListSessions { after, rows: r.u32()? }
            }
            Kind::ListActions => Query::ListActions { after: LogIndex(r.u64()?), rows: r.u32()? },
            Kind::ListOperatorActs => Query::ListOperatorActs { after: LogIndex(r.u64()?), rows: r.u32()? },
            Kind::Get => Query::Get { key: r.name()? },
            Kind::ListValues => {
                Query::ListValues { prefix: r.opt_name()?, after: r.opt_name()?, rows: r.u32()? }
            }
            Kind::ListResources => {
                Query::ListResources { conflicts: r.bool("conflicts")?, after: r.opt_name()?, rows: r.u32()? }
            }
            Kind::GetNote => Query::GetNote { key: r.name()? },
            Kind::ListNotes => {
                Query::ListNotes { prefix: r.opt_name()?, after: r.opt_name()?, rows: r.u32()? }
            }
            Kind::ListJobs => Query::ListJobs { prefix: r.opt_name()?, after: r.opt_name()?, rows: r.u32()? },
            Kind::ListRuns => {
                let (key, before) = (r.name()?, r.u64()?);
                Query::ListRuns { key, before: (before > 0).then_some(Epoch(before)), rows: r.u32()? }
            }
            Kind::Pool => Query::Pool { key: r.name()? },
            Kind::ListPools => {
                Query::ListPools { prefix: r.opt_name()?, after: r.opt_name()?, rows: r.u32()? }
            }
            Kind::Overview => Query::Overview,
            Kind::FindLocks => {
                Query::FindLocks { state: lock_state(r)?, prefix: r.opt_name()?, rows: r.u32()? }
            }
            Kind::ListJobResults => {
                let failed = r.bool("failed")?;
                Query::ListJobResults { failed, prefix: r.opt_name()?, after: r.opt_name()?, rows: r.u32()? }
            }
            Kind::ListWaits => Query::ListWaits { also: r.opt_name()?, from: r.u32()? },
            Kind::DescribeSession => Query::DescribeSession { session: r.session()? },
            Kind::PartById => Query::PartById { session: r.session()? },
            Kind::PartByToken => Query::PartByToken { token: SessionToken(r.u128()?) },
            Kind::Host => Query::Host,
            Kind::Health => Query::Health,
            Kind::Limits => Query::Limits,
            Kind::Access => Query::Access,
            Kind::WhoAmI => Query::WhoAmI,
            Kind::KeyActors => Query::KeyActors { key: r.name()? },
            Kind::SessionActors => Query::SessionActors { sessions: sessions(r)? },
            Kind::Audit => Query::Audit { after: LogIndex(r.u64()?), skip: r.u32()?, rows: r.u32()? },
            Kind::History => Query::History(Box::new(history_query(r)?)),
            Kind::RecentHolders => Query::RecentHolders { key: r.name()? },
            Kind::TakenBy => Query::TakenBy { key: r.name()?, session: r.session()?, epoch: Epoch(r.u64()?) },
            Kind::ListMembers => Query::Members,
            Kind::PlanBackup => Query::PlanBackup,
            Kind::ReadSnapshot => Query::ReadSnapshot { id: SnapshotId::decode(r)?, chunk: r.u32()? },
            Kind::ReadBlocks => Query::ReadBlocks { after: LogIndex(r.u64()?), upto: LogIndex(r.u64()?) },
            _ => return Ok(None),
        }))
    }
}
