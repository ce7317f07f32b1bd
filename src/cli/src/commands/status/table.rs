//! `palisade status` for people: the verdict, every member of every shard, and what is not as it should be.

use std::collections::{BTreeMap, BTreeSet};

use palisade_client::{ClusterReport, MemberState, NodeId, NodeStatus, Overview, RestartAdvice, ShardId};
use palisade_types::report::Report;
use palisade_types::{CompactSort, Diagnostic, Explain};

use super::lines::{host_texts, plain_links, recovery};
use super::{problems, restart};
use crate::commands::access;
use crate::commands::each_shard::named;
use crate::connect::endpoint_status::{self, EndpointStatus, Survey};
use crate::connect::shards::told;
use crate::exit::Failure;
use crate::output::Output;
use crate::output::table::{Table, WIDTH, wrap};

/// `surveys` are of some or all of so many shards.
pub(super) fn show(shards: u32, surveys: &[Survey]) -> Result<(), Failure> {
    let of_each = |texts: fn(&Survey) -> Vec<Diagnostic>| {
        let all = told(
            shards,
            surveys.iter().flat_map(|survey| texts(survey).into_iter().map(|text| (survey.shard, text))),
        );
        all.into_iter().map(|text| text.to_string())
    };
    let report = &problems::report(shards, surveys);
    let above = report
        .summary()
        .into_iter()
        .chain(problems::texts(report).into_iter().map(|text| format!("- {text}")));
    let skipped = usize::from(shards == 1);
    let rows = surveys.iter().flat_map(|survey| {
        rows_of(survey).into_iter().map(move |(node, cells)| {
            let may = match node.map(|node| report.restart_advice(node)) {
                Some(RestartAdvice::Safe) => "yes",
                Some(RestartAdvice::Unsafe(_)) => "no",
                _ => "?",
            };
            [vec![survey.shard.to_string()], cells, vec![may.to_owned()]].concat().split_off(skipped)
        })
    });
    // Every shard has revisions of its own. Commands take and show those of the first.
    let access = surveys.iter().find(|survey| survey.shard == ShardId(0));
    let access = access
        .and_then(|survey| survey.seen.iter().filter_map(|seen| seen.access).max())
        .map(access::in_force);
    let cluster =
        surveys.iter().find_map(|survey| Some(cluster_text(survey.cluster.as_ref()?, survey.newest())));
    let below = of_each(|survey| survey.seen.iter().flat_map(|seen| remarks(survey, seen)).collect())
        .chain(restart_lines(report))
        .chain(partial_hosts(surveys))
        .chain(of_each(|survey| host_lines(survey).map(Diagnostic::from).collect()))
        .chain(access)
        .chain(cluster);

    let mut out = Output::new(false);
    above.into_iter().try_for_each(|text| paragraph(&mut out, &text))?;
    let table = Table::new(&HEADINGS[skipped..]).lines(rows.collect());
    out.lines([String::new()].into_iter().chain(table).chain([String::new()]))?;
    below.into_iter().try_for_each(|text| paragraph(&mut out, &text))?;
    out.flush()
}

fn members(survey: &Survey) -> impl Iterator<Item = &MemberState> {
    survey.overview.iter().flat_map(|it| &it.members)
}

fn rows_of(survey: &Survey) -> Vec<(Option<NodeId>, Vec<String>)> {
    let mut rows: Vec<_> = survey.seen.iter().map(|seen| (seen.node, row_of(survey, seen))).collect();
    for member in
        members(survey).filter(|member| survey.seen.iter().all(|seen| seen.node != Some(member.node)))
    {
        rows.extend(survey.overview.as_ref().map(|it| (Some(member.node), row_by_hearsay(it, member))));
    }
    rows.compact_sort_by_key(|(node, _)| (node.is_none(), *node));
    rows
}

/// Why the column `MAY RESTART` does not say yes, once for the nodes that share a reason.
fn restart_lines(report: &Report<'_>) -> impl Iterator<Item = String> {
    let mut nodes: BTreeMap<RestartAdvice, BTreeSet<NodeId>> = BTreeMap::new();
    for member in report.overviews().flat_map(|(_, it)| &it.members) {
        nodes.entry(report.restart_advice(member.node)).or_default().insert(member.node);
    }
    nodes.remove(&RestartAdvice::Safe);
    nodes.into_iter().map(|(advice, nodes)| {
        let numbers: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
        restart::text(&format!("node {}", numbers.join(" or ")), &advice)
    })
}

