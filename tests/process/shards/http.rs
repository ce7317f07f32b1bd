//! The HTTP API, the live page and the gate in front of four shards. `clients/cases/with_shards.rs` has the clients.

use palisade_types::{ShardId, shard_of};
use serde_json::{Value, json};

use crate::fencing::gate::{Resource, answer, send_with, start_with, take_over_with};
use crate::proxy::kit::{Proxy, includes};
use crate::support::asking::until_newest;
use crate::support::browser::Browser;
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{CALM, Cluster, finish, free_ports, half_the_host, one_cluster, until};

const ACQUIRE: &str = "/v1/locks/acquire";
const OPEN: &str = "/v1/sessions/open";
const RENEW: &str = "/v1/sessions/renew";

pub(crate) fn four_shards(settings: &str) -> Cluster {
    let mut cluster = Cluster::format_sharded(4, &format!("{CALM}\n{settings}"));
    cluster.start_all();
    until_newest(&cluster, 4);
    cluster
}

/// A key in each shard, in the order of their shards.
pub(super) fn keys(name: &str) -> [String; 4] {
    let key_in = |shard| (0..).map(|n| format!("{name}{n}")).find(|key| shard_of(key, 4) == ShardId(shard));
    [0, 1, 2, 3].map(|shard| key_in(shard).expect("a key"))
}

/// Starts these nodes again, one after the other, without the directory of a shard.
fn take_away(cluster: &mut Cluster, shard: u32, nodes: &[u16]) {
    for &node in nodes {
        cluster.stop_node(node);
        std::fs::remove_dir_all(cluster.node_dir(node).join(shard.to_string())).expect("a directory");
        cluster.start_node(node);
        cluster.until_listening(node);
    }
}

/// The answer once there is a leader that is not busy.
fn insist(proxy: &Proxy, path: &str, body: &Value) -> Value {
    until(path, || Some(proxy.post(path, body)).filter(|answer| !matches!(answer.status, 429 | 503))).ok()
}

#[test]
fn a_caller_needs_no_hash_and_a_session_takes_no_key_of_another_shard() {
    let _one = one_cluster();
    let cluster = four_shards("");
    let (proxy, keys) = (Proxy::start(&cluster, "a", ""), keys("k"));
    let sessions = keys.each_ref().map(|key| proxy.holder(key));
    for (shard, key) in keys.iter().enumerate() {
        includes(
            &proxy.post("/v1/keys/shard", &json!({"key": key})).ok(),
            json!({"shard": shard, "shards": 4}),
        );
        includes(&proxy.post("/v1/locks/describe", &json!({"key": key})).ok(), json!({"holding": 1}));
    }
    let other = self::keys("other");
    let claim = json!({"session": sessions[0], "ticket": 2, "key": other[2], "advisory": true});
    let refusal = proxy.post(ACQUIRE, &claim).is(409, "other_shard");
    assert_eq!(refusal["shard"], 2);
    has(refusal["detail"].as_str().expect("a text"), "/v1/sessions/open without `key` and `near`");
    let put = json!({"session": sessions[0], "ticket": 2, "key": other[2], "value": "v"});
    proxy.post("/v1/keys/put", &put).is(409, "other_shard");

    let (mut listed, mut sorted) = (Vec::new(), keys.to_vec());
    sorted.sort();
    for more in [true, false] {
        let page = proxy.post("/v1/locks/list", &json!({"limit": 3, "after": listed.last()})).ok();
        listed.extend(page["items"].as_array().expect("items").iter().map(|item| item["key"].clone()));
        assert_eq!(page["more"], more);
    }
    assert_eq!(json!(listed), json!(sorted));
    includes(
        &proxy.post("/v1/locks/list", &json!({"shards": [3]})).ok(),
        json!({"items": [{"key": keys[3]}]}),
    );
    proxy.post("/v1/locks/list", &json!({"shards": [4]})).is(409, "other_shard");
    proxy.post("/v1/acts/list", &json!({})).is(409, "other_shard");
    proxy.post("/v1/acts/list", &json!({"shards": [1]})).ok();

    // Two keys of different shards meet at their resource.
    for key in &other[..2] {
        proxy.post(ACQUIRE, &json!({"key": key, "resource": "db"})).ok();
    }
    until("the conflict is on record", || {
        let said = finish(&mut cluster.command(["resources"])).stdout;
        other[..2].iter().all(|key| said.contains(key.as_str())).then_some(())
    });

    // The end of one part fails the renewal of the whole, and ends no other.
    let whole = json!({"session": sessions[1], "parts": [sessions[0], sessions[3]]});
    assert_eq!(proxy.post(RENEW, &whole).ok(), json!({"lost_tickets": []}));
    proxy.post("/v1/sessions/close", &json!({"session": sessions[3]})).ok();
    proxy.post(RENEW, &whole).is(410, "session_ended");
    let failed =
        || proxy.post("/v1/sessions/renew-many", &json!({"sessions": sessions})).ok()["failed"].clone();
    includes(&failed(), json!([{"code": "session_ended"}]));
    proxy.post("/v1/sessions/close", &whole).ok();
    assert_eq!(failed().as_array().map(Vec::len), Some(3));
}

