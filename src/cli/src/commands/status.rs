//! `palisade status`: what each endpoint says of itself, and whether the cluster answers as one.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_client::{
    CallError, Client, ClusterReport, HostStatus, MemberState, NodeId, NodeStatus, Overview, TlsStatus,
    Trouble, Verdict,
};
use palisade_server::status;
use palisade_tls::{EXPIRY_WARNING, expiry};
use palisade_types::time::Span;
use serde_json::{Value, json};

use super::access;
use crate::args::Global;
use crate::connect;
use crate::connect::endpoint_status::{self, EndpointStatus, Survey};
use crate::connect::outage;
use crate::exec::terminal;
use crate::exit::{self, Failure};
use crate::output::table::{Table, WIDTH, wrap};
use crate::output::{Output, remark};

/// How long `status` waits for a node that says nothing, if `--timeout` is not shorter.
const STATUS_TIME: Duration = Duration::from_secs(3);

/// Asks every endpoint for itself, and meanwhile the leader for the cluster. Ends with 69 when this client could take no lock.
pub(crate) async fn run(global: &Global) -> Result<u8, Failure> {
    let time = global.timeout.min(STATUS_TIME);
    palisade_dial::look_up(&global.endpoints, global.timeout - time).await;
    let whole = tokio::spawn(ask_leader(connect::quiet_client(global, time)?));
    let survey = endpoint_status::take(&global.endpoints, time).await?;
    match (global.json || !terminal::shows_stdout(), &survey.overview) {
        (false, _) => show(&survey)?,
        (true, overview) => {
            print(global, &survey)?;
            // Stdout has a line for each endpoint, and these may be few.
            if let Some(overview) = overview.as_ref().filter(|it| it.verdict() == Verdict::Degraded) {
                let troubles = overview.members.iter().filter_map(|member| member.trouble.as_deref());
                remark(&format!("{}: {}", overview.summary(), troubles.collect::<Vec<_>>().join(", ")));
            }
        }
    }
    survey.seen.iter().flat_map(expiry_warnings).for_each(|warning| remark(&warning));
    let in_repair = survey.answers().filter(|status| status.repair().is_some()).count();
    if in_repair * 2 >= global.endpoints.len().max(2) {
        remark(&format!(
            "{in_repair} of {} nodes are in repair, and no majority is left to make them whole: see `palisade log \
             inspect` on each, and put back what was lost from a backup",
            global.endpoints.len()
        ));
    }
    if let Some(wrong) = survey.wrong_cluster(connect::meant(global)) {
        return Err(Failure::new(exit::CONFIG, wrong));
    }
    if let Some(refusal) = survey.refusals().next() {
        return Err(connect::failure(refusal));
    }
    // Where nobody is there, nobody has to be waited for.
    let verdict = if survey.answers().next().is_some() { whole.await.ok() } else { None };
    let trouble = match verdict {
        Some(Ok(None)) => return Ok(0),
        Some(Ok(Some(trouble))) => trouble.to_string(),
        unanswered => survey.trouble().unwrap_or_else(|| {
            let leader = survey.newest().and_then(|status| status.leader);
            let leader = leader.map_or(String::new(), |node| format!(", node {node},"));
            let why = unanswered.and_then(Result::err).map_or(String::new(), |error| format!(": {error}"));
            format!("no answer of a quorum through the leader{leader} within {}{why}", Span::from(time))
        }),
    };
    let message = format!("nothing can be locked: {trouble}{}", outage::next_step(global, &survey));
    Err(Failure::new(exit::UNAVAILABLE, message))
}

/// The leader's verdict on the cluster, which a released node does not have. The read finds the leader, and shows that
/// this client can use it.
async fn ask_leader(client: Client) -> Result<Option<Trouble>, CallError> {
    let cluster = match client.locks(None, 1).await {
        Ok(_) | Err(CallError::Refused(_)) => client.health().await.map(|health| health.cluster),
        Err(error) => Err(error),
    };
    match cluster {
        Err(CallError::Refused(_)) => Ok(None),
        cluster => cluster,
    }
}

