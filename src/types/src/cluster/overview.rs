//! A cluster at a glance: what `palisade status`, the live page and the metrics of voters begin with.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::base::ids::{LogIndex, NodeId};
use crate::base::name::Name;

/// A cluster's members and load. Only the leader sees all members, so each node relays the leader's overview. A node
/// reports its own view only while it has no overview from the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overview {
    /// The name of the cluster.
    pub name: Name,
    /// The node that produced this overview.
    pub node: NodeId,
    pub leader: Option<NodeId>,
    /// The reason why the cluster cannot grant locks, if it cannot.
    pub trouble: Option<String>,
    /// The members, sorted by node ID.
    pub members: Vec<MemberState>,
    pub load: Load,
}

/// The state of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberState {
    pub node: NodeId,
    pub address: Name,
    /// Whether the member is a voter.
    pub votes: bool,
    /// The reason why the member cannot help to commit entries at the moment, if it cannot.
    pub trouble: Option<String>,
}

/// Counters that describe a cluster's load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// The cluster clock, in milliseconds. To compute a rate, divide the change in a counter by the change in this
    /// clock.
    pub clock_ms: u64,
    /// The index of the last applied command.
    pub applied: LogIndex,
    pub sessions: u64,
    /// The number of grants that hold a lock, a leadership, a job or a place in a pool.
    pub held: u64,
    /// The number of waiters, not counting election candidates.
    pub waiters: u64,
    /// How long the oldest waiter has waited, in milliseconds.
    pub longest_wait_ms: u64,
    /// The number of grants in quarantine.
    pub quarantined: u64,
    /// The number of jobs that count as failed. See [`crate::findings::JobResult::has_failed`].
    pub failed_jobs: u64,
    /// The number of commands that this node has timed while it was the leader.
    pub timed: u64,
    /// The total time from arrival to answer for the timed commands, in microseconds.
    pub timed_us: u64,
}

/// The health status of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HealthStatus {
    /// The cluster serves requests, and all voters are up.
    Healthy,
    /// The cluster serves requests, but tolerates fewer failures than it should.
    Degraded,
    /// The cluster cannot grant locks.
    Down,
}

/// The former name of [`HealthStatus`].
pub use HealthStatus as Verdict;

impl HealthStatus {
    /// The name of the status in text output and in JSON.
    pub fn word(self) -> &'static str {
        match self {
            HealthStatus::Healthy => "healthy",
            HealthStatus::Degraded => "degraded",
            HealthStatus::Down => "down",
        }
    }
}

impl MemberState {
    /// Creates a member state from its fields.
    pub fn new(node: NodeId, address: Name, votes: bool, trouble: Option<String>) -> MemberState {
        MemberState { node, address, votes, trouble }
    }
}

impl Overview {
    /// Creates an overview with no problem and zero load.
    pub fn new(name: Name, node: NodeId, leader: Option<NodeId>, members: Vec<MemberState>) -> Overview {
        Overview { name, node, leader, trouble: None, members, load: Load::default() }
    }

    /// Returns the number of voters that are up, and the total number of voters.
    pub fn voters(&self) -> (usize, usize) {
        let voters = || self.members.iter().filter(|member| member.votes);
        (voters().filter(|member| member.trouble.is_none()).count(), voters().count())
    }

    /// The health status of the cluster. In JSON, the field is called `verdict`.
    pub fn verdict(&self) -> HealthStatus {
        match self.voters() {
            (up, all) if self.trouble.is_some() || self.leader.is_none() || up <= all / 2 => {
                HealthStatus::Down
            }
            (up, all) if up < all => HealthStatus::Degraded,
            _ => HealthStatus::Healthy,
        }
    }

    /// The health status in one line, such as `degraded: 2 of 3 voters are up`.
    pub fn summary(&self) -> String {
        let (up, all) = self.voters();
        let are = if up == 1 { "is" } else { "are" };
        let leader = if self.leader.is_none() { ", and none leads" } else { "" };
        format!("{}: {up} of {all} voters {are} up{leader}", self.verdict().word())
    }

    /// Whether this member can be stopped now without harm. This is true if the member does not currently help to
    /// commit, or if a majority is up without it.
    pub fn can_spare(&self, member: &MemberState) -> bool {
        let (up, all) = self.voters();
        !member.votes
            || member.trouble.is_some()
            || (self.verdict() != HealthStatus::Down && up - 1 > all / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for each member: `v` is a voter that is up, `x` one that is not, and `l` a learner.
    fn cluster(members: &str) -> Overview {
        let name = Name::new("n").unwrap();
        let member = |(n, letter)| {
            MemberState::new(NodeId(n), name.clone(), letter != 'l', (letter == 'x').then(String::new))
        };
        Overview::new(
            name.clone(),
            NodeId(1),
            Some(NodeId(1)),
            (1..).zip(members.chars()).map(member).collect(),
        )
    }

    #[test]
    fn a_member_can_be_spared_while_a_majority_is_up_without_it() {
        for (members, summary, spare) in [
            ("vvv", "healthy: 3 of 3 voters are up", "yyy"),
            ("vvxl", "degraded: 2 of 3 voters are up", "nnyy"),
            ("vxx", "down: 1 of 3 voters is up", "nyy"),
            ("v", "healthy: 1 of 1 voters is up", "n"),
            ("vvvx", "degraded: 3 of 4 voters are up", "nnny"),
            ("vvvvx", "degraded: 4 of 5 voters are up", "yyyyy"),
        ] {
            let cluster = cluster(members);
            let can: String =
                cluster.members.iter().map(|it| if cluster.can_spare(it) { 'y' } else { 'n' }).collect();
            assert_eq!((&*cluster.summary(), &*can), (summary, spare));
        }
        let stuck = Overview { trouble: Some(String::new()), ..cluster("vvv") };
        assert!(stuck.verdict() == HealthStatus::Down && !stuck.can_spare(&stuck.members[0]));
        assert_eq!(
            Overview { leader: None, ..cluster("vvv") }.summary(),
            "down: 3 of 3 voters are up, and none leads"
        );
    }
}