#[test]
fn a_caller_is_told_of_a_conflict_in_another_shard_until_the_other_key_is_retired() {
    let _one = one_cluster();
    let cluster = four_shards("");
    let (proxy, [first, second, resource, _]) = (Proxy::start(&cluster, "a", ""), keys("k"));
    let opened = proxy.post(ACQUIRE, &json!({"key": first, "resource": resource})).ok();
    proxy.post("/v1/sessions/close", &json!({"session": opened["session"]})).ok();
    until("the first key is on record", || {
        finish(&mut cluster.command(["resources"])).stdout.contains(first.as_str()).then_some(())
    });
    let claim =
        json!({"session": proxy.holder(&keys("other")[1]), "ticket": 2, "key": second, "resource": resource});
    let conflict = || proxy.post(ACQUIRE, &claim).ok().get("conflict").cloned();
    assert_eq!(
        until("the second key is told", conflict),
        json!({"resource": resource, "other": first, "keys": 2})
    );
    until("the first key is retired", || {
        (finish(&mut cluster.command(["retire", first.as_str()])).code == Some(0)).then_some(())
    });
    until("the warnings end", || conflict().is_none().then_some(()));
}

#[test]
fn a_dead_shard_is_named_and_stops_only_those_who_use_it() {
    let _one = one_cluster();
    let mut cluster = four_shards("");
    let (before, keys) = (Proxy::start(&cluster, "a", ""), keys("k"));
    let sessions = keys.each_ref().map(|key| before.holder(key));
    includes(&before.get("/status").ok(), json!({"ready": true, "shards": 4, "leader": null}));
    take_away(&mut cluster, 0, &[2, 3]);
    // It learns the number of shards from one that has no quorum.
    let proxy = Proxy::start(&cluster, "b", "");
    insist(&proxy, RENEW, &json!({"session": sessions[1], "parts": [sessions[2], sessions[3]]}));
    let slow = |path: &str, body: Value| {
        let mut caller = proxy.tcp();
        caller.send(path, &body);
        caller
    };
    let failing = [
        slow(RENEW, json!({"session": sessions[1], "parts": [sessions[0]]})),
        slow(OPEN, json!({"key": keys[0]})),
        slow(OPEN, json!({"owner": "whole", "ttl_ms": 300_000})),
        slow("/v1/locks/list", json!({})),
    ];
    let mut many = slow("/v1/sessions/renew-many", json!({"sessions": sessions}));
    assert_ne!(insist(&proxy, OPEN, &json!({"near": keys[0]}))["shard"], 0);
    has(&proxy.get("/readyz").text, "not ready: shard 0: no leader answers");
    assert_eq!(proxy.get("/readyz/traffic").text, "ready\n");
    for mut caller in failing {
        has(caller.answer().is(503, "unavailable")["detail"].as_str().expect("a text"), "shard 0: ");
    }
    includes(&many.answer().ok(), json!({"failed": [{"code": "unavailable"}]}));
    let rest = insist(&proxy, "/v1/locks/list", &json!({"shards": [1, 2, 3]}));
    assert_eq!(rest["items"].as_array().map(Vec::len), Some(3));
    until("the parts that nobody was told of are closed", || {
        let listed = insist(&proxy, "/v1/sessions/list", &json!({"shards": [1, 2, 3]}));
        (!listed.to_string().contains("whole")).then_some(())
    });
}

