//! The version of a cluster: which commands and which ways of applying them are in use.
//!
//! It is part of the replicated state and only rises, by a command that the leader proposes once every
//! member has said that it supports the next one. So nodes of two builds form one cluster, and what an
//! older one would not understand is not in the log before the last of them is gone.

use core::fmt;

/// The version of a cluster, or the highest that a node supports.
///
/// | Version | What it brought |
/// |---|---|
/// | 1 | the first: everything that no later one names |
/// | 2 | changes of members: blocks of kind "members", and the operators' acts that lead to them |
/// | 3 | roll calls: the log says who was heard under which leadership |
/// | 4 | notes, jobs that run once, and snapshots of format 2 |
/// | 5 | names of clients, the access document, and snapshots of format 3 |
/// | 6 | lost claims that are kept until released, changes of the limits, pools, offers and stops of runs, dates, and snapshots of format 4 |
/// | 7 | digests of finished writes, tokens that open again after an unused session, the longest TTL so far, lasting keys and guarded writes, drained places and paused jobs, and snapshots of format 5 |
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterVersion(pub u16);

impl ClusterVersion {
    /// What every cluster begins with.
    pub const FIRST: ClusterVersion = ClusterVersion(1);
    /// From here on members may change.
    pub const MEMBERS: ClusterVersion = ClusterVersion(2);
    /// From here on silence counts across leaderships.
    pub const ROLL_CALL: ClusterVersion = ClusterVersion(3);
    /// From here on keys may have notes, and jobs slots.
    pub const NOTES: ClusterVersion = ClusterVersion(4);
    /// From here on commands may name their callers, and an access document may be in force.
    pub const ACCESS: ClusterVersion = ClusterVersion(5);
    /// From here on the limits may change, a session keeps its lost claims until it releases them, and a name in the
    /// access document may have several holes.
    pub const LIMITS: ClusterVersion = ClusterVersion(6);
    /// From here on there are pools, a try counts when it starts, and records have dates.
    pub const POOLS: ClusterVersion = ClusterVersion::LIMITS;
    /// From here on a finished ticket tells a repeat from another request, a session that has expired unused does not spend
    /// its token, and the longest TTL is on record.
    pub const REPEATS: ClusterVersion = ClusterVersion(7);
    /// From here on there are lasting keys and guarded writes.
    pub const WRITES: ClusterVersion = ClusterVersion::REPEATS;
    /// From here on a client can say what the caller of a waiting claim holds.
    pub const EXPLAINED_WAITS: ClusterVersion = ClusterVersion::REPEATS;
    /// From here on places can be drained and jobs paused, and a slot remembers its first run.
    pub const SERVICE: ClusterVersion = ClusterVersion::REPEATS;
    /// The highest that this build supports.
    pub const NEWEST: ClusterVersion = ClusterVersion::REPEATS;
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
