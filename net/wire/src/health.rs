//! A node's health, and lists of problems.

use alloc::vec::Vec;

use palisade_types::health::{Health, Reason, Trouble};
use palisade_types::overview::Overview;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{DecodeError, NodeId, Reader, Writer};

use crate::findings::{overview, put_list, put_overview};
use crate::parts::{put_text, text};
use crate::rows::list;
use crate::{Kind, VERSION_PROBLEMS};

/// The health status for a client of this protocol version. A client fails on a reason that it does not know, so it gets
/// `degraded` with the same text.
pub fn health_for(version: u16, mut health: Health) -> Health {
    let last_known = match version {
        ..8 => Reason::Degraded,
        8 => Reason::Tokens,
        9 | 10 => Reason::Limit,
        _ => return health,
    };
    for trouble in [&mut health.node, &mut health.cluster, &mut health.warning].into_iter().flatten() {
        if trouble.reason as u8 > last_known as u8 {
            trouble.reason = Reason::Degraded;
        }
    }
    health
}

pub(crate) fn has_problems(version: u16, health: &Health) -> bool {
    version >= VERSION_PROBLEMS && !health.problems.is_empty()
}

pub(crate) fn put_health(w: &mut Writer<'_>, version: u16, health: &Health) {
    for trouble in [&health.node, &health.cluster, &health.warning] {
        w.bool(trouble.is_some());
        if let Some(trouble) = trouble {
            w.u8(trouble.reason as u8);
            put_text(w, &trouble.text);
        }
    }
    if has_problems(version, health) {
        put_problems(w, &health.problems);
    }
}

pub(crate) fn health(kind: Kind, r: &mut Reader<'_>) -> Result<Health, DecodeError> {
    let mut health = Health::default();
    (health.node, health.cluster, health.warning) = (trouble(r)?, trouble(r)?, trouble(r)?);
    if kind == Kind::HealthWithProblems {
        health.problems = problems(r)?;
    }
    Ok(health)
}

fn trouble(r: &mut Reader<'_>) -> Result<Option<Trouble>, DecodeError> {
    if !r.bool("presence")? {
        return Ok(None);
    }
    Ok(Some(reason(r)?.because(text(r)?)))
}

fn reason(r: &mut Reader<'_>) -> Result<Reason, DecodeError> {
    let number = r.u8()?;
    let reason = Reason::ALL.iter().find(|reason| **reason as u8 == number);
    reason.copied().ok_or(DecodeError::Unknown { what: "reason", value: number.into() })
}

/// Appends a list of node IDs.
pub fn put_nodes(w: &mut Writer<'_>, nodes: &[NodeId]) {
    put_list(w, nodes, |w, node| w.u32(node.0));
}

/// Reads a list of node IDs.
///
/// # Errors
/// When the bytes do not begin with such a list.
pub fn nodes(r: &mut Reader<'_>) -> Result<Vec<NodeId>, DecodeError> {
    list(r, |r| r.u32().map(NodeId))
}

/// Appends a list of problems.
pub fn put_problems(w: &mut Writer<'_>, problems: &[Problem]) {
    put_list(w, problems, |w, it| {
        w.u8(it.reason as u8);
        w.u8(it.severity as u8);
        [it.subject.node(), it.subject.peer(), it.seen_by].into_iter().for_each(|node| w.opt_node(node));
        w.u64(it.for_ms);
        put_nodes(w, &it.awaited);
        put_text(w, &it.text);
    });
}

/// Reads a list of problems.
///
/// # Errors
/// When the bytes do not begin with such a list.
pub fn problems(r: &mut Reader<'_>) -> Result<Vec<Problem>, DecodeError> {
    list(r, |r| {
        let (reason, number) = (reason(r)?, r.u8()?);
        let severity = Severity::ALL.iter().find(|it| **it as u8 == number);
        let severity = *severity.ok_or(DecodeError::Unknown { what: "severity", value: number.into() })?;
        let subject = match (r.opt_node()?, r.opt_node()?) {
            (None, None) => Subject::Cluster,
            (Some(node), None) => Subject::Node(node),
            (Some(node), Some(peer)) => Subject::Link(node, peer),
            (None, Some(peer)) => return Err(DecodeError::Unknown { what: "link", value: peer.0.into() }),
        };
        let mut it = Problem::new(reason, severity, subject, "");
        (it.seen_by, it.for_ms, it.awaited, it.text) = (r.opt_node()?, r.u64()?, nodes(r)?, text(r)?);
        Ok(it)
    })
}

/// Whether the overview has more than the older frame can carry.
pub(crate) fn has_reports(version: u16, overview: &Overview) -> bool {
    let has_more = || overview.problems != palisade_types::older::health::problems_of_overview(overview);
    version >= VERSION_PROBLEMS && (overview.members.iter().any(|it| it.reaches.is_some()) || has_more())
}

pub(crate) fn overview_form(version: u16, overview: &Overview) -> fn(&mut Writer<'_>, &Overview) {
    if has_reports(version, overview) { put_overview_with_problems } else { put_overview }
}

/// Appends an overview, whom each member reaches, and the problems.
pub fn put_overview_with_problems(w: &mut Writer<'_>, overview: &Overview) {
    put_overview(w, overview);
    overview.members.iter().for_each(|member| w.optional(member.reaches.as_deref(), put_nodes));
    put_problems(w, &overview.problems);
}

/// Reads what [`put_overview_with_problems`] wrote.
///
/// # Errors
/// When the bytes do not begin with such an overview.
pub fn overview_with_problems(r: &mut Reader<'_>) -> Result<Overview, DecodeError> {
    let mut overview = overview(r)?;
    for member in &mut overview.members {
        member.reaches = r.optional(nodes)?;
    }
    overview.problems = problems(r)?;
    Ok(overview)
}
