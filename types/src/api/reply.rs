//! What the service answers, as values: made by the state machine and the shard, carried by the
//! wire protocol, handed out by the client. The bytes are the wire crate's business.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::access::AccessReport;
use crate::api::findings::{FoundLock, JobResult, SessionKeys, SessionPart};
use crate::api::refusal::Refusal;
pub use crate::api::rows::{
    ClusterReport, Description, HolderInfo, LockRow, MemberRow, ResourceRow, SessionRow, Transition,
    ValueRow, WaiterInfo,
};
use crate::api::write::FailedGuard;
use crate::base::ids::{NodeId, Revision, SessionId, ShardId, Term, Ticket};
use crate::base::name::Key;
use crate::capacity::cluster_limit::LimitsReport;
use crate::changes::audit::{Actor, AuditRow};
use crate::changes::watch::ClusterIdentity;
use crate::cluster::actions::ActionRow;
use crate::cluster::operator::OperatorRow;
use crate::cluster::overview::Overview;
pub use crate::cluster::status::{Difference, HostStatus, LinkStatus, NodeStatus, REPAIR_ROLE, TlsStatus};
use crate::locks::fence::Fence;
use crate::locks::note::{Note, NoteRow, NotedGrant};
use crate::locks::once::SlotRun;
use crate::locks::pool::{PoolMember, PoolRow, Share};
use crate::log::backup::BackupPlan;

/// What a key is used for. A key keeps its class for as long as its record exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// A lock for correctness. The lock names a resource, and the holder sends its fencing token to that resource.
    Fenced,
    /// A lock for efficiency. Use it where doing the work twice is wasteful but harmless.
    Advisory,
    /// A leader election. Each candidate campaigns with a value.
    Election,
}

impl Class {
    /// Whether a waiter's turn comes as an offer, if its client can accept one. Other locks are granted directly, because
    /// an offer costs one more commit.
    #[doc(hidden)]
    pub fn gets_offer(self, on_death: OnDeath) -> bool {
        self == Class::Election || on_death == OnDeath::Quarantine
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Class::Fenced => "fenced",
            Class::Advisory => "advisory",
            Class::Election => "election",
        })
    }
}

/// Whether a lock is exclusive or shared. Readers use shared mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Mode {
    /// The lock has one holder.
    #[default]
    Exclusive,
    /// The lock can have several holders, all in shared mode.
    Shared,
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mode::Exclusive => "exclusive",
            Mode::Shared => "shared",
        })
    }
}

/// What becomes of a key whose holder's session expires or is evicted. One that
/// is closed or reported dead frees its keys in either case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum OnDeath {
    /// The next in line gets it.
    #[default]
    Release,
    /// It stays closed until the holder is reported dead or the grant is released by force: at most
    /// once, for resources that cannot check a fence.
    Quarantine,
}

/// The state of a holder's session. Check it before you assume that a listed holder is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Standing {
    /// The session is alive.
    Live,
    /// The session has ended, and the key is about to be released.
    Ending,
    /// The session expired or was evicted, and the holder had asked for quarantine. The key stays locked until an
    /// operator reports the holder dead or force-releases the key.
    Quarantined,
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Standing::Live => "live",
            Standing::Ending => "ending",
            Standing::Quarantined => "quarantined",
        })
    }
}

/// How a lock request ended. Errors include the outcome to explain why a lock is no longer held or awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The request ended too long ago, and its outcome is no longer kept.
    Unknown,
    /// The holder released the lock.
    Released,
    /// The request was canceled before it was granted, or before it arrived.
    Cancelled,
    /// The wait timed out.
    TimedOut,
    /// The key was held, and the request did not ask to wait.
    Denied,
    /// The request was refused for another reason, such as a limit or the wrong class.
    Refused,
    /// An operator force-released the key.
    Forced,
    /// The exclusive lock was downgraded to a shared lock, which has a new ticket.
    Downgraded,
    /// A request that does not acquire a key was completed.
    Done,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Outcome::Unknown => "no longer known",
            Outcome::Released => "released",
            Outcome::Cancelled => "cancelled",
            Outcome::TimedOut => "timed out",
            Outcome::Denied => "denied",
            Outcome::Refused => "refused",
            Outcome::Forced => "released by an operator, by force",
            Outcome::Downgraded => "turned into a shared claim",
            Outcome::Done => "done",
        })
    }
}