#[test]
fn a_command_a_watch_and_a_proxy_start_although_no_node_has_shard_0() {
    let _one = one_cluster();
    let (mut cluster, keys) = (four_shards(""), keys("k"));
    take_away(&mut cluster, 0, &[1, 2, 3]);
    let proxy = Proxy::start(&cluster, "a", "");
    let mut watch = cluster.spawn(&format!("palisade --timeout 60s watch {}", keys[2]));
    cluster.prints(&format!("palisade --timeout 60s lock --advisory {} -- true", keys[1]));
    assert_eq!(insist(&proxy, OPEN, &json!({"key": keys[3]}))["shard"], 3);
    let _holder = cluster.spawn(&format!("palisade --timeout 60s lock --advisory {} -- sleep 600", keys[2]));
    while !watch.line().contains(&keys[2]) {}
}

/// Replaces a cluster by a new one at the same addresses.
fn form_again(cluster: &mut Cluster, shards: u32) {
    cluster.kill_all();
    let peers: Vec<_> = (1..=3).map(|node| format!("{node}={}", cluster.endpoint(node))).collect();
    for node in 1..=3 {
        let dir = cluster.node_dir(node);
        std::fs::remove_dir_all(&dir).expect("a directory");
        let (peers, dir) = (peers.join(","), dir.display());
        cluster.prints(&format!(
            "palisade format --cluster of-{shards} --shards {shards} --node {node} --peers {peers} {dir}"
        ));
    }
    cluster.start_all();
}

#[test]
fn a_proxy_that_has_missed_a_growth_refuses_no_renewal_of_the_new_cluster() {
    let _one = one_cluster();
    let mut cluster = four_shards("");
    let claim = json!({"key": keys("k")[3], "advisory": true, "open": {"ttl_ms": 300_000}});
    form_again(&mut cluster, 1);
    let idle = Proxy::start(&cluster, "a", "");
    insist(&idle, ACQUIRE, &claim);
    form_again(&mut cluster, 2);
    let grant = insist(&Proxy::start(&cluster, "b", ""), ACQUIRE, &claim);
    assert_eq!(grant["shard"], 1);
    insist(&idle, RENEW, &json!({"session": grant["session"]}));
}

#[test]
fn a_proxy_follows_its_cluster_to_another_number_of_shards() {
    let _one = one_cluster();
    let mut cluster = four_shards("");
    let (proxy, keys) = (Proxy::start(&cluster, "a", ""), keys("k"));
    let old = proxy.holder(&keys[3]);
    form_again(&mut cluster, 2);
    let ended = until("an answer", || {
        Some(proxy.post(RENEW, &json!({"session": old}))).filter(|it| it.status != 503)
    });
    ended.is(410, "session_ended");
    let grant = insist(&proxy, ACQUIRE, &json!({"key": keys[3], "advisory": true}));
    includes(&grant, json!({"state": "granted", "shard": 1}));
}