/// The nodes that are members of only some of the shards that were seen.
fn partial_hosts(surveys: &[Survey]) -> impl Iterator<Item = String> {
    let mut hosts: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
    for survey in surveys {
        members(survey).for_each(|member| hosts.entry(member.node).or_default().push(survey.shard));
    }
    let seen = surveys.iter().filter(|survey| survey.overview.is_some()).count();
    let partial = hosts.into_iter().filter(move |(_, shards)| shards.len() < seen);
    partial.map(|(node, shards)| format!("node {node} hosts only {}", named(&shards)))
}

fn paragraph(out: &mut Output, text: &str) -> Result<(), Failure> {
    let lines = wrap(text, WIDTH - 2).into_iter().enumerate();
    out.lines(lines.map(|(n, line)| format!("{}{line}", if n == 0 { "" } else { "  " })))
}

/// Under the table, a line for each of those texts, with its nodes.
fn host_lines(survey: &Survey) -> impl Iterator<Item = String> {
    let mut nodes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (host, node) in survey.seen.iter().filter_map(|seen| seen.host.as_ref().zip(seen.node)) {
        let texts = host_texts(host).chain(host.history.map(super::history::reach));
        texts.for_each(|text| nodes.entry(text).or_default().push(node.to_string()));
    }
    nodes.into_iter().map(|(text, nodes)| format!("{text} on node {}", nodes.join(", ")))
}

/// Without the first where there is one shard.
const HEADINGS: &[&str] =
    &["SHARD", "NODE", "ADDRESS", "ROLE", "TERM", "APPLIED", "SESSIONS", "KEYS", "LOG MiB", "MAY RESTART"];

/// All cells but the first and the last.
fn cells(node: Option<NodeId>, address: &str, role: &str, status: Option<&NodeStatus>) -> Vec<String> {
    let numbers =
        status.map(|s| [s.term.0, s.applied.0, s.sessions, s.keys, s.log_bytes >> 20].map(|n| n.to_string()));
    let words = [node.map_or("?".to_owned(), |node| node.to_string()), address.to_owned(), role.to_owned()];
    words.into_iter().chain(numbers.unwrap_or_default()).collect()
}

fn row_of(survey: &Survey, seen: &EndpointStatus) -> Vec<String> {
    let role = match &seen.answer {
        Ok(status) if status.repair().is_some() => "repair",
        Ok(status) if members(survey).any(|it| it.node == status.node && !it.votes) => "learner",
        Ok(status) => &status.role,
        Err(error) if error.is_not_allowed() => "not shown",
        Err(_) => "unreachable",
    };
    cells(seen.node, &seen.endpoint, role, seen.answer.as_ref().ok())
}

/// A member that is no endpoint. This client may not be able to reach it, so it is not asked.
fn row_by_hearsay(overview: &Overview, member: &MemberState) -> Vec<String> {
    let role = match member {
        _ if !overview.is_from_leader() => "unknown",
        MemberState { trouble: Some(_), reaches: None, .. } => "down",
        _ if overview.node == member.node => "leader",
        MemberState { votes: true, .. } => "follower",
        _ => "learner",
    };
    cells(Some(member.node), &member.address, role, None)
}

/// What the list of problems does not say about an endpoint.
fn remarks(survey: &Survey, seen: &EndpointStatus) -> impl Iterator<Item = Diagnostic> {
    let status = seen.answer.as_ref().ok();
    let is_listed = seen.is_silent() && seen.node.is_some() && survey.overview.is_some();
    let said = [
        seen.answer
            .as_ref()
            .err()
            .filter(|_| !is_listed)
            .map(|error| endpoint_status::why(&seen.endpoint, error)),
        status.and_then(recovery).map(Diagnostic::from),
        status.filter(|s| knows_version(s) && s.supports > s.version).map(|s| {
            format!("supports cluster version {}, but the cluster is at version {}", s.supports, s.version)
                .into()
        }),
    ];
    let who = seen.node.map_or(seen.endpoint.clone(), |node| format!("node {node}"));
    said.into_iter()
        .flatten()
        .chain(plain_links(seen).map(Diagnostic::from))
        .map(move |text| text.context(&who))
}

/// The cluster version is in the log, so a node knows it only after it has applied the log.
fn knows_version(status: &NodeStatus) -> bool {
    status.applied.0 > 0 && !status.is_recovering() && status.repair().is_none()
}

/// Which cluster it is, under that table.
fn cluster_text(cluster: &ClusterReport, newest: Option<&NodeStatus>) -> String {
    let version = newest
        .filter(|status| knows_version(status))
        .map_or(String::new(), |status| format!(", version {}", status.version));
    format!("cluster {} ({}){version}", cluster.charter.identity(), cluster.charter.name)
}
