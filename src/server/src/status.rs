//! What a node says of itself, as JSON: for its administration port and for `palisade status`.

use palisade_types::health::{Health, Trouble};
use palisade_types::problem::Problem;
use palisade_types::reply::{Difference, HostStatus, LinkStatus, NodeStatus};
use palisade_types::{Diagnostic, Explain};
use serde_json::{Map, Value, json};

/// The fields that say how a node uses its host.
///
/// - `io`, `io_why`: How the node writes to disk, and why.
/// - `tls`, `plain_clients`: The TLS mode, and the number of clients without TLS.
/// - `certificate_expires_seconds`: The time until the first certificate expires, or null.
/// - `links`: An array with each peer's `node`, whether the link has `tls`, and why it is `down` or null.
/// - `differences`: An array of settings that differ between nodes, each with `setting`, `nodes` and `text`.
/// - `history`: Null, or the history's `bytes`, `reach_seconds` and `notable_reach_seconds`, whether it is `copying`,
///   and why it has `stopped` or null.
pub fn host_fields(host: &HostStatus) -> Map<String, Value> {
    let mut fields = vec![("io", json!(host.io)), ("io_why", json!(host.io_why))];
    if let Some(tls) = &host.tls {
        let seconds = tls.soonest_expiry.as_ref().map(|(_, seconds)| seconds);
        fields.extend([
            ("tls", json!(tls.mode)),
            ("plain_clients", json!(tls.plain_clients)),
            ("certificate_expires_seconds", json!(seconds)),
        ]);
    }
    let link = |link: &LinkStatus| {
        let down = link.down.as_ref().map(Diagnostic::to_string);
        json!({ "node": link.node.0, "tls": link.has_tls, "down": down })
    };
    fields.extend(host.links.as_ref().map(|links| ("links", links.iter().map(link).collect())));
    let difference = |it: &Difference| {
        let nodes: Vec<u32> = it.nodes.iter().map(|node| node.0).collect();
        json!({ "setting": it.setting, "nodes": nodes, "text": it.text })
    };
    fields.push(("differences", host.differences.iter().map(difference).collect()));
    let history = host.history.map(|it| {
        json!({
            "bytes": it.bytes,
            "reach_seconds": it.reach_s,
            "notable_reach_seconds": it.notable_reach_s,
            "copying": it.is_copying,
            "stopped": it.stopped.map(|why| why.word()),
        })
    });
    fields.push(("history", history.into()));
    fields.into_iter().map(|(name, value)| (name.into(), value)).collect()
}

/// The fields of a health status.
///
/// - `ready`: Whether the node can serve clients.
/// - `health`: An object with `node`, `cluster` and `warning`. Each is null, or has a `reason` and a `text`.
/// - `problems`: An array of Problem objects.
pub fn health_fields(health: &Health) -> Map<String, Value> {
    let of = |trouble: &Option<Trouble>| {
        json!(trouble.as_ref().map(|it| json!({ "reason": it.reason.word(), "text": it.text.to_string() })))
    };
    let parts =
        json!({ "node": of(&health.node), "cluster": of(&health.cluster), "warning": of(&health.warning) });
    Map::from_iter([
        ("ready".into(), health.trouble().is_none().into()),
        ("health".into(), parts),
        ("problems".into(), problems(&health.problems)),
    ])
}

/// A list of problems, in the form of the HTTP API.
pub fn problems(problems: &[Problem]) -> Value {
    problems.iter().map(|it| json!(palisade_proxy::ProblemRow::new(None, it))).collect()
}

/// The warning for a certificate that has `seconds` left.
pub fn expiry_warning(which: &str, seconds: i64) -> Diagnostic {
    format!("the {which} {}", palisade_tls::expiry(seconds))
        .hint("replace the certificate in its file. No restart is needed")
}

/// The fields that both the admin port and `palisade status` show.
///
/// - `node`, `role`, `term`, `leader`: The node's ID, role and term, and the ID of its leader or null.
/// - `repair`: Why the node is in repair, or null.
/// - `last`, `durable`, `commit`, `applied`, `snapshot`: The last log index that the node has received, synced,
///   committed, applied and put in a snapshot.
/// - `sessions`, `keys`, `log_bytes`: The size of the state and the log.
/// - `boot`: How often the node has started.
/// - `cluster`: The cluster ID, which is the value for `PALISADE_CLUSTER_ID`.
/// - `version`, `supports`: The cluster version in use, and the highest that the node supports.
pub fn fields(s: &NodeStatus) -> Map<String, Value> {
    let fields = json!({
        "node": s.node.0,
        "role": s.repair().map_or(s.role.as_str(), |_| "repair"),
        "repair": s.repair(),
        "term": s.term.0,
        "leader": s.leader.map(|leader| leader.0),
        "last": s.last.0,
        "durable": s.durable.0,
        "commit": s.commit.0,
        "applied": s.applied.0,
        "sessions": s.sessions,
        "keys": s.keys,
        "log_bytes": s.log_bytes,
        "snapshot": s.snapshot.0,
        "boot": s.boot,
        "cluster": s.cluster.map(|cluster| cluster.to_string()),
        "version": s.version.0,
        "supports": s.supports.0,
    });
    match fields {
        Value::Object(fields) => fields,
        _ => unreachable!("an object was written"),
    }
}