/// What scripts read.
fn print(global: &Global, survey: &Survey) -> Result<(), Failure> {
    let mut out = Output::new(global.json);
    for seen in &survey.seen {
        let EndpointStatus { endpoint, cluster_id, host, access, health, answer, .. } = seen;
        match answer {
            Ok(status) => out.line(
                || {
                    let mut all = as_json(endpoint, status);
                    all["cluster_id"] = cluster_id.map(|id| id.to_string()).into();
                    all["access_revision"] = access.map(|revision| revision.0).into();
                    let verdict = health.iter().flat_map(status::health_fields);
                    for (name, value) in host.iter().flat_map(status::host_fields).chain(verdict) {
                        all[name] = value;
                    }
                    all
                },
                || {
                    host.iter()
                        .flat_map(host_texts)
                        .chain(access.map(access::in_force))
                        .chain(seen.troubles())
                        .chain(link_texts(seen))
                        .fold(as_text(endpoint, status), |line, text| line + "  " + &text)
                },
            )?,
            Err(e) if e.is_not_allowed() => out.line(
                || json!({ "endpoint": endpoint, "reachable": true, "allowed": false, "error": e.to_string() }),
                || format!("{endpoint:<22} {}", endpoint_status::why(endpoint, e)),
            )?,
            Err(e) => out.line(
                || json!({ "endpoint": endpoint, "reachable": false, "error": e.to_string() }),
                || format!("{endpoint:<22} unreachable: {}", endpoint_status::why(endpoint, e)),
            )?,
        }
    }
    out.flush()
}

/// For people: the verdict, every member, and what is not as it should be.
fn show(survey: &Survey) -> Result<(), Failure> {
    let overview = survey.overview.as_ref();
    let members = || overview.iter().flat_map(|it| &it.members);
    let restart = |node: Option<NodeId>| match overview.zip(node) {
        Some((overview, node)) => {
            may_restart(overview, node, survey).map_or("?", |may| if may { "yes" } else { "no" })
        }
        None => "?",
    };
    let mut rows: Vec<(Option<NodeId>, Vec<String>)> =
        survey.seen.iter().map(|seen| (seen.node, row_of(seen))).collect();
    for member in members().filter(|member| survey.seen.iter().all(|seen| seen.node != Some(member.node))) {
        let leads = overview.is_some_and(|it| it.leader == Some(member.node));
        rows.push((Some(member.node), row_by_hearsay(member, leads)));
    }
    rows.sort_by_key(|(node, _)| (node.is_none(), *node));
    let rows = rows.into_iter().map(|(node, row)| [row, vec![restart(node).to_owned()]].concat());

    let answering = || format!("{} of {} endpoints answer", survey.answers().count(), survey.seen.len());
    let verdict = overview.map_or_else(answering, Overview::summary);
    let troubles =
        overview.iter().flat_map(|it| &it.trouble).chain(members().flat_map(|member| &member.trouble));
    let access = survey.seen.iter().filter_map(|seen| seen.access).max().map(access::in_force);
    let cluster = survey.cluster.as_ref().map(|cluster| cluster_text(cluster, survey.newest()));
    let above = [verdict].into_iter().chain(troubles.cloned());
    let below = survey.seen.iter().flat_map(remarks).chain(host_lines(survey)).chain(access).chain(cluster);

    let mut out = Output::new(false);
    above.into_iter().try_for_each(|text| paragraph(&mut out, &text))?;
    out.lines(
        [String::new()].into_iter().chain(Table::new(HEADINGS).lines(rows.collect())).chain([String::new()]),
    )?;
    below.into_iter().try_for_each(|text| paragraph(&mut out, &text))?;
    out.flush()
}

