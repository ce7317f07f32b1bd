//! `palisade status` for scripts: a line for each shard and endpoint.

use palisade_client::{HostStatus, NodeStatus, Overview, TlsStatus};
use palisade_server::status;
use palisade_tls::expiry;
use serde_json::{Map, Value};

use crate::args::Global;
use crate::commands::access;
use crate::connect::endpoint_status::{self, EndpointStatus, Survey};
use crate::exit::Failure;
use crate::output::Output;
use crate::output::row::{Brief, in_shard, merged, rows};

/// What scripts read.
pub(super) fn print(
    global: &Global,
    shards: u32,
    survey: &Survey,
    deadlocks: Option<[usize; 2]>,
) -> Result<(), Failure> {
    let mut out = Output::new(global.json);
    let shard = survey.shard;
    let label = if shards > 1 { format!("shard {:<2}  ", shard.0) } else { String::new() };
    for seen in survey.seen.iter().filter(|seen| !seen.is_extra) {
        let EndpointStatus { endpoint, host, access, answer, .. } = seen;
        match answer {
            Ok(status) => {
                let text = host
                    .iter()
                    .flat_map(host_texts)
                    .chain(access.map(access::in_force))
                    .chain(seen.troubles().map(|it| it.to_string()))
                    .chain(link_texts(survey, seen))
                    .chain(host.as_ref().and_then(|host| host.history).map(super::history::reach))
                    .fold(as_text(endpoint, status), |line, text| line + "  " + &text);
                let row = merged(NodeJson::new(endpoint, status), SeenJson::new(survey, seen, deadlocks));
                out.line(in_shard(row, shard, shards), || format!("{label}{text}"))?;
            }
            Err(e) => {
                let (error, why) = (e.to_string(), endpoint_status::why(endpoint, e));
                let (row, state) = match e.is_not_allowed() {
                    true => (Brief::Denied { endpoint, reachable: true, allowed: false, error }, ""),
                    false => (Brief::Unreachable { endpoint, reachable: false, error }, "unreachable: "),
                };
                out.line(in_shard(row, shard, shards), || format!("{label}{endpoint:<22} {state}{why}"))?;
            }
        }
    }
    out.flush()
}

/// How a node reaches its disk, and its TLS unless that is off.
pub(super) fn host_texts(host: &HostStatus) -> impl Iterator<Item = String> {
    let tls = host.tls.as_ref().filter(|tls| tls.is_on()).map(|tls| {
        let plain = (!tls.is_required()).then(|| format!("plain clients: {}", tls.plain_clients));
        let end =
            tls.soonest_expiry.as_ref().map(|(_, seconds)| format!("a certificate {}", expiry(*seconds)));
        format!("tls {} ({})", tls.mode, plain.into_iter().chain(end).collect::<Vec<_>>().join(", "))
    });
    [format!("io {} ({})", host.io, host.io_why)].into_iter().chain(tls)
}

/// The links of a node that are down, or plain although it speaks TLS.
fn link_texts(survey: &Survey, seen: &EndpointStatus) -> impl Iterator<Item = String> {
    let links = seen.host.iter().flat_map(|host| host.links.iter().flatten());
    let missed = links.filter(|link| !survey.has_left(link.node));
    missed
        .filter_map(|link| Some(format!("no link to node {}: {}", link.node, link.down.as_ref()?)))
        .chain(plain_links(seen))
}

pub(super) fn plain_links(seen: &EndpointStatus) -> impl Iterator<Item = String> {
    let with_tls = seen.host.iter().filter(|host| host.tls.as_ref().is_some_and(TlsStatus::is_on));
    let links = with_tls.flat_map(|host| host.links.iter().flatten());
    links
        .filter(|link| link.down.is_none() && !link.has_tls)
        .map(|link| format!("plain link to node {}", link.node))
}

rows! {
    /// What a node says of itself.
    struct NodeJson(endpoint: &str, node: &NodeStatus) {
        endpoint: String = endpoint.to_owned(),
        reachable: bool = true,
        recovering: bool = node.is_recovering(),
        ..node: Map<String, Value> = status::fields(node),
    }

    /// What else the survey has found at the node's endpoint.
    struct SeenJson(survey: &Survey, seen: &EndpointStatus, deadlocks: Option<[usize; 2]>) {
        /// The format ID, which a new cluster shares if it is formatted with the same options. The cluster ID is in
        /// `cluster`.
        cluster_id: Option<String> = seen.cluster_id.map(|id| id.to_string()),
        deadlocks: Option<usize> = deadlocks.map(|[certain, _]| certain),
        possible_deadlocks: Option<usize> = deadlocks.map(|[_, possible]| possible),
        access_revision: Option<u64> = seen.access.map(|revision| revision.0),
        summary: Option<String> = survey.overview.as_ref().map(Overview::summary),
        /// An array of Problem objects.
        cluster_problems: Value = status::problems(survey.overview.as_ref().map_or(&survey.reported, |it| &it.problems)),
        ..host: Option<Map<String, Value>> = seen.host.as_ref().map(status::host_fields),
        ..health: Option<Map<String, Value>> = seen.health.as_ref().map(status::health_fields),
    }
}

/// Why the node's figures do not show all that its disk holds.
pub(super) fn recovery(status: &NodeStatus) -> Option<&'static str> {
    status.is_recovering().then_some(match status.leader {
        Some(_) => "recovering: it is applying its log",
        None => "recovering: it needs a leader to apply the rest of its log",
    })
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
        recovery(s).map_or(String::new(), |what| format!("  {what}")),
        s.repair().map_or(String::new(), |what| format!(
            "  in repair, so it neither votes nor counts until a leader has brought it up to date: {what}"
        ))
    )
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
            assert_eq!(serde_json::json!(NodeJson::new("a:1", s))["recovering"], text);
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
