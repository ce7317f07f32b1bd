//! A cluster at a glance: what `palisade status`, the live page and the metrics of voters begin with.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::base::diagnostic::Diagnostic;
use crate::base::ids::{LogIndex, NodeId};
use crate::base::name::Name;
use crate::cluster::health::Reason;
use crate::cluster::problem::{Problem, Severity, Subject};

/// A cluster's members, problems and load. Only the leader sees all members, so each node relays the leader's overview.
/// A node reports its own view only while it has no overview from the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overview {
    /// The name of the cluster.
    pub name: Name,
    /// The node that produced this overview.
    pub node: NodeId,
    pub leader: Option<NodeId>,
    /// The reason why the cluster cannot grant locks, if it cannot.
    pub trouble: Option<Diagnostic>,
    /// The members, sorted by node ID.
    pub members: Vec<MemberState>,
    pub load: Load,
    /// The problems that any member sees, the worst first.
    pub problems: Vec<Problem>,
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
    pub trouble: Option<Diagnostic>,
    /// The members with which this member exchanges messages. `None` if there is no current report from this member.
    pub reaches: Option<Vec<NodeId>>,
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

/// The health status of a cluster, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum HealthStatus {
    /// The cluster serves requests, and all voters are up. There may be warnings.
    Healthy,
    /// The cluster serves requests, but tolerates fewer failures than it should, or refuses some clients.
    Degraded,
    /// The cluster cannot grant locks, as far as the reporting node can tell. See [`Overview::sees_cluster`].
    Down,
}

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
    pub fn new(node: NodeId, address: Name, votes: bool, trouble: Option<Diagnostic>) -> MemberState {
        MemberState { node, address, votes, trouble, reaches: None }
    }
}

