//! A node's health, the overview of a cluster, and lists of problems.

use alloc::vec::Vec;

use palisade_types::health::{Health, Reason};
use palisade_types::layout::Field;
use palisade_types::overview::Overview;
use palisade_types::problem::Problem;
use palisade_types::{DecodeError, NodeId, Reader, Writer};

use crate::VERSION_PROBLEMS;
use crate::parts::take;

/// The health status for a client of this protocol version. Before version 12, a client fails on a reason that it does not
/// know, so it gets `degraded` with the same text.
pub fn health_for(version: u16, mut health: Health) -> Health {
    for trouble in [&mut health.node, &mut health.cluster, &mut health.warning].into_iter().flatten() {
        trouble.reason = reason_for(version, trouble.reason);
    }
    reduce_problems(version, &mut health.problems);
    health
}

/// Does the same to a list of problems, for a client or a peer.
pub fn reduce_problems(version: u16, problems: &mut [Problem]) {
    // Older versions get no such list, and newer versions accept any reason.
    for problem in problems.iter_mut().filter(|_| version == VERSION_PROBLEMS) {
        problem.set_reason(reason_for(version, problem.reason));
    }
}

fn reason_for(version: u16, reason: Reason) -> Reason {
    let last_known = match version {
        ..8 => Reason::Degraded,
        8 => Reason::Tokens,
        9 | 10 => Reason::Limit,
        11 => Reason::TailInDoubt,
        _ => return reason,
    };
    if reason as u8 > last_known as u8 { Reason::Degraded } else { reason }
}

pub(crate) fn has_problems(version: u16, health: &Health) -> bool {
    version >= VERSION_PROBLEMS && !health.problems.is_empty()
}

fn put_list<'a>(w: &mut Writer<'_>, items: &[impl Field<'a>]) {
    w.u32(items.len() as u32);
    items.iter().for_each(|item| item.put(w));
}

/// Appends a list of node IDs.
pub fn put_nodes(w: &mut Writer<'_>, nodes: &[NodeId]) {
    put_list(w, nodes);
}

/// Reads a list of node IDs.
///
/// # Errors
/// When the bytes do not begin with such a list.
pub fn nodes(r: &mut Reader<'_>) -> Result<Vec<NodeId>, DecodeError> {
    take(r)
}

/// Appends a list of problems.
pub fn put_problems(w: &mut Writer<'_>, problems: &[Problem]) {
    put_list(w, problems);
}

/// Reads a list of problems.
///
/// # Errors
/// When the bytes do not begin with such a list.
pub fn problems(r: &mut Reader<'_>) -> Result<Vec<Problem>, DecodeError> {
    take(r)
}

/// Whether the overview has more than the older frame can carry.
pub(crate) fn has_reports(version: u16, overview: &Overview) -> bool {
    let has_more = || overview.problems != palisade_types::older::health::problems_of_overview(overview);
    version >= VERSION_PROBLEMS && (overview.members.iter().any(|it| it.reaches.is_some()) || has_more())
}

/// Appends an overview, as it stands in a reply and in a message to a peer.
pub fn put_overview(w: &mut Writer<'_>, overview: &Overview) {
    overview.put(w);
}

/// Reads an overview that has no list of problems, and derives that list.
///
/// # Errors
/// When the bytes do not begin with one.
pub fn overview(r: &mut Reader<'_>) -> Result<Overview, DecodeError> {
    let mut overview: Overview = take(r)?;
    overview.problems = palisade_types::older::health::problems_of_overview(&overview);
    Ok(overview)
}

/// Appends an overview, whom each member reaches, and the problems.
pub fn put_overview_with_problems(w: &mut Writer<'_>, overview: &Overview) {
    put_overview(w, overview);
    overview.members.iter().for_each(|member| member.reaches.put(w));
    put_problems(w, &overview.problems);
}

/// The same with only the reasons that this protocol version knows.
pub fn put_overview_in(w: &mut Writer<'_>, version: u16, overview: &Overview) {
    let mut overview = overview.clone();
    reduce_problems(version, &mut overview.problems);
    put_overview_with_problems(w, &overview);
}

/// Reads what [`put_overview_with_problems`] wrote.
///
/// # Errors
/// When the bytes do not begin with such an overview.
pub fn overview_with_problems(r: &mut Reader<'_>) -> Result<Overview, DecodeError> {
    let mut overview = overview(r)?;
    for member in &mut overview.members {
        member.reaches = take(r)?;
    }
    overview.problems = problems(r)?;
    Ok(overview)
}
