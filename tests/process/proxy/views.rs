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
    let calls = batch([
        ("/v1/locks/list", json!({})),
        ("/v1/sessions/open", json!({})),
        ("/v1/locks/acquire", json!({"key": "k", "advisory": true})),
    ]);
    let refused = json!({"status": 403, "body": {"code": "foreign_origin"}});
    let answers = proxy.tcp().with("Origin: http://localhost").post("/v1/batch", &calls).ok();
    includes(&answers, json!({"answers": [{"status": 200}, refused, refused]}));
    proxy.tcp().with("Origin: https://example.org").post("/v1/batch", &calls).is(403, "foreign_origin");
}

fn a_batch_at_the_admin_port_only_reads_and_hides_values(cluster: &Cluster) {
    let calls = batch([
        ("/v1/locks/view", stale("noted")),
        ("/v1/notes/get", stale("noted")),
        ("/v1/locks/describe", json!({})),
        ("/v1/sessions/open", json!({})),
        ("/v1/batch", json!({})),
    ]);
    let answer = admin_port(cluster).post("/v1/batch", &calls);
    let answers = answer.ok()["answers"].as_array().expect("answers").clone();
    assert_eq!(answers.iter().map(|it| &it["status"]).collect::<Vec<_>>(), [200, 403, 400, 404, 404]);
    assert!(!answer.text.contains("secret"), "{}", answer.text);
}