#[test]
fn one_gate_takes_the_signed_fences_of_all_shards() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/net/fence/tests/data");
    let private = dir.path().join("fence.pem");
    std::fs::copy(format!("{data}/one.pem"), &private).expect("a key");
    std::fs::set_permissions(&private, std::os::unix::fs::PermissionsExt::from_mode(0o600)).expect("a file");
    let cluster = four_shards(&format!("fence_signing_key = \"{}\"", private.display()));
    let proxy = Proxy::start(&cluster, "a", "");
    let status = cluster.ask(1, "/status");
    let status: Value = serde_json::from_str(status.split_once("\r\n\r\n").expect("a body").1).expect("JSON");
    let (resource, port) = (Resource::start(), free_ports());
    let (public, identity) =
        (format!("{data}/one.pub.pem"), status[0]["cluster"].as_str().expect("an identity"));
    let _gate = start_with(
        dir.path(),
        port,
        resource.port,
        "60s",
        &["--require-signed", &public, "--cluster", identity],
    );
    let put = |fence: &Value, signature: &Value| {
        let [fence, signature] = [fence, signature].map(|text| text.as_str().expect("a text"));
        let headers = format!("Palisade-Fence: {fence}\r\nPalisade-Signature: {signature}\r\n");
        take_over_with(port, &headers);
        let sent = send_with(port, &headers, "x");
        resource.go.send(()).expect("a resource");
        answer(sent)[9..12].to_owned()
    };
    for key in keys("k") {
        let [first, second] = [(); 2].map(|()| {
            let grant = proxy.post(ACQUIRE, &json!({"key": key, "resource": key})).ok();
            proxy.post("/v1/sessions/close", &json!({"session": grant["session"]})).ok();
            grant
        });
        let shown = [(&second, &first), (&second, &second), (&first, &first)];
        assert_eq!(shown.map(|(a, b)| put(&a["fence"], &b["signature"])), ["403", "200", "412"], "{key}");
    }
}

#[test]
fn the_page_shows_every_shard_and_loads_without_one() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let mut cluster = four_shards("");
    let (proxy, keys) = (Proxy::start(&cluster, "a", ""), keys("pool"));
    for key in &keys {
        proxy
            .post(ACQUIRE, &json!({"key": key, "advisory": true, "of": 2, "open": {"ttl_ms": 300_000}}))
            .ok();
    }
    let (key, pools) = (&self::keys("forced")[3], "section[aria-label='Pools']");
    proxy.holder(key);
    cluster.prints(&format!("palisade force-release {key} --epoch {} --reason why", cluster.last_epoch(key)));
    let mut browser = Browser::start(&cluster.path("browser"));
    let page_of = |cluster: &Cluster, node| format!("http://127.0.0.1:{}/", cluster.port(node) + 100);
    browser.open(&page_of(&cluster, 1));
    browser.sees("#verdict", &["Healthy: 3 of 3 voters are up in all 4 shards"]);
    assert_eq!(browser.sees("section[aria-label='Shards']", &["3 of 3"]).matches("healthy").count(), 4);
    browser.sees(".members", &["leads"]);
    for node in 1..=3 {
        browser.sees(&format!(".members li:nth-child({node})"), &["Safe to restart now"]);
    }
    browser.sees(pools, &keys.each_ref().map(String::as_str));
    browser.sees("section[aria-label='Operator actions']", &["force-release", "shard 3", key]);

    take_away(&mut cluster, 2, &[3]);
    browser.sees("#verdict", &["Degraded: 2 of 3 voters are up in shard 2"]);
    browser.sees("#problems", &["3 does not answer", "in shard 2"]);
    browser.sees(".members", &["partly down", "Do not restart", "majority"]);
    browser.open(&page_of(&cluster, 3));
    browser.sees(
        "#verdict",
        &[
            "Healthy: 3 of 3 voters are up in shards 0,1,3; this node lacks shard 2",
            "this page do not include shard 2",
        ],
    );
    assert!(!browser.sees(pools, &[&keys[0], &keys[1], &keys[3]]).contains(&keys[2]));
    let pool = proxy.post("/v1/locks/describe", &json!({"key": keys[0]})).ok();
    browser.value(&format!("location.hash = '#/session/' + {}", pool["holders"][0]["session_id"]));
    let page = browser.sees("main", &[&keys[0], "The session's keys in shard 2 are not shown"]);
    assert!(!page.contains("None."), "{page}");

    take_away(&mut cluster, 2, &[1, 2]);
    browser.open(&format!("http://{}/", proxy.address));
    browser.sees(".verdict.down", &["no node answers in shard 2", "Locks cannot be acquired in shard 2"]);
    browser.sees(pools, &[&keys[0], &keys[1], &keys[3]]);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}
