//! The version of a cluster: which commands and which ways of applying them are in use.
//!
//! It is part of the replicated state and only rises, by a command that the leader proposes once every
//! member has said that it supports the next one. So nodes of two builds form one cluster, and what an
//! older one would not understand is not in the log before the last of them is gone.

use core::fmt;

/// The version of a cluster, or the highest cluster version that a node supports.
///
/// | Version | What it added |
/// |---|---|
/// | 1 | everything that is not listed below |
/// | 2 | membership changes, and the operator actions that request them |
/// | 3 | roll calls, which record in the log which sessions each leader heard from |
/// | 4 | notes, jobs that run once, and snapshots of format 2 |
/// | 5 | client names, the access policy, and snapshots of format 3 |
/// | 6 | force-released locks that are kept on record until released, changeable limits, pools, offers and stops of job runs, dates, and snapshots of format 4 |
/// | 7 | digests of finished writes, reusable tokens of unused sessions, a record of the longest TTL, lasting keys and guarded writes, drained places and paused jobs, and snapshots of format 5 |
/// | 8 | acquires that register their resource, budgets for the records of free keys, a record of pauses and drains, details for the history, tags in the access policy, and snapshots of format 6 |
/// | 9 | a reserve for the keys that are in use when the state is full, and for the resources of held locks; snapshot format 7 |
/// | 10 | offers of leaderships and of locks with quarantine |
/// | 11 | the schedules of jobs and the remarks on their slots; offers that become grants only when accepted; quotas of bytes, watches and connections, exceptions and tokens in the access policy; snapshot format 8 |
/// | 12 | leaps of revisions and epochs to the date; a limit on the TTL; traces of forgotten slots; revocations and the origin of rules in the access policy; the smallest size of a pool; registrations; members of pools; reservations; pools that are retired with their places; changes of lasting keys in the history; snapshot format 9 |
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterVersion(pub u16);

impl ClusterVersion {
    /// The version of an empty state, which the first leader raises.
    pub const FIRST: ClusterVersion = ClusterVersion(1);
    /// The first version that supports membership changes.
    pub const MEMBERS: ClusterVersion = ClusterVersion(2);
    /// The first version in which a session's time without renewals carries over to a new leader.
    pub const ROLL_CALL: ClusterVersion = ClusterVersion(3);
    /// The first version with notes and with jobs that run once per slot.
    pub const NOTES: ClusterVersion = ClusterVersion(4);
    /// The first version with authenticated client names and an access policy.
    pub const ACCESS: ClusterVersion = ClusterVersion(5);
    /// The first version in which limits can be changed. From this version on, a session also remembers its
    /// force-released locks until it releases them, and a name in the access policy can have several placeholders.
    pub const LIMITS: ClusterVersion = ClusterVersion(6);
    /// The first version with pools. From this version on, a job's attempt also counts when it starts, and records have
    /// dates.
    pub const POOLS: ClusterVersion = ClusterVersion::LIMITS;
    /// The first version in which a finished ticket distinguishes a retry from a different request. From this version
    /// on, a session that expired unused also leaves its token reusable, and the cluster records the longest TTL.
    pub const REPEATS: ClusterVersion = ClusterVersion(7);
    /// The first version with lasting keys and guarded writes.
    pub const WRITES: ClusterVersion = ClusterVersion::REPEATS;
    /// The first version in which a waiter can report which locks it holds.
    pub const EXPLAINED_WAITS: ClusterVersion = ClusterVersion::REPEATS;
    /// The first version in which places can be drained and jobs can be paused. From this version on, a slot also
    /// remembers its first run.
    pub const SERVICE: ClusterVersion = ClusterVersion::REPEATS;
    /// The first version in which an acquire registers its resource in the same log entry.
    pub const REGISTERING: ClusterVersion = ClusterVersion(8);
    /// The first version in which the records of free keys and of resources have budgets, and never cause a refusal.
    pub const BUDGETS: ClusterVersion = ClusterVersion::REGISTERING;
    /// The first version that records pauses and drains, a release after the maximum hold time, and the outage in which a
    /// session expired.
    pub const DETAILS: ClusterVersion = ClusterVersion::REGISTERING;
    /// The first version in which a key prefix in the access policy can contain a tag.
    pub const TAGGED_PREFIXES: ClusterVersion = ClusterVersion::REGISTERING;
    /// The first version in which growth does not push out the records of keys and resources that are in use.
    pub const RESERVES: ClusterVersion = ClusterVersion(9);
    /// The first version in which the records of keys that were locked once are packed.
    pub const PACKING: ClusterVersion = ClusterVersion::RESERVES;
    /// The first version in which a waiter for a leadership, or for a lock with quarantine, can get its turn as an offer.
    pub const OFFERS: ClusterVersion = ClusterVersion(10);
    /// The first version that stores the schedules of jobs, and the remarks on their slots.
    pub const SCHEDULES: ClusterVersion = ClusterVersion(11);
    /// The first version in which an offer is not shown as a grant until the waiter accepts it.
    pub const OFFER_STATE: ClusterVersion = ClusterVersion::SCHEDULES;
    /// The first version in which the access policy can have `except`, placeholders in limits, and quotas of bytes, watches
    /// and connections.
    pub const ACCOUNTS: ClusterVersion = ClusterVersion::SCHEDULES;
    /// The first version in which revisions and epochs leap to the date.
    pub const LEAPS: ClusterVersion = ClusterVersion(12);
    /// The first version with [`crate::ClusterLimit::TtlMax`].
    pub const TTL_LIMIT: ClusterVersion = ClusterVersion::LEAPS;
    /// The first version in which a forgotten slot leaves a trace, and old slots make room for new slots. From this
    /// version on, the names of one hour are also one slot, and a run replaces a declared schedule.
    pub const TRACES: ClusterVersion = ClusterVersion::LEAPS;
    /// The first version in which a session can have more than 1,000 keys.
    pub const LARGE_SESSIONS: ClusterVersion = ClusterVersion::LEAPS;
    /// The first version in which the access policy overrules token files, and keeps the origin of its rules.
    pub const REVOCATIONS: ClusterVersion = ClusterVersion::LEAPS;
    /// The first version in which a pool refuses a claim for fewer places than it has ever had.
    pub const POOL_BOUNDS: ClusterVersion = ClusterVersion::LEAPS;
    /// The first version with registrations, reservations, and members that share a pool.
    pub const FLEETS: ClusterVersion = ClusterVersion::LEAPS;
    /// The first version in which a pool is retired with its places, and a new pool inherits no note.
    pub const RETIRED_PLACES: ClusterVersion = ClusterVersion::LEAPS;
    /// The first version in which the history has the changes of lasting keys.
    pub const KEY_HISTORY: ClusterVersion = ClusterVersion::LEAPS;
    /// The lowest version at which this build serves. Lower versions occur only in stored data.
    pub const OLDEST_SERVED: ClusterVersion = ClusterVersion::LEAPS;
    /// The highest version that this build supports.
    pub const NEWEST: ClusterVersion = ClusterVersion::LEAPS;
}

impl Default for ClusterVersion {
    fn default() -> ClusterVersion {
        ClusterVersion::FIRST
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
