//! Whether a node may be restarted. The answer is yes only if the overview proves that the others carry on.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::base::ids::NodeId;
use crate::cluster::health::Reason;
use crate::cluster::overview::{MemberState, Overview};
use crate::cluster::problem::{Problem, Severity};

/// The search for a connected majority tries all sets of at most this many voters.
const SEARCHED_MAX: usize = 12;

/// Advice on stopping a node. Of the advice of several shards, the greatest holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RestartAdvice {
    /// The remaining voters are known to form a connected and able majority.
    Safe,
    /// Too little is known, for this reason.
    Unknown(String),
    /// A restart could stop the cluster, or the node could not return, for this reason.
    Unsafe(String),
}

impl RestartAdvice {
    /// The name of the advice in JSON.
    pub fn word(&self) -> &'static str {
        match self {
            RestartAdvice::Safe => "safe",
            RestartAdvice::Unknown(_) => "unknown",
            RestartAdvice::Unsafe(_) => "unsafe",
        }
    }

    /// Why a restart is not known to be safe.
    pub fn why(&self) -> Option<&str> {
        match self {
            RestartAdvice::Safe => None,
            RestartAdvice::Unknown(why) | RestartAdvice::Unsafe(why) => Some(why),
        }
    }
}

impl Overview {
    /// Whether this node can be stopped now, and the reason if not.
    pub fn restart_advice(&self, node: NodeId) -> RestartAdvice {
        self.advice(node, false)
    }

    /// Whether [`Overview::restart_advice`] calls a restart of this member safe. Nodes up to release 0.1.3 do not report
    /// their links. In an overview from such nodes, this method assumes that the followers reach each other.
    pub fn can_spare(&self, member: &MemberState) -> bool {
        self.advice(member.node, self.members.iter().all(|it| it.reaches.is_none())) == RestartAdvice::Safe
    }

    fn advice(&self, node: NodeId, assumes_links: bool) -> RestartAdvice {
        use RestartAdvice::{Safe, Unknown, Unsafe};
        if !self.is_from_leader() {
            return Unknown("there is no current report from a leader".into());
        }
        if self.problems_of(node).any(|it| {
            matches!(it.reason, Reason::Certificate | Reason::Tokens) && it.severity > Severity::Warning
        }) {
            return Unsafe(format!(
                "node {node} could not return with its present certificate or token files"
            ));
        }
        if self.member(node).is_none_or(|it| !it.votes) {
            return Safe;
        }
        if self.trouble.is_some() {
            if self.problems_of(node).any(|it| it.reason == Reason::Unreachable) {
                return Unknown(
                    "the cluster grants no locks. A node that has exited can always be started".into(),
                );
            }
            return Unsafe(
                "the cluster grants no locks, and a restart could also end the renewals of holders".into(),
            );
        }
        let needed = self.voters().1 / 2 + 1;
        let able: Vec<_> = self.members.iter().filter(|it| it.node != node && self.is_able(it)).collect();
        if self.voters().1 <= needed {
            return Unsafe("with fewer than three voters, every restart interrupts the service".into());
        }
        if able.len() < needed {
            let unable = self.members.iter().filter(|it| it.votes && it.node != node && !self.is_able(it));
            let unable = crate::doubt::named(unable.map(|it| it.node));
            return Unsafe(format!(
                "a majority needs {needed} able voters, and the cluster cannot count on {unable}"
            ));
        }
        if !self.has_connected(&able, needed, true) {
            return Unsafe("too few of the remaining voters reach each other".into());
        }
        if let Some(change) =
            self.problems.iter().find(|it| matches!(it.reason, Reason::Members | Reason::Elections))
        {
            return Unknown(change.reason.meaning().into());
        }
        match self.has_connected(&able, needed, assumes_links) {
            true => Safe,
            false => Unknown("the remaining voters have not reported whether they reach each other".into()),
        }
    }

    fn is_able(&self, member: &MemberState) -> bool {
        let disables = |it: &Problem| {
            // An election takes several writes, so holders could lose their leases on a slow disk.
            matches!(it.severity, Severity::Degraded | Severity::NotReady) || it.reason == Reason::DiskSlow
        };
        member.votes && member.trouble.is_none() && !self.problems_of(member.node).any(disables)
    }

