//! `palisade status` for scripts: a line for each shard and endpoint.

use palisade_client::{HostStatus, NodeStatus, TlsStatus};
use palisade_server::status;
use palisade_tls::expiry;
use serde_json::{Value, json};

use crate::args::Global;
use crate::commands::access;
use crate::connect::endpoint_status::{self, EndpointStatus, Survey};
use crate::exit::Failure;
use crate::output::Output;

/// What scripts read.
pub(super) fn print(
    global: &Global,
    shards: u32,
    survey: &Survey,
    deadlocks: Option<[usize; 2]>,
) -> Result<(), Failure> {
    let mut out = Output::new(global.json);
    let mut line = |json: &dyn Fn() -> Value, text: &dyn Fn() -> String| {
        let object = || {
            let mut all = json();
            if shards > 1 {
                all["shard"] = survey.shard.0.into();
            }
            all
        };
        out.line(
            object,
            || if shards > 1 { format!("shard {:<2}  {}", survey.shard.0, text()) } else { text() },
        )
    };
    for seen in &survey.seen {
        let EndpointStatus { endpoint, cluster_id, host, access, health, answer, .. } = seen;
        match answer {
            Ok(status) => line(
                &|| {
                    let mut all = as_json(endpoint, status);
                    all["cluster_id"] = cluster_id.map(|id| id.to_string()).into();
                    all["deadlocks"] = deadlocks.map(|[certain, _]| certain).into();
                    all["possible_deadlocks"] = deadlocks.map(|[_, possible]| possible).into();
                    all["access_revision"] = access.map(|revision| revision.0).into();
                    let verdict = health.iter().flat_map(status::health_fields);
                    for (name, value) in host.iter().flat_map(status::host_fields).chain(verdict) {
                        all[name] = value;
                    }
                    all
                },
                &|| {
                    host.iter()
                        .flat_map(host_texts)
                        .chain(access.map(access::in_force))
                        .chain(seen.troubles())
                        .chain(link_texts(seen))
                        .chain(host.as_ref().and_then(|host| host.history).map(super::history::reach))
                        .fold(as_text(endpoint, status), |line, text| line + "  " + &text)
                },
            )?,
            Err(e) if e.is_not_allowed() => line(
                &|| json!({ "endpoint": endpoint, "reachable": true, "allowed": false, "error": e.to_string() }),
                &|| format!("{endpoint:<22} {}", endpoint_status::why(endpoint, e)),
            )?,
            Err(e) => line(
                &|| json!({ "endpoint": endpoint, "reachable": false, "error": e.to_string() }),
                &|| format!("{endpoint:<22} unreachable: {}", endpoint_status::why(endpoint, e)),
            )?,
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
pub(super) fn link_texts(seen: &EndpointStatus) -> impl Iterator<Item = String> {
    let speaks_tls = seen.host.as_ref().and_then(|host| host.tls.as_ref()).is_some_and(TlsStatus::is_on);
    seen.host.iter().flat_map(|host| host.links.iter().flatten()).filter_map(move |link| match &link.down {
        Some(why) => Some(format!("no link to node {}: {why}", link.node)),
        None => (speaks_tls && !link.has_tls).then(|| format!("plain link to node {}", link.node)),
    })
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
