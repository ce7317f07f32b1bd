//! A node's health, the overview of a cluster, and lists of problems.

use alloc::vec::Vec;

use palisade_types::layout::Field;
use palisade_types::overview::Overview;
use palisade_types::problem::Problem;
use palisade_types::{DecodeError, Reader, Writer};

use crate::parts::take;

/// Appends a list of problems.
pub fn put_problems(w: &mut Writer<'_>, problems: &[Problem]) {
    w.u32(problems.len() as u32);
    problems.iter().for_each(|problem| problem.put(w));
}

/// Reads a list of problems.
///
/// # Errors
/// When the bytes do not begin with such a list.
pub fn problems(r: &mut Reader<'_>) -> Result<Vec<Problem>, DecodeError> {
    take(r)
}

/// Whether the overview has more than `OverviewIs` can carry.
pub(crate) fn has_reports(overview: &Overview) -> bool {
    let has_more = || overview.problems != overview.implied_problems();
    overview.members.iter().any(|it| it.reaches.is_some()) || has_more()
}

/// Appends an overview, as it stands in a reply and in a message to a peer.
pub(crate) fn put_overview(w: &mut Writer<'_>, overview: &Overview) {
    overview.put(w);
}

/// Reads an overview that has no list of problems, and derives that list.
///
/// # Errors
/// When the bytes do not begin with one.
pub(crate) fn overview(r: &mut Reader<'_>) -> Result<Overview, DecodeError> {
    let mut overview: Overview = take(r)?;
    overview.problems = overview.implied_problems();
    Ok(overview)
}

/// Appends an overview, whom each member reaches, and the problems.
pub fn put_overview_with_problems(w: &mut Writer<'_>, overview: &Overview) {
    put_overview(w, overview);
    overview.members.iter().for_each(|member| member.reaches.put(w));
    put_problems(w, &overview.problems);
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