    /// Whether `needed` of these voters can commit. A leader that stays needs only its own links. In an election, any voter
    /// may have the longest log, so all of them must reach each other.
    fn has_connected(&self, voters: &[&MemberState], needed: usize, assumes_links: bool) -> bool {
        let are_linked = |a: &MemberState, b: &MemberState| {
            let said = [(a, b), (b, a)].map(|(from, to)| Some(from.reaches.as_ref()?.contains(&to.node)));
            // An older leader reports no links, but lists each voter that does not answer.
            let is_known = assumes_links || said != [None; 2] || a.node == self.node;
            a.node == b.node || (is_known && !said.contains(&Some(false)))
        };
        if let Some(leader) = voters.iter().find(|it| it.node == self.node) {
            return voters.iter().filter(|it| are_linked(leader, it)).count() >= needed;
        }
        let voters = &voters[..voters.len().min(SEARCHED_MAX)];
        (0_u32..1 << voters.len()).filter(|set| set.count_ones() as usize == needed).any(|set| {
            let chosen = || voters.iter().enumerate().filter(|(at, _)| set >> at & 1 == 1).map(|(_, it)| it);
            chosen().all(|a| chosen().all(|b| are_linked(a, b)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Name;
    use crate::cluster::problem::Subject;

    /// A letter for each member: `v` is a voter that is up, `o` one of an older release, `x` one that is silent, `c` one
    /// whose certificate has expired, and `l` a learner. Node 1 leads. In each `cut`, the first node misses the second.
    fn cluster(letters: &str, cuts: &[(u32, u32)]) -> Overview {
        let name = Name::new("n").unwrap();
        let nodes = || (1..).map(NodeId).zip(letters.chars());
        let member = |(node, letter)| {
            MemberState::new(node, name.clone(), letter != 'l', (letter == 'x').then(String::new))
        };
        let mut overview =
            Overview::new(name.clone(), NodeId(1), Some(NodeId(1)), nodes().map(member).collect());
        for (node, letter) in nodes().filter(|(_, letter)| !"xo".contains(*letter)) {
            let reaches = nodes().map(|it| it.0).filter(|to| !cuts.contains(&(node.0, to.0))).collect();
            let expired = Problem::new(Reason::Certificate, Severity::NotReady, Subject::Node(node), "");
            let expired = (letter == 'c').then_some(Problem { seen_by: Some(node), ..expired });
            overview.add_report(node, reaches, expired.as_slice());
        }
        overview
    }

    fn advice(overview: &Overview) -> String {
        let letter = |member: &MemberState| match overview.restart_advice(member.node) {
            RestartAdvice::Safe => 'y',
            RestartAdvice::Unknown(_) => '?',
            RestartAdvice::Unsafe(_) => 'n',
        };
        overview.members.iter().map(letter).collect()
    }

    #[test]
    fn a_member_may_restart_while_a_majority_is_able_without_it() {
        for (members, summary, expected) in [
            ("vvv", "healthy: 3 of 3 voters are up", "yyy"),
            ("vvxl", "degraded: 2 of 3 voters are up", "nnyy"),
            ("vxx", "down: 1 of 3 voters is up", "nnn"),
            ("v", "healthy: 1 of 1 voters is up", "n"),
            ("vvvx", "degraded: 3 of 4 voters are up", "nnny"),
            ("vvvvx", "degraded: 4 of 5 voters are up", "yyyyy"),
            ("vvc", "degraded: 3 of 3 voters are up, but not all nodes are ready (certificate)", "nnn"),
        ] {
            let cluster = cluster(members, &[]);
            assert_eq!((&*cluster.summary(), &*advice(&cluster)), (summary, expected));
        }
        assert_eq!(advice(&Overview { trouble: Some(String::new()), ..cluster("vvv", &[]) }), "nnn");
    }

    #[test]
    fn the_remaining_voters_must_be_known_to_reach_each_other() {
        for (members, cuts, expected) in [
            ("vvv", &[(2, 3)][..], "nyy"),
            ("vvv", &[(3, 1)], "yny"),
            ("vvvvv", &[(2, 3), (2, 4), (2, 5)], "yyyyy"),
            ("vvvvv", &[(3, 4), (3, 5), (4, 5)], "nyyyy"),
            ("vvvvv", &[(2, 3), (4, 5)], "nyyyy"),
            ("voo", &[], "?yy"),
            ("ovo", &[], "yyy"),
            ("ooo", &[], "?yy"),
        ] {
            assert_eq!(advice(&cluster(members, cuts)), expected, "{members} {cuts:?}");
        }
        let older = cluster("ooo", &[]);
        assert!(older.can_spare(&older.members[0]));
    }

    #[test]
    fn a_slow_disk_is_not_counted_on_and_a_node_with_rejected_files_is_not_restarted() {
        for (reason, severity, expected) in [
            (Reason::DiskSlow, Severity::Warning, "nny"),
            (Reason::Tokens, Severity::Degraded, "nnn"),
            (Reason::Certificate, Severity::Warning, "yyy"),
            (Reason::Limit, Severity::Refusing, "yyy"),
        ] {
            let problems = [Problem::new(reason, severity, Subject::Node(NodeId(3)), "")].into();
            assert_eq!(advice(&Overview { problems, ..cluster("vvv", &[]) }), expected, "{reason:?}");
        }
    }

    #[test]
    fn a_node_without_a_leader_gives_no_advice() {
        let alone = Overview { leader: None, ..cluster("vxx", &[]) };
        assert_eq!(
            alone.summary(),
            "unknown: node 1 cannot see the cluster, because it has no current report from a leader"
        );
        assert!(advice(&alone) == "???" && !alone.members.iter().any(|it| alone.can_spare(it)));
    }
}