/// The leader notices a node that hangs only after seconds. So no endpoint that has just been silent is counted on.
fn may_restart(overview: &Overview, node: NodeId, survey: &Survey) -> Option<bool> {
    let member = overview.members.iter().find(|member| member.node == node)?;
    let is_silent = |seen: &&EndpointStatus| seen.answer.as_ref().is_err_and(|error| !error.is_not_allowed());
    let silent: Vec<NodeId> = survey.seen.iter().filter(is_silent).filter_map(|seen| seen.node).collect();
    let mut doubted = overview.clone();
    for other in doubted.members.iter_mut().filter(|other| other.node != node && silent.contains(&other.node))
    {
        other.trouble.get_or_insert_default();
    }
    Some(doubted.can_spare(member))
}

fn paragraph(out: &mut Output, text: &str) -> Result<(), Failure> {
    let lines = wrap(text, WIDTH - 2).into_iter().enumerate();
    out.lines(lines.map(|(n, line)| format!("{}{line}", if n == 0 { "" } else { "  " })))
}

/// How a node reaches its disk, and its TLS unless that is off.
fn host_texts(host: &HostStatus) -> impl Iterator<Item = String> {
    let tls = host.tls.as_ref().filter(|tls| tls.is_on()).map(|tls| {
        let plain = (!tls.is_required()).then(|| format!("plain clients: {}", tls.plain_clients));
        let end =
            tls.soonest_expiry.as_ref().map(|(_, seconds)| format!("a certificate {}", expiry(*seconds)));
        format!("tls {} ({})", tls.mode, plain.into_iter().chain(end).collect::<Vec<_>>().join(", "))
    });
    [format!("io {} ({})", host.io, host.io_why)].into_iter().chain(tls)
}

fn expiry_warnings(seen: &EndpointStatus) -> Vec<String> {
    let Some((HostStatus { tls: Some(tls), links, .. }, node)) = seen.host.as_ref().zip(seen.node) else {
        return Vec::new();
    };
    // A released node does not know lifetimes.
    let is_near =
        |(_, seconds): &&(String, i64)| links.is_none() && *seconds <= EXPIRY_WARNING.as_secs().cast_signed();
    let warning = |(which, seconds): &(String, i64)| {
        format!(
            "warning: on node {node}, the {which} {}: replace it in its file; no restart is needed",
            expiry(*seconds)
        )
    };
    tls.due.iter().chain(tls.soonest_expiry.iter().filter(is_near)).map(warning).collect()
}

/// The links of a node that are down, or plain although it speaks TLS.
fn link_texts(seen: &EndpointStatus) -> impl Iterator<Item = String> {
    let speaks_tls = seen.host.as_ref().and_then(|host| host.tls.as_ref()).is_some_and(TlsStatus::is_on);
    seen.host.iter().flat_map(|host| host.links.iter().flatten()).filter_map(move |link| match &link.down {
        Some(why) => Some(format!("no link to node {}: {why}", link.node)),
        None => (speaks_tls && !link.has_tls).then(|| format!("plain link to node {}", link.node)),
    })
}

/// Under the table, a line for each of those texts, with its nodes.
fn host_lines(survey: &Survey) -> impl Iterator<Item = String> {
    let mut nodes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (host, node) in survey.seen.iter().filter_map(|seen| seen.host.as_ref().zip(seen.node)) {
        host_texts(host).for_each(|text| nodes.entry(text).or_default().push(node.to_string()));
    }
    nodes.into_iter().map(|(text, nodes)| format!("{text} on node {}", nodes.join(", ")))
}

/// What a node says of itself, as an object.
fn as_json(endpoint: &str, s: &NodeStatus) -> Value {
    let mut all = status::fields(s);
    all.insert("endpoint".to_owned(), endpoint.into());
    all.insert("reachable".to_owned(), true.into());
    all.insert("recovering".to_owned(), s.is_recovering().into());
    Value::Object(all)
}

