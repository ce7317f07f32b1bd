//! The problems of an overview that is sent without a list of them.

use alloc::vec::Vec;

use crate::cluster::health::Reason;
use crate::cluster::overview::Overview;
use crate::cluster::problem::{Problem, Severity, Subject};

/// The problems that follow from the other fields of an overview, which do not say their reasons.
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
