//! A cluster at a glance: what `palisade status`, the live page and the metrics of voters begin with.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::ids::{LogIndex, NodeId};
use crate::name::Name;

/// The members of a cluster and its load. Only the leader sees all members, so every node passes on its word, and gives
/// its own only while it has none.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overview {
    /// The name of the cluster.
    pub name: Name,
    /// Whose word this is.
    pub node: NodeId,
    pub leader: Option<NodeId>,
    /// Why nothing can be locked.
    pub trouble: Option<String>,
    /// By rising number.
    pub members: Vec<MemberState>,
    pub load: Load,
}

/// How a member is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberState {
    pub node: NodeId,
    pub address: Name,
    /// Whether it is a voter.
    pub votes: bool,
    /// Why it would not help to commit now.
    pub trouble: Option<String>,
}

/// What a cluster holds and does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// The cluster clock. Rates are differences by it.
    pub clock_ms: u64,
    /// The last command applied.
    pub applied: LogIndex,
    pub sessions: u64,
    /// Grants that hold a lock, a leadership, a job or a place.
    pub held: u64,
    /// Claims that wait for one, without the candidates of elections.
    pub waiters: u64,
    /// For how long the oldest of them has waited.
    pub longest_wait_ms: u64,
    /// Grants in quarantine.
    pub quarantined: u64,
    /// Jobs that count as failed: see [`crate::findings::JobResult::has_failed`].
    pub failed_jobs: u64,
    /// Commands that this node has timed as the leader.
    pub timed: u64,
    /// Their times from arrival to answer, summed.
    pub timed_us: u64,
}

/// The state of a cluster in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HealthStatus {
    /// It serves, and all voters are up.
    Healthy,
    /// It serves, and survives fewer failures than it should.
    Degraded,
    /// Nothing can be locked.
    Down,
}

/// The former name of [`HealthStatus`].
pub use HealthStatus as Verdict;

impl HealthStatus {
    /// Its name for people and in JSON.
    pub fn word(self) -> &'static str {
        match self {
            HealthStatus::Healthy => "healthy",
            HealthStatus::Degraded => "degraded",
            HealthStatus::Down => "down",
        }
    }
}

impl MemberState {
    /// Of these fields.
    pub fn new(node: NodeId, address: Name, votes: bool, trouble: Option<String>) -> MemberState {
        MemberState { node, address, votes, trouble }
    }
}

impl Overview {
    /// One without trouble or load.
    pub fn new(name: Name, node: NodeId, leader: Option<NodeId>, members: Vec<MemberState>) -> Overview {
        Overview { name, node, leader, trouble: None, members, load: Load::default() }
    }

    /// How many voters are up, and of how many.
    pub fn voters(&self) -> (usize, usize) {
        let voters = || self.members.iter().filter(|member| member.votes);
        (voters().filter(|member| member.trouble.is_none()).count(), voters().count())
    }

    /// The health status of the cluster. JSON has it in the field `verdict`.
    pub fn verdict(&self) -> HealthStatus {
        match self.voters() {
            (up, all) if self.trouble.is_some() || self.leader.is_none() || up <= all / 2 => {
                HealthStatus::Down
            }
            (up, all) if up < all => HealthStatus::Degraded,
            _ => HealthStatus::Healthy,
        }
    }

    /// The health status in a line, such as `degraded: 2 of 3 voters are up`.
    pub fn summary(&self) -> String {
        let (up, all) = self.voters();
        let are = if up == 1 { "is" } else { "are" };
        let leader = if self.leader.is_none() { ", and none leads" } else { "" };
        format!("{}: {up} of {all} voters {are} up{leader}", self.verdict().word())
    }

    /// Whether the cluster loses nothing if this member stops now: it does not help, or a majority is up without it.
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