/// What a node says of itself, for people.
fn as_text(endpoint: &str, s: &NodeStatus) -> String {
    let leader = s.leader.map_or("none".to_owned(), |l| format!("node {l}"));
    format!(
        "{endpoint:<22} node {}  {:<9} term {}  leader {leader}  log {} durable {} commit {} applied {}  \
         sessions {}  keys {}  log {} MiB  snapshot {}  boot {}  cluster {}  version {}{}{}{}",
        s.node,
        s.repair().map_or(s.role.as_str(), |_| "repair"),
        s.term,
        s.last,
        s.durable,
        s.commit,
        s.applied,
        s.sessions,
        s.keys,
        s.log_bytes >> 20,
        s.snapshot,
        s.boot,
        s.cluster.map_or("not known".to_owned(), |c| c.to_string()),
        s.version,
        if s.supports == s.version { String::new() } else { format!(" (supports {})", s.supports) },
        if s.is_recovering() { "  recovering: it is applying its log" } else { "" },
        s.repair().map_or(String::new(), |what| format!(
            "  in repair, so it neither votes nor counts until a leader has brought it up to date: {what}"
        ))
    )
}

const HEADINGS: &[&str] =
    &["NODE", "ADDRESS", "ROLE", "TERM", "APPLIED", "SESSIONS", "KEYS", "LOG MiB", "MAY RESTART"];

/// All cells but the last.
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
fn remarks(seen: &EndpointStatus) -> impl Iterator<Item = String> {
    let status = seen.answer.as_ref().ok();
    let said = [
        seen.answer.as_ref().err().map(|error| endpoint_status::why(&seen.endpoint, error)),
        status.filter(|s| s.is_recovering()).map(|_| "recovering: it is applying its log".to_owned()),
        status.and_then(NodeStatus::repair).map(|what| {
            format!("it neither votes nor counts until a leader has brought it up to date: {what}")
        }),
        status
            .filter(|s| s.supports > s.version)
            .map(|s| format!("it supports version {} of the cluster, which is at {}", s.supports, s.version)),
    ];
    let who = seen.node.map_or(seen.endpoint.clone(), |node| format!("node {node}"));
    said.into_iter()
        .flatten()
        .chain(seen.troubles())
        .chain(link_texts(seen))
        .map(move |text| format!("{who}: {text}"))
}

/// Which cluster it is, under that table.
fn cluster_text(cluster: &ClusterReport, newest: Option<&NodeStatus>) -> String {
    let version = newest.map_or(String::new(), |status| format!(", version {}", status.version));
    format!("cluster {} ({}){version}", cluster.charter.identity(), cluster.charter.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::LogIndex;

    #[test]
    fn a_node_that_applies_its_log_says_so() {
        let mut status = NodeStatus {
            node: palisade_types::NodeId(1),
            role: "follower".to_owned(),
            term: palisade_types::Term(4),
            leader: None,
            last: LogIndex(90_000),
            durable: LogIndex(90_000),
            commit: LogIndex(0),
            applied: LogIndex(0),
            sessions: 0,
            keys: 0,
            log_bytes: 1 << 20,
            snapshot: LogIndex(9),
            boot: 2,
            cluster: Some(palisade_types::ClusterIdentity(0xc0_ffee)),
            version: palisade_types::ClusterVersion(1),
            supports: palisade_types::ClusterVersion(2),
        };
        let recovering = |s: &NodeStatus| {
            let text = as_text("a:1", s).contains("recovering");
            assert_eq!(as_json("a:1", s)["recovering"], text);
            text
        };
        assert!(recovering(&status), "what is committed is not known yet");
        status.commit = LogIndex(90_000);
        status.applied = LogIndex(40_000);
        assert!(recovering(&status), "far behind");
        status.applied = LogIndex(89_999);
        assert!(!recovering(&status));
        (status.last, status.commit, status.applied) = (LogIndex(0), LogIndex(0), LogIndex(0));
        assert!(!recovering(&status), "a new node has nothing to recover");
    }
}
