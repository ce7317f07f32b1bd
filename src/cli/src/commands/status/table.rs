//! `palisade status` for people: the verdict, every member of every shard, and what is not as it should be.

use std::collections::BTreeMap;

use palisade_client::{ClusterReport, HealthStatus, MemberState, NodeId, NodeStatus, Overview, ShardId};

use super::lines::{host_texts, link_texts, recovery};
use crate::commands::access;
use crate::commands::each_shard::named;
use crate::connect::endpoint_status::{self, EndpointStatus, Survey};
use crate::connect::shards::{grouped, told};
use crate::exit::Failure;
use crate::output::Output;
use crate::output::table::{Table, WIDTH, wrap};

/// `surveys` are of some or all of so many shards.
pub(super) fn show(shards: u32, surveys: &[Survey]) -> Result<(), Failure> {
    let of_each = |texts: fn(&Survey) -> Vec<String>| {
        told(
            shards,
            surveys.iter().flat_map(|survey| texts(survey).into_iter().map(|text| (survey.shard, text))),
        )
    };
    let above = verdicts(shards, surveys).into_iter().chain(of_each(troubles));
    let skipped = usize::from(shards == 1);
    let rows = surveys.iter().flat_map(|survey| {
        rows_of(survey).into_iter().map(move |(node, cells)| {
            let may = node.and_then(|node| may_restart(shards, surveys, node));
            let may = may.map_or("?", |may| if may { "yes" } else { "no" });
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
    let below = (of_each(|survey| survey.seen.iter().flat_map(|seen| remarks(survey, seen)).collect())
        .into_iter())
    .chain(partial_hosts(surveys))
    .chain(of_each(|survey| host_lines(survey).collect()))
    .chain(access)
    .chain(cluster);

    let mut out = Output::new(false);
    above.into_iter().try_for_each(|text| paragraph(&mut out, &text))?;
    let table = Table::new(&HEADINGS[skipped..]).lines(rows.collect());
    out.lines([String::new()].into_iter().chain(table).chain([String::new()]))?;
    below.into_iter().try_for_each(|text| paragraph(&mut out, &text))?;
    out.flush()
}

/// A line for each state that shards are in, the worst first.
fn verdicts(shards: u32, surveys: &[Survey]) -> Vec<String> {
    let mut surveys: Vec<&Survey> = surveys.iter().collect();
    surveys.sort_by_key(|survey| match survey.overview.as_ref().map(Overview::verdict) {
        Some(HealthStatus::Healthy) => 2,
        Some(HealthStatus::Degraded) => 1,
        _ => 0,
    });
    let summary = |survey: &Survey| {
        let answering = || format!("{} of {} endpoints answer", survey.answers().count(), survey.seen.len());
        (survey.shard, survey.overview.as_ref().map_or_else(answering, Overview::summary))
    };
    let line = |(summary, of): (String, Vec<ShardId>)| match shards {
        1 => summary,
        _ if of.len() == shards as usize => format!("{summary} in all {shards} shards"),
        _ => format!("{summary} in {}", named(&of)),
    };
    grouped(surveys.into_iter().map(summary)).into_iter().map(line).collect()
}

fn members(survey: &Survey) -> impl Iterator<Item = &MemberState> {
    survey.overview.iter().flat_map(|it| &it.members)
}

fn troubles(survey: &Survey) -> Vec<String> {
    let own = survey.overview.iter().flat_map(|it| &it.trouble);
    own.chain(members(survey).flat_map(|member| &member.trouble))
        .map(String::as_str)
        .map(without_own_hint)
        .collect()
}

/// A node's text may advise the command that is showing it.
fn without_own_hint(text: &str) -> String {
    text.split_once("; hint: run `palisade status`").map_or(text, |(statement, _)| statement).to_owned()
}

fn rows_of(survey: &Survey) -> Vec<(Option<NodeId>, Vec<String>)> {
    let mut rows: Vec<_> = survey.seen.iter().map(|seen| (seen.node, row_of(seen))).collect();
    for member in
        members(survey).filter(|member| survey.seen.iter().all(|seen| seen.node != Some(member.node)))
    {
        let leads = survey.overview.as_ref().is_some_and(|it| it.leader == Some(member.node));
        rows.push((Some(member.node), row_by_hearsay(member, leads)));
    }
    rows.sort_by_key(|(node, _)| (node.is_none(), *node));
    rows
}

/// One process runs all shards of a node, so each must be able to spare it. Of a shard that was not seen, nobody knows.
fn may_restart(shards: u32, surveys: &[Survey], node: NodeId) -> Option<bool> {
    let said: Vec<bool> = surveys.iter().filter_map(|survey| can_spare(survey, node)).collect();
    let are_all_seen = surveys.iter().filter(|survey| survey.overview.is_some()).count() == shards as usize;
    if said.contains(&false) { Some(false) } else { (are_all_seen && !said.is_empty()).then_some(true) }
}

/// The leader notices a node that hangs only after seconds. So no endpoint that has just been silent is counted on.
fn can_spare(survey: &Survey, node: NodeId) -> Option<bool> {
    let member = members(survey).find(|member| member.node == node)?;
    let silent: Vec<NodeId> =
        survey.seen.iter().filter(|seen| seen.is_silent()).filter_map(|seen| seen.node).collect();
    let mut doubted = survey.overview.clone()?;
    for other in doubted.members.iter_mut().filter(|other| other.node != node && silent.contains(&other.node))
    {
        other.trouble.get_or_insert_default();
    }
    Some(doubted.can_spare(member))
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

fn row_of(seen: &EndpointStatus) -> Vec<String> {
    let role = match &seen.answer {
        Ok(status) => status.repair().map_or(status.role.as_str(), |_| "repair"),
        Err(error) if error.is_not_allowed() => "not shown",
        Err(_) => "unreachable",
    };
    cells(seen.node, &seen.endpoint, role, seen.answer.as_ref().ok())
}

/// A member that is no endpoint. This client may not be able to reach it, so it is not asked.
fn row_by_hearsay(member: &MemberState, leads: bool) -> Vec<String> {
    let role = match member {
        MemberState { trouble: Some(_), .. } => "down",
        _ if leads => "leader",
        MemberState { votes: true, .. } => "follower",
        _ => "learner",
    };
    cells(Some(member.node), &member.address, role, None)
}

/// What is not as it should be at an endpoint.
fn remarks(survey: &Survey, seen: &EndpointStatus) -> impl Iterator<Item = String> {
    let status = seen.answer.as_ref().ok();
    let said = [
        seen.answer.as_ref().err().map(|error| endpoint_status::why(&seen.endpoint, error)),
        status.and_then(recovery).map(str::to_owned),
        status
            .and_then(NodeStatus::repair)
            .map(|what| format!("in repair, so it does not count toward the quorum: {what}")),
        status.filter(|s| knows_version(s) && s.supports > s.version).map(|s| {
            format!("supports cluster version {}, but the cluster is at version {}", s.supports, s.version)
        }),
    ];
    let who = seen.node.map_or(seen.endpoint.clone(), |node| format!("node {node}"));
    said.into_iter()
        .flatten()
        .chain(seen.troubles())
        .chain(link_texts(survey, seen))
        .map(move |text| format!("{who}: {text}"))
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
