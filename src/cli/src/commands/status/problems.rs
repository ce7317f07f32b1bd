//! The list of problems that `palisade status` shows. The command is one more observer: it knows whom it cannot reach, and
//! it carries the reports of nodes that cannot send them to the leader.

use palisade_client::{Client, Problem, Reason, Severity, ShardId, Subject};
use palisade_types::report::Report;
use palisade_types::time::Span;
use palisade_types::{Diagnostic, Explain};

use crate::commands::each_shard::named;
use crate::connect::endpoint_status::{self, Survey};
use crate::connect::shards::{self, Access};
use crate::exit::Failure;

/// Adds what this command has seen to the overview. `outage` says why no lock can be taken, if the nodes confirm that.
pub(super) fn add_own_view(survey: &mut Survey, outage: Option<&Diagnostic>) {
    let Some(overview) = &mut survey.overview else {
        return survey.reported = survey.seen.iter().flat_map(|seen| seen.problems()).collect();
    };
    for (seen, node) in survey.seen.iter().filter_map(|seen| Some((seen, seen.node?))) {
        if let Some(links) = seen.host.as_ref().and_then(|host| host.links.as_ref()) {
            // A node's own answer is newer than the report that another node has from it.
            if let Some(member) =
                overview.members.iter_mut().find(|it| it.node == node && node != overview.node)
            {
                member.reaches = None;
                overview.problems.retain(|it| it.seen_by != Some(node));
            }
            let problems = seen.problems();
            let is_down = |peer| {
                problems.iter().any(|it| it.subject.peer() == Some(peer) && it.severity > Severity::Warning)
            };
            overview.add_report(
                node,
                links.iter().map(|link| link.node).filter(|peer| !is_down(*peer)).collect(),
                &problems,
            );
        }
        let Some(error) = seen.answer.as_ref().err().filter(|_| seen.is_silent()) else { continue };
        let why = endpoint_status::why(&seen.endpoint, error);
        let text = why.context(format!("this client cannot reach node {node} at {}", seen.endpoint));
        if !overview.is_from_leader() {
            let member = overview.members.iter_mut().filter(|it| it.node == node);
            member.for_each(|it| it.trouble = Some(text.clone()));
        }
        overview.problems.push(Problem::new(
            Reason::Unreachable,
            Severity::Degraded,
            Subject::Node(node),
            text,
        ));
    }
    if let Some(why) = outage.filter(|_| overview.trouble.is_none() && overview.is_from_leader()) {
        overview.trouble = Some(why.clone());
        overview.problems.push(Problem::new(Reason::NoQuorum, Severity::Down, Subject::Cluster, why));
    }
    if let Some(why) = &survey.own_failure {
        let text = why.context("this client cannot take a lock");
        overview.problems.push(Problem::new(Reason::Unreachable, Severity::Degraded, Subject::Cluster, text));
    }
    overview.sort_problems();
}

/// Adds the differences between the serving shards. A node compares only the shards that it hosts.
pub(super) async fn compare_shards(
    client: &Client,
    serving: Vec<ShardId>,
    surveys: &mut [Survey],
) -> Result<(), Failure> {
    let read = |shard| {
        let client = client.shard(shard);
        async move { (shard, tokio::join!(Access::read(&client), client.limits())) }
    };
    let (mut policies, mut limits) = (Vec::new(), Vec::new());
    for (shard, (access, report)) in shards::each(serving.into_iter().map(read)).await? {
        policies.extend(access.ok().map(|access| (shard, access)));
        limits.extend(report.ok().map(|report| (shard, report.value)));
    }
    let mut found = shards::differing_limits(&limits);
    found.extend(shards::differing_access(&policies));
    let readable = policies.iter().filter(|(_, it)| !it.is_hidden()).count().min(limits.len());
    // What this command has just read is newer than the nodes' reports.
    let has_read_all = readable == client.shards().await? as usize;
    for overview in surveys.iter_mut().filter_map(|survey| survey.overview.as_mut()) {
        let is_replaced = |it: &Problem| has_read_all || found.iter().any(|own| own.text == it.text);
        overview.problems.retain(|it| it.reason != Reason::ShardsDiffer || !is_replaced(it));
        overview.problems.extend(found.iter().cloned());
    }
    Ok(())
}

/// The report on these surveys, of some or all of so many shards.
pub(super) fn report(shards: u32, surveys: &[Survey]) -> Report<'_> {
    Report {
        shards,
        sights: surveys.iter().map(|survey| (survey.shard, survey.sight())).collect(),
        host: None,
    }
}

/// A text for each problem of these shards, the worst first.
pub(super) fn texts(report: &Report<'_>) -> Vec<Diagnostic> {
    let text = |(it, of): (&Problem, Vec<ShardId>)| {
        let place =
            if of.len() == report.shards as usize { String::new() } else { format!("{}: ", named(&of)) };
        let by = it.seen_by.filter(|_| !it.is_own()).map(|node| format!("seen by node {node}"));
        let time = (it.for_ms >= 1_000).then(|| format!("for {}", Span(it.for_ms)));
        let facts: Vec<String> = [it.reason.word().to_owned()].into_iter().chain(by).chain(time).collect();
        // The hint for a missing leader is to run this command.
        let hints = it.text.hints().iter().filter(|_| it.reason != Reason::NoLeader);
        format!("{place}{}: {} [{}]", it.severity.word().replace('_', " "), it.cause(), facts.join(", "))
            .with_hints(hints)
    };
    report.problems().into_iter().map(text).collect()
}