impl Overview {
    /// Creates an overview with no problem and zero load.
    pub fn new(name: Name, node: NodeId, leader: Option<NodeId>, members: Vec<MemberState>) -> Overview {
        Overview { name, node, leader, trouble: None, members, load: Load::default(), problems: Vec::new() }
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
            (up, all) if up < all || self.worst() > Some(Severity::Warning) => HealthStatus::Degraded,
            _ => HealthStatus::Healthy,
        }
    }

    /// The health status in one line, such as `degraded: 2 of 3 voters are up`.
    pub fn summary(&self) -> String {
        self.summary_naming(|_| true)
    }

    /// The same line, which names only these reasons.
    pub(crate) fn summary_naming(&self, is_named: impl Fn(Reason) -> bool) -> String {
        if !self.sees_cluster() {
            let node = self.node;
            return format!(
                "unknown: node {node} cannot see the cluster, because it has no current report from a leader"
            );
        }
        if self.observer_failure().is_some() {
            return "unknown: this client cannot take a lock, but no node has reported an outage".into();
        }
        let ((up, all), verdict) = (self.voters(), self.verdict());
        let mut serious = self.problems.iter().filter(|it| it.severity > Severity::Warning);
        let are = if up == 1 { "is" } else { "are" };
        let rest = match self.worst() {
            _ if self.leader.is_none() => ", and none leads".into(),
            // The count already tells of these.
            Some(Severity::Degraded | Severity::NotReady) if up < all => String::new(),
            Some(Severity::Degraded)
                if verdict == HealthStatus::Degraded && serious.all(Problem::is_of_observer) =>
            {
                ", but this client cannot reach all of them (unreachable)".into()
            }
            _ => headline(self.problems.iter().filter(|it| is_named(it.reason))),
        };
        format!("{}: {up} of {all} voters {are} up{rest}", verdict.word())
    }

    /// Whether the overview tells how the cluster is. It does if it comes from a leader, or if so many voters are known to
    /// be without a leader that the others are no majority. Otherwise, the reporting node may just be cut off.
    pub fn sees_cluster(&self) -> bool {
        // A node that the asking client cannot reach either is of no use to that client.
        let is_out =
            |it: &Problem| matches!(it.reason, Reason::NoLeader | Reason::Forming) || it.is_of_observer();
        let may_serve = self.members.iter().filter(|it| it.votes && !self.problems_of(it.node).any(is_out));
        self.is_from_leader() || may_serve.count() <= self.voters().1 / 2
    }

    /// Why the client that has read this overview cannot take a lock, although no node reports an outage.
    pub(crate) fn observer_failure(&self) -> Option<&Problem> {
        self.problems.iter().find(|it| it.is_of_observer() && it.subject == Subject::Cluster)
    }

    /// Whether a leader has made this overview.
    pub fn is_from_leader(&self) -> bool {
        self.leader == Some(self.node)
    }

    fn worst(&self) -> Option<Severity> {
        self.problems.iter().map(|it| it.severity).max()
    }

    /// The member with this ID.
    pub fn member(&self, node: NodeId) -> Option<&MemberState> {
        self.members.iter().find(|member| member.node == node)
    }

    /// The problems that concern one node, without those of its links.
    pub fn problems_of(&self, node: NodeId) -> impl Iterator<Item = &Problem> {
        self.problems.iter().filter(move |it| it.subject == Subject::Node(node))
    }

    /// The problems that follow from the other fields, which do not say their reasons. An overview is sent without its
    /// list of problems if the list has only these.
    pub fn implied_problems(&self) -> Vec<Problem> {
        let down = self
            .trouble
            .iter()
            .filter(|_| self.is_from_leader())
            .map(|text| (Severity::Down, Subject::Cluster, text));
        let absent = self.members.iter().filter_map(|member| {
            let severity = if member.votes { Severity::Degraded } else { Severity::Warning };
            Some((severity, Subject::Node(member.node), member.trouble.as_ref()?))
        });
        let problem = |(severity, subject, text)| Problem {
            seen_by: Some(self.node),
            ..Problem::new(Reason::Degraded, severity, subject, text)
        };
        down.chain(absent).map(problem).collect()
    }

    /// Adds whom a member reaches and which problems it sees, unless the overview has that member's report already.
    /// After the last report, call [`Overview::sort_problems`].
    pub fn add_report(&mut self, node: NodeId, reaches: Vec<NodeId>, problems: &[Problem]) {
        let (is_viewer, is_from_leader) = (node == self.node, self.is_from_leader());
        let Some(member) = self.members.iter_mut().find(|it| it.node == node && it.reaches.is_none()) else {
            return;
        };
        member.reaches = Some(reaches);
        let repair = problems
            .iter()
            .find(|it| it.is_own() && matches!(it.reason, Reason::Repair | Reason::TailInDoubt));
        if !is_from_leader {
            member.trouble = repair.map(|_| format!("node {node} is in repair").into());
        }
        let known: Vec<_> = self.problems.iter().map(|it| (it.subject, it.reason)).collect();
        for problem in problems {
            let same = (problem.subject, problem.reason);
            if problem.is_own() {
                // The node knows more about its own problem than the leader does.
                self.problems.retain(|it| it.is_own() || (it.subject, it.reason) != same);
            }
            // All members see a problem of the cluster, and only the leader knows whether the cluster is down.
            let is_news = (problem.subject == Subject::Cluster || problem.reason.is_seen_by_peers())
                && problem.severity < Severity::Down
                && !known.contains(&same);
            if is_viewer || problem.is_own() || is_news {
                self.problems.push(problem.clone());
            }
        }
    }

    /// Puts the worst problems first, and leaves out those that only repeat another.
    pub fn sort_problems(&mut self) {
        let mut problems = core::mem::take(&mut self.problems);
        let silent: Vec<_> =
            problems.iter().filter(|it| it.reason == Reason::Unreachable).map(|it| it.subject).collect();
        // One link tells why a silent node is not reached. A removed node is not missed.
        let is_telling = |from, to| {
            let is_gone = |it: &MemberState| it.reaches.is_none() && silent.contains(&Subject::Node(to));
            self.member(to).is_some_and(|it| from == self.node || !is_gone(it))
        };
        problems
            .retain(|it| if let Subject::Link(from, to) = it.subject { is_telling(from, to) } else { true });
        for problem in problems.iter_mut().filter(|it| it.severity < Severity::Refusing) {
            let mut ends = problem.subject.node().into_iter().chain(problem.subject.peer());
            // The cluster does not depend on a learner.
            if ends.any(|node| self.member(node).is_none_or(|it| !it.votes)) {
                problem.severity = Severity::Warning;
            }
        }
        problems.sort_by_key(|it| (Reverse(it.severity), it.subject));
        self.problems = problems;
    }
}

/// The end of a summary, which says what the worst of these problems mean for clients, and names their reasons.
fn headline<'a>(problems: impl Iterator<Item = &'a Problem> + Clone) -> String {
    let Some(worst) = problems.clone().map(|it| it.severity).max() else { return String::new() };
    let meaning = match worst {
        Severity::Warning => "with warnings",
        Severity::Degraded => "but the cluster tolerates fewer failures",
        Severity::NotReady => "but not all nodes are ready",
        Severity::Refusing => "but some clients are refused",
        Severity::Down => "and nothing can be locked",
    };
    format!(", {meaning} ({})", reasons(problems.filter(|it| it.severity == worst)))
}

/// Each reason once, in alphabetical order.
pub(crate) fn reasons<'a>(problems: impl Iterator<Item = &'a Problem>) -> String {
    let mut reasons: Vec<_> = problems.map(|it| it.reason.word()).collect();
    reasons.sort_unstable();
    reasons.dedup();
    reasons.join(", ")
}