/// The consistency and revision of a read. Compare revisions to tell which of two answers is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadMark {
    /// The consistency level of the answer.
    pub consistency: Consistency,
    /// The revision of the state that the answer describes.
    pub revision: Revision,
}

/// The consistency level that a read requests, and that its answer guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Consistency {
    /// The answer includes every change that was acknowledged to any client before the read was sent.
    Linearizable,
    /// The leader answered under its lease, without contacting other nodes. The answer is linearizable as long as the
    /// hosts' clocks run at nearly the same rate.
    Lease,
    /// The node answered from its local state, which may be far out of date.
    Stale,
}

impl Consistency {
    /// The number of this level in the protocol.
    pub const fn number(self) -> u8 {
        match self {
            Consistency::Linearizable => 1,
            Consistency::Lease => 2,
            Consistency::Stale => 3,
        }
    }

    /// The consistency level with this number.
    pub const fn of_number(number: u8) -> Option<Consistency> {
        match number {
            1 => Some(Consistency::Linearizable),
            2 => Some(Consistency::Lease),
            3 => Some(Consistency::Stale),
            _ => None,
        }
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Consistency::Linearizable => "linearizable",
            Consistency::Lease => "lease",
            Consistency::Stale => "stale",
        })
    }
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The session is open (again, for a repeated token) and attached to this connection.
    Opened {
        session: SessionId,
        /// The TTL granted, in milliseconds.
        ttl_ms: u32,
        /// A silent session is gone within so many milliseconds, without a change of leader.
        gone_within_ms: u64,
        /// The TTL is below three election timeouts: a failover may outlast it.
        short_ttl: bool,
    },
    /// The session is attached to this connection. This is no renewal.
    Attached {
        session: SessionId,
        /// Its TTL, in milliseconds.
        ttl_ms: u32,
    },
    /// All sessions of the request are renewed but these.
    Renewed {
        /// Those that are not, and why.
        refused: Vec<Refusal>,
    },
    /// The session is closed, by this request or an earlier one.
    SessionClosed { session: SessionId },
    /// The claim holds the key.
    Granted {
        session: SessionId,
        ticket: Ticket,
        /// What to show the resource.
        fence: Fence,
    },
    /// The claim stands in the queue; the grant is pushed.
    Queued {
        session: SessionId,
        ticket: Ticket,
        /// How many are ahead of it, the holder not counted.
        place: u32,
        /// Who holds the key; of several, the one with the lowest epoch.
        holder: Box<HolderInfo>,
    },
    /// The claim did not want to wait. Its ticket is finished.
    Denied {
        session: SessionId,
        ticket: Ticket,
        /// How many wait.
        waiting: u32,
        /// Who holds the key; of several, the one with the lowest epoch.
        holder: Box<HolderInfo>,
    },
    /// The claim is over: the answer to release and cancel, and what a claim gets that timed out.
    Finished {
        session: SessionId,
        ticket: Ticket,
        /// How it ended.
        outcome: Outcome,
    },
    /// The answer to describe.
    Described {
        /// Consistency and revision.
        read: ReadMark,
        /// All about the key.
        description: Box<Description>,
    },
    /// A page of keys, in order.
    Locks {
        /// Consistency and revision.
        read: ReadMark,
        rows: Vec<LockRow>,
        /// There are more, after the last of these.
        more: bool,
    },
    /// A page of sessions, in order.
    Sessions {
        /// Consistency and revision.
        read: ReadMark,
        rows: Vec<SessionRow>,
        /// There are more, after the last of these.
        more: bool,
    },
    /// An operator's action is done, by this request or an earlier one.
    OperatorDone {
        /// The revision of the action.
        action: Revision,
    },
    /// A page of the operators' last actions, oldest first.
    OperatorActs {
        /// Consistency and revision.
        read: ReadMark,
        rows: Vec<OperatorRow>,
        /// There are more, after the last of these.
        more: bool,
    },
    /// A page of what operators did, with pauses and drains, oldest first.
    Actions { read: ReadMark, rows: Vec<ActionRow>, more: bool },
    /// The ephemeral key has its value.
    PutDone {
        session: SessionId,
        /// The ticket of the put.
        ticket: Ticket,
        /// When: the revision.
        revision: Revision,
    },
    /// The ephemeral key is gone.
    Deleted {
        session: SessionId,
        /// The ticket of the delete.
        ticket: Ticket,
        /// Whether it was there.
        existed: bool,
    },
    /// All changes of a write were made at this revision, by this request or an earlier one.
    Written { session: SessionId, ticket: Ticket, revision: Revision },
    /// A write has changed nothing, because a guard was false. Its ticket is finished.
    GuardFailed { session: SessionId, ticket: Ticket, failed: FailedGuard },
    /// The answer to a get.
    Value {
        /// Consistency and revision.
        read: ReadMark,
        /// What is there, if anything.
        row: Option<Box<ValueRow>>,
    },
    /// A page of keys with their values, in order.
    Values {
        /// Consistency and revision.
        read: ReadMark,
        rows: Vec<ValueRow>,
        /// There are more, after the last of these.
        more: bool,
    },
    /// The key's claim to the resource is on record.
    ResourceClaimed {
        /// The state that the rest describes.
        revision: Revision,
        /// How many keys claim the resource, this one included.
        keys: u32,
        /// Another of them, the first in order: there should be none.
        other: Option<Key>,
    },
    /// A page of resources, in order.
    Resources {
        /// Consistency and revision.
        read: ReadMark,
        rows: Vec<ResourceRow>,
        /// There are more, after the last of these.
        more: bool,
    },
    /// What a backup is to be made of.
    BackupPlanned {
        /// Consistency and revision.
        read: ReadMark,
        plan: Box<BackupPlan>,
    },
    /// A chunk of a snapshot.
    SnapshotChunk {
        /// Consistency and revision.
        read: ReadMark,
        /// Its bytes; at least one, at most [`crate::SNAPSHOT_CHUNK_MAX`].
        chunk: Bytes,
    },
    /// Committed blocks, in order.
    Blocks {
        /// Consistency and revision.
        read: ReadMark,
        /// Each as [`crate::Block::bytes`]. None at all: nothing committed lies behind the index asked for.
        blocks: Vec<Bytes>,
    },
    /// What this node says of itself.
    Status(Box<NodeStatus>),
    /// Who belongs to the cluster.
    Members {
        /// How it was read.
        read: ReadMark,
        /// The answer.
        report: Box<ClusterReport>,
    },
    /// The watch stands: everything it selects is pushed from now on.
    Watching {
        /// Its number on this connection.
        watch: u64,
        /// Whose revisions it tells.
        cluster: ClusterIdentity,
        shard: ShardId,
        /// Nothing is pushed that is not behind this revision.
        revision: Revision,
    },
    /// The watch has ended, or there was none.
    Unwatched {
        /// Its number on this connection.
        watch: u64,
    },
    /// The claim holds the key, and the key has a note.
    GrantedWithNote(Box<NotedGrant>),
    /// The slot does not run: it is done, or has had its tries. The ticket is finished.
    SlotOver {
        session: SessionId,
        ticket: Ticket,
        /// The slot's last run.
        run: Box<SlotRun>,
    },
    /// The note of a key.
    Note {
        /// Consistency and revision.
        read: ReadMark,
        /// The note, if the key has one.
        note: Option<Note>,
    },
    /// A page of notes, in the order of their keys.
    Notes {
        /// Consistency and revision.
        read: ReadMark,
        rows: Vec<NoteRow>,
        /// There are more, after the last of these.
        more: bool,
    },
    /// A page of the slots of one job, or of jobs with the newest slot of each.
    Runs {
        /// Consistency and revision.
        read: ReadMark,
        rows: Vec<SlotRun>,
        /// There are more, after the last of these.
        more: bool,
    },
    /// One pool, or a page of them.
    Pools {
        /// How new the answer is.
        read: ReadMark,
        /// In the order of their keys.
        rows: Vec<PoolRow>,
        /// More rows follow.
        more: bool,
    },
    /// A page of reservations, in the order of their keys.
    Reservations { read: ReadMark, rows: Vec<crate::locks::reservation::Reservation>, more: bool },
    /// The cluster at a glance.
    Overview(Box<Overview>),
    /// The first locks in some state.
    FoundLocks {
        /// How new the answer is.
        read: ReadMark,
        rows: Vec<FoundLock>,
        /// There may be more.
        more: bool,
    },
    /// What one step of a search has found.
    Matches {
        /// How new the answer is.
        read: ReadMark,
        matches: Box<crate::api::search::Matches>,
    },
    /// A page of jobs.
    JobResults {
        /// How new the answer is.
        read: ReadMark,
        /// In the order of their keys.
        rows: Vec<JobResult>,
        /// More rows follow.
        more: bool,
    },
    /// A page of jobs with their schedules.
    JobRecords {
        /// How new the answer is.
        read: ReadMark,
        /// In the order of their keys.
        rows: Vec<crate::locks::schedules::JobRecord>,
        /// More rows follow.
        more: bool,
    },
    /// A page of accounts.
    Usage {
        /// How new the answer is.
        read: ReadMark,
        page: Box<crate::capacity::usage::UsagePage>,
        /// Absent in a page of the caller's own account.
        peers: Option<Box<crate::capacity::usage::PeerUsage>>,
    },
    /// A page of waits, and of the holders of awaited keys.
    Waits {
        /// How new the answer is.
        read: ReadMark,
        rows: Vec<crate::locks::waits::WaitRow>,
        /// Where the next page starts.
        next: Option<u32>,
        /// Waits may be missing: the caller may not read all keys, or the cluster does not take explanations yet.
        is_partial: bool,
    },
    /// The explanation of a wait is on record, or the claim no longer waits.
    WaitExplained,
    /// What a member of a pool should do.
    Share { session: SessionId, ticket: Ticket, share: Box<Share> },
    /// The members of a pool, in the order in which they joined.
    PoolMembers { read: ReadMark, rows: Vec<PoolMember>, more: bool },
    /// A session and its keys.
    SessionKeys {
        /// How new the answer is.
        read: ReadMark,
        keys: Box<SessionKeys>,
    },
    /// A session of this shard and its token.
    Part {
        /// How new the answer is.
        read: ReadMark,
        /// `None` if the shard knows no such session.
        part: Option<Box<SessionPart>>,
    },
    /// How this node uses its host.
    Host(Box<HostStatus>),
    /// The verdict of the node that was asked.
    Health(Box<crate::cluster::health::Health>),
    /// The sessions whose tokens were shown are renewed, except for those that are refused.
    RenewedWithTokens {
        /// `SessionEnded` and a missing right are final. After `Busy`, renew that session again.
        refused: Vec<(SessionId, Refusal)>,
        /// All claims of the renewed sessions that were released by force, and not yet by their owners.
        lost: Vec<(SessionId, Ticket)>,
    },
    /// The ends of the session's waits are pushed to this connection. So are the grants that named claims have already.
    Awaiting {
        /// The other named claims that do not wait. To get the result of one, repeat its request.
        ask_again: Vec<Ticket>,
    },
    /// The access document, or only who the client is.
    Access {
        /// How new the answer is.
        read: ReadMark,
        /// The answer.
        report: Box<AccessReport>,
    },
    /// Whom sessions belong to.
    Actors {
        /// How new the answer is.
        read: ReadMark,
        /// Anonymous and unknown sessions have no row.
        rows: Vec<(SessionId, Actor)>,
    },
    /// A page of the audit.
    Audit {
        /// Unless there is more, the page reaches up to this revision.
        read: ReadMark,
        /// In the order of the log.
        rows: Vec<AuditRow>,
        /// Whether rows follow.
        more: bool,
    },
    /// A page of the grants of a key.
    History { read: ReadMark, page: Box<crate::changes::history::HistoryPage> },
    /// The limits of the cluster.
    Limits {
        /// How new the answer is.
        read: ReadMark,
        /// Those in force, and their use.
        report: Box<LimitsReport>,
    },
    /// Whom the node that answers takes for the leader.
    Leader {
        /// The node's term.
        term: Term,
        leader: Option<NodeId>,
    },
    /// Nothing was done.
    Refused(Refusal),
}
