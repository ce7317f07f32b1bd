//! Death reports over HTTP. `secured.rs` has the permissions.

use std::net::TcpStream;

use palisade_types::Cursor;
use serde_json::{Value, json};

use super::kit::{Caller, Proxy};
use super::ties::renewal;
use crate::shards::http::four_shards;
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster};

pub(super) const REPORT: &str = "/v1/sessions/report-dead";

/// Opens a session that has a part in every shard.
fn open(proxy: &Proxy, owner: &str, incarnation: &str) -> Value {
    let request = json!({"owner": owner, "incarnation": incarnation, "ttl_ms": 300_000});
    proxy.post("/v1/sessions/open", &request).ok()["session"].take()
}

fn parts_of(proxy: &Proxy, incarnation: &str) -> Value {
    let listed = proxy.post("/v1/sessions/list", &json!({})).ok();
    let its =
        listed["items"].as_array().expect("rows").iter().filter(|row| row["incarnation"] == incarnation);
    let mut ids: Vec<_> = its.map(|row| row["session_id"].as_str().expect("an ID")).collect();
    ids.sort_unstable();
    json!(ids)
}

fn cutoff(proxy: &Proxy) -> String {
    proxy.post("/v1/sessions/cutoff", &json!({})).ok()["as_of"].as_str().expect("a cutoff").to_owned()
}

#[test]
fn a_death_report_ends_the_dead_in_every_shard_and_nobody_else() {
    let _one = one_cluster();
    for start in [super::cluster, || four_shards("")] {
        let cluster = start();
        let proxy = Proxy::start(&cluster, "a", "");
        a_report_by_id_ends_all_parts(&cluster, &proxy);
        a_report_by_owner_spares_namesakes_and_successors(&proxy);
        a_report_lifts_a_quarantine(&cluster, &proxy);
        a_rejected_report_ends_nothing(&cluster, &proxy);
    }
}

fn a_report_by_id_ends_all_parts(cluster: &Cluster, proxy: &Proxy) {
    let (session, parts) = (open(proxy, "single", "only"), parts_of(proxy, "only"));
    let report = json!({"session_id": parts[0], "evidence": "powered off", "by": "fencer"});
    for _attempt in 0..2 {
        assert_eq!(proxy.post(REPORT, &report).ok()["ended"], parts);
    }
    let ended = proxy.post("/v1/sessions/renew", &json!({"session": session})).is(410, "session_ended");
    assert_eq!(ended["cause"], "reported_dead");
    let acts = cluster.prints("palisade acts");
    has(&acts, "fencer");
    assert_eq!(Some(acts.matches("powered off").count()), parts.as_array().map(Vec::len), "{acts}");
}

fn a_report_by_owner_spares_namesakes_and_successors(proxy: &Proxy) {
    let (dead, parts) = (open(proxy, "worker", "a"), parts_of(proxy, "a"));
    let (namesake, other) = (open(proxy, "worker", "b"), open(proxy, "worker-2", "a"));
    let mut report = json!({"owner": "worker", "as_of": cutoff(proxy), "evidence": "the pod is gone"});
    let successor = open(proxy, "worker", "a");
    assert_eq!(proxy.post(REPORT, &report).is(400, "bad_request")["field"], "incarnation");
    report["incarnation"] = "a".into();
    assert_eq!(proxy.post(REPORT, &report).ok()["ended"], parts);
    assert_eq!(proxy.post(REPORT, &report).ok()["ended"], json!([]));
    assert_eq!([dead, namesake, other, successor].map(|it| renewal(proxy, &it)), [410, 200, 200, 200]);
}

fn a_report_lifts_a_quarantine(cluster: &Cluster, proxy: &Proxy) {
    let open = json!({"owner": "tape", "incarnation": "robot", "ttl_ms": 300_000});
    let claim = json!({"key": "tape", "advisory": true, "quarantine": true, "open": open});
    proxy.post("/v1/locks/acquire", &claim).ok();
    cluster.prints(&format!("palisade evict {} --reason test", parts_of(proxy, "robot")[0]));
    proxy.post(REPORT, &json!({"owner": "tape", "as_of": cutoff(proxy), "evidence": "test"})).ok();
    proxy.post("/v1/locks/acquire", &claim).ok();
}

fn a_rejected_report_ends_nothing(cluster: &Cluster, proxy: &Proxy) {
    let (session, id) = (open(proxy, "kept", "kept"), parts_of(proxy, "kept")[0].take());
    let changed = |change: fn(&mut Cursor)| {
        let mut cursor = cutoff(proxy).parse().expect("a cursor");
        change(&mut cursor);
        json!({"owner": "kept", "as_of": cursor.to_string()})
    };
    for (mut report, field) in [
        (json!({}), "session_id"),
        (json!({"session_id": id, "owner": "kept"}), "session_id"),
        (json!({"session_id": id, "incarnation": "other"}), "session_id"),
        (json!({"session_id": "9-1"}), "session_id"),
        (json!({"owner": "kept"}), "as_of"),
        (json!({"owner": "kept", "as_of": "7"}), "as_of"),
        (changed(|it| it.cluster.0 ^= 1), "as_of"),
        (changed(|it| it.revisions[0].1.0 += 1_000_000), "as_of"),
        (changed(|it| it.revisions.clear()), "as_of"),
    ] {
        report["evidence"] = "test".into();
        assert_eq!(proxy.post(REPORT, &report).is(400, "bad_request")["field"], field, "{report}");
    }
    proxy.post(REPORT, &json!({"session_id": id})).is(400, "bad_request");
    let report = json!({"session_id": id, "evidence": "test"});
    for origin in ["Origin: http://localhost", "Origin: https://example.org"] {
        proxy.tcp().with(origin).post(REPORT, &report).is(403, "foreign_origin");
    }
    let admin = TcpStream::connect(("127.0.0.1", cluster.port(1) + 100)).expect("a connection");
    assert_eq!(Caller::on(admin).post(REPORT, &report).status, 404);
    assert_eq!(renewal(proxy, &session), 200);
}
