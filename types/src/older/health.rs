//! The health of nodes before protocol version 11, which send no list of problems.

use alloc::format;
use alloc::vec::Vec;

use crate::NodeId;
use crate::cluster::health::{Health, Reason};
use crate::cluster::overview::Overview;
use crate::cluster::problem::{Problem, Severity, Subject};
use crate::cluster::status::{HostStatus, NodeStatus};

/// Only the description of a tail in doubt has these words.
pub const LAST_BATCH: &str = ": the last batch, up to index ";
/// The awaited nodes follow these words.
pub(crate) const WAITING: &str = "; waiting for an answer from ";

/// The nodes that a description says are awaited. `None` if the repair is not that of a tail in doubt.
pub fn awaited(repair: &str) -> Option<Vec<NodeId>> {
    let nodes = repair.split_once(LAST_BATCH)?.1.split_once(WAITING).map_or("", |(_, nodes)| nodes);
    Some(nodes.split(' ').filter_map(|word| word.parse().ok().map(NodeId)).collect())
}

/// The problems that an older node shows in its other answers.
pub fn problems_of_node(
    status: &NodeStatus,
    health: Option<&Health>,
    host: Option<&HostStatus>,
) -> Vec<Problem> {
    let (own, mut all) = (Subject::Node(status.node), Vec::new());
    if let Some(repair) = status.repair() {
        let awaited = awaited(repair);
        let reason = if awaited.is_some() { Reason::TailInDoubt } else { Reason::Repair };
        let problem = Problem::new(reason, Severity::NotReady, own, format!("in repair: {repair}"));
        all.push(Problem { awaited: awaited.unwrap_or_default(), ..problem });
    }
    if status.leader.is_none() {
        all.push(Problem::new(Reason::NoLeader, Severity::NotReady, own, "no leader is known"));
    }
    let parts =
        health.iter().flat_map(|it| [(Severity::NotReady, &it.node), (Severity::Warning, &it.warning)]);
    for (severity, trouble) in parts.filter_map(|(severity, trouble)| Some((severity, trouble.as_ref()?))) {
        if !matches!(trouble.reason, Reason::Repair | Reason::NoLeader | Reason::Settings | Reason::Degraded)
        {
            all.push(Problem::new(trouble.reason, severity, own, &trouble.text));
        }
    }
    all.extend(host.iter().flat_map(|host| host.problems(status.node)));
    all.iter_mut().for_each(|problem| problem.seen_by = Some(status.node));
    all
}

/// The problems that the overview of an older leader shows. It does not say their reasons.
pub fn problems_of_overview(overview: &Overview) -> Vec<Problem> {
    let down = overview
        .trouble
        .iter()
        .filter(|_| overview.is_from_leader())
        .map(|text| (Severity::Down, Subject::Cluster, text));
    let absent = overview.members.iter().filter_map(|member| {
        let severity = if member.votes { Severity::Degraded } else { Severity::Warning };
        Some((severity, Subject::Node(member.node), member.trouble.as_ref()?))
    });
    let problem = |(severity, subject, text)| Problem {
        seen_by: Some(overview.node),
        ..Problem::new(Reason::Degraded, severity, subject, text)
    };
    down.chain(absent).map(problem).collect()
}
