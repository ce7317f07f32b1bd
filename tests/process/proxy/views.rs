//! The command, the proxy and a node's admin port show one view of a key.

use std::net::TcpStream;

use serde_json::{Value, json};

use super::batches::batch;
use super::kit::{Caller, Proxy, includes};
use crate::support::night::{give_up_a_job, holder, waiter};
use crate::support::{Cluster, one_cluster, until};

fn admin_port(cluster: &Cluster) -> Caller<TcpStream> {
    Caller::on(TcpStream::connect(("127.0.0.1", cluster.port(2) + 100)).expect("the admin port"))
}

/// An admin port serves no other reads.
fn stale(key: &str) -> Value {
    json!({"key": key, "consistency": "stale"})
}

#[test]
fn each_kind_of_key_has_one_view() {
    let _one = one_cluster();
    let cluster = super::cluster();
    let proxy = Proxy::start(&cluster, "a", "");
    let _claims = [holder(&cluster, "first", "lock"), waiter(&cluster, "second", "lock")];
    let mut place = cluster.spawn("palisade lock --advisory --of 3 --hold --ttl 5m --owner third pool");
    place.line();
    give_up_a_job(&cluster, "failed");
    cluster.prints(
        "palisade job expect never --schedule @yearly --zone UTC
        palisade lock --resource r noted -- palisade note set secret",
    );
    until("the waiter", || (cluster.object("describe lock")["waiting"] == 1).then_some(()));

    let view = |key: &str| proxy.post("/v1/locks/view", &json!({"key": key})).ok();
    let place = view("pool")["places"][0]["key"].as_str().expect("a place").to_owned();
    for (key, expected) in [
        ("lock", json!({"role": "lock", "holders": [{"owner": "first"}], "waiters": [{"owner": "second"}]})),
        ("pool", json!({"role": "pool", "pool": {"size": 3, "held": 1}, "job": null})),
        (&place, json!({"holders": [{"owner": "third"}], "place_of": {"key": "pool"}})),
        ("failed", json!({"role": "job", "job": {"failure": {"status": 1}}, "slots": [{"slot": "tonight"}]})),
        ("never", json!({"role": "job", "class": null, "job": {"newest": null}, "slots": []})),
        ("noted", json!({"role": "lock", "holding": 0, "resource": "r"})),
        ("unknown", json!({"role": "lock", "class": null, "epoch": "0"})),
        // A job's key only begins with this one.
        ("fail", json!({"role": "lock", "job": null})),
    ] {
        let (served, printed) = (view(key), cluster.object(&format!("describe {key}")));
        includes(&served, expected.clone());
        includes(&admin_port(&cluster).post("/v1/locks/view", &stale(key)).ok(), expected);
        let facts = |it: &Value| {
            let rows = |list: &str| it[list].as_array().into_iter().flatten();
            let owners = ["holders", "waiters", "transitions"]
                .map(|list| rows(list).map(|row| row["owner"].clone()).collect::<Vec<_>>());
            json!([it["holding"], it["waiting"], it["resource"], owners, rows("slots").count()])
        };
        assert_eq!(facts(&served), facts(&printed), "{key}");
    }
    assert_eq!(view("noted")["note"]["value"], "secret");
    a_batch_at_the_admin_port_only_reads_and_hides_values(&cluster);
    a_batch_from_a_web_page_only_reads(&proxy);
}

fn a_batch_from_a_web_page_only_reads(proxy: &Proxy) {
    let from =
        |origin: &str, calls: &Value| proxy.tcp().with(&format!("Origin: {origin}")).post("/v1/batch", calls);
    let read = ("/v1/locks/list", json!({}));
    let reads = batch([read.clone()]);
    includes(&from("http://localhost", &reads).ok(), json!({"answers": [{"status": 200}]}));
    from("https://example.org", &reads).is(403, "foreign_origin");
    from("http://localhost", &batch([read, ("/v1/sessions/open", json!({}))])).is(403, "foreign_origin");
}

fn a_batch_at_the_admin_port_only_reads_and_hides_values(cluster: &Cluster) {
    let reads = [
        ("/v1/locks/view", stale("noted")),
        ("/v1/notes/get", stale("noted")),
        ("/v1/locks/describe", json!({})),
    ];
    let answer = admin_port(cluster).post("/v1/batch", &batch(reads.clone()));
    includes(&answer.ok(), json!({"answers": [{"status": 200}, {"status": 403}, {"status": 400}]}));
    assert!(!answer.text.contains("secret"), "{}", answer.text);
    for other in ["/v1/sessions/open", "/v1/batch"] {
        let calls = batch(reads.iter().cloned().chain([(other, json!({}))]));
        assert_eq!(admin_port(cluster).post("/v1/batch", &calls).status, 404);
    }
}

#[test]
fn a_listing_tells_jobs_from_locks_however_many_jobs_a_page_has() {
    let _one = one_cluster();
    let cluster = super::cluster();
    cluster.prints(
        "for n in $(seq 10 49); do palisade once many/$n --slot a -- true; done
        for key in many/0 many/25x many/9; do palisade lock --advisory $key -- true; done",
    );
    for page in [3, 20, 1_000] {
        let listed = cluster.prints(&format!("palisade --json locks many/ --page {page}"));
        let rows = listed.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        let (jobs, locks): (Vec<_>, Vec<_>) = rows.partition(|row| row["class"] == "once");
        assert_eq!((jobs.len(), locks.len()), (40, 3), "{listed}");
    }
}
