//! What one team's leak does to the others, and what that team is told.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use palisade_wire::{ClientHello, Errand, Frames, Kind, VERSION_MAX, VERSION_MIN};
use serde_json::{Value, json};

use super::batches::batch;
use super::kit::{Caller, Proxy, includes};
use super::secured::{bearer, secured_with};
use crate::support::asking::until_newest;
use crate::support::shell::has;
use crate::support::{Cluster, PATIENCE, finish, one_cluster, until};

const ACQUIRE: &str = "/v1/locks/acquire";
const RENEW: &str = "/v1/sessions/renew";
const RELEASE: &str = "/v1/release";
const WATCH: &str = "/v1/watch";

/// Alice has a second token, `alice2`.
fn cluster(settings: &str, limits: &str) -> Cluster {
    let rules = r#"allow = [
        { who = ["token:{team}", "cn:{team}"], may = ["lock", "put", "read"], keys = ["{team}/"] },
        { who = ["cn:root"], may = ["read"], keys = [""] },
    ]"#;
    secured_with(settings, &format!("{rules}\n{limits}"), "palisade certs token alice alice2 >> tokens")
}

fn caller(cluster: &Cluster, socket: &str, token: &str) -> Caller<UnixStream> {
    let stream = until("the socket", || UnixStream::connect(cluster.path(socket)).ok());
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    Caller::on(stream).retrying().with(&bearer(cluster, token))
}

fn lock(key: &str) -> Value {
    json!({"key": key, "advisory": true, "open": {"ttl_ms": 300_000}})
}

/// Connects clients without sessions until this port rejects one.
fn fill(port: u16, idle: &mut Vec<TcpStream>) {
    let (version_min, version_max, mut hello) = (VERSION_MIN, VERSION_MAX, Vec::new());
    ClientHello { version_min, version_max, cluster: None, credentials: Vec::new() }
        .encode_for(Some(Errand::Visit), &mut hello);
    until("the node is full", || {
        let (mut stream, mut answer) = (TcpStream::connect(("127.0.0.1", port)).ok()?, [0; 4_096]);
        let length = stream.write_all(&hello).and_then(|()| stream.read(&mut answer)).ok()?;
        let kind = Frames::new(&answer[..length]).next_frame().ok()??.kind;
        idle.push(stream);
        (kind == Kind::HelloRefused).then_some(())
    });
}

#[test]
fn a_full_node_serves_the_sessions_of_a_new_proxy_and_not_its_reads() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(2, "connections_max = 32\nsuspect_after_ms = 2000");
    cluster.start_all();
    until_newest(&cluster, 2);
    let mut proxies = vec![Proxy::start(&cluster, "first", "")];
    let mut first = proxies[0].tcp().retrying();
    let session = first.post("/v1/sessions/open", &json!({"ttl_ms": 300_000})).ok()["session"].take();
    let of_session = |mut body: Value| {
        body["session"] = session.clone();
        body
    };
    for (path, body) in [
        (ACQUIRE, json!({"ticket": 1, "key": "a", "advisory": true})),
        (ACQUIRE, json!({"ticket": 2, "key": "b", "advisory": true})),
        ("/v1/jobs/once", json!({"ticket": 3, "key": "job", "slot": "1"})),
        ("/v1/keys/put", json!({"ticket": 4, "key": "k", "value": "v"})),
    ] {
        first.post(path, &of_session(body)).ok();
    }

    // The earlier proxies stay, so that they free no connection.
    let mut idle = Vec::new();
    let mut next_proxy = |cluster: &Cluster, dead: u16| {
        for node in (1..=3).filter(|node| *node != dead) {
            (0..2).for_each(|shard| fill(cluster.port(node) + shard, &mut idle));
        }
        proxies.push(Proxy::start(cluster, &format!("p{}", proxies.len()), "--threads 2"));
        proxies[proxies.len() - 1].tcp()
    };
    let mut reader = next_proxy(&cluster, 0);
    let refused = reader.post("/v1/locks/describe", &json!({"key": "a"})).is(503, "unavailable");
    has(&refused["detail"].to_string(), "connection limit");
    reader.retrying().post(RENEW, &of_session(json!({}))).ok();
    next_proxy(&cluster, 0).retrying().post(RELEASE, &of_session(json!({"ticket": 1}))).ok();

    let dead = cluster.leader_of("b");
    cluster.kill_node(dead);
    for (path, body) in [
        ("/v1/jobs/finish", of_session(json!({"ticket": 5, "holds": 3, "status": 0}))),
        ("/v1/keys/delete", of_session(json!({"ticket": 6, "key": "k"}))),
        ("/v1/batch", batch([(RELEASE, of_session(json!({"ticket": 2})))])),
        ("/v1/sessions/close", of_session(json!({}))),
    ] {
        let answer = next_proxy(&cluster, dead).retrying().post(path, &body).ok();
        assert!(answer["answers"].get(0).is_none_or(|part| part["status"] == 200), "{answer}");
    }
}

#[test]
fn each_token_has_the_limits_of_a_caller_and_a_full_port_is_a_problem() {
    let _one = one_cluster();
    let cluster = cluster("http = \"unix:http.sock\"\nhttp_connections_max = 24", "");
    let as_ = |token| caller(&cluster, "node-1/http.sock", token);
    let leak = |token, key: &str, count| {
        let mut open: Vec<_> = (0..count).map(|_| as_(token)).collect();
        open.iter_mut().for_each(|it| assert_eq!(it.post(WATCH, &json!({"key": key})).status, 200));
        open
    };
    let _of_alice = leak("alice", "alice/k", 16);
    let refused = as_("alice").post(WATCH, &json!({"key": "alice/k"})).is(429, "too_many_requests");
    assert_eq!(refused["cause"], "client_requests");
    let session = as_("bob").post(ACQUIRE, &lock("bob/1")).ok()["session"].take();
    assert!(!as_("bob").get("/readyz").text.contains("HTTP port"));

    let _of_second_token = leak("alice2", "alice/k", 5);
    until("the port and the cluster report it", || {
        as_("bob").post(ACQUIRE, &lock("bob/2")).is(429, "too_many_requests");
        let (probe, status) =
            (as_("bob").get("/readyz"), cluster.prints("palisade --credentials root status 2>&1 || true"));
        let warns = probe.status == 200 && probe.text.contains("warning: this HTTP port is at its");
        (warns && status.contains("the HTTP port of node 1 is refusing")).then_some(())
    });
    as_("bob").post(RENEW, &json!({"session": session})).ok();
}

#[test]
fn one_name_does_not_use_up_the_tokens_and_a_token_without_a_place_still_renews() {
    let _one = one_cluster();
    let cluster = cluster("", "");
    let _roomy = Proxy::start(&cluster, "roomy", "--credentials proxy");
    let session =
        caller(&cluster, "roomy.sock", "carol").post(ACQUIRE, &lock("carol/1")).ok()["session"].take();
    let _proxy = Proxy::start(&cluster, "a", "--credentials proxy --tokens-max 2");
    let as_ = |token| caller(&cluster, "a.sock", token);
    // A watch keeps its token in use.
    let _open = [("alice", "alice/k"), ("alice2", "alice/k"), ("bob", "bob/k")].map(|(token, key)| {
        let mut watcher = as_(token);
        assert_eq!(watcher.post(WATCH, &json!({"key": key})).status, 200, "{token}");
        watcher
    });
    assert_eq!(
        as_("carol").post(ACQUIRE, &lock("carol/2")).is(429, "too_many_requests")["cause"],
        "proxy_tokens"
    );
    as_("carol").post(RENEW, &json!({"session": session})).ok();
    as_("carol").post(RELEASE, &json!({"session": session, "ticket": 1})).ok();
}

#[test]
fn quotas_bound_a_name_at_an_http_port_and_never_block_what_frees() {
    let _one = one_cluster();
    let cluster = cluster("", r#"limit = [{ who = ["token:alice"], watches = 2 }]"#);
    let _proxy = Proxy::start(&cluster, "a", "--credentials proxy --threads 2");
    let as_ = |token| caller(&cluster, "a.sock", token);
    let key = json!({"key": "alice/k"});
    let session = as_("alice").post(ACQUIRE, &lock("alice/1")).ok()["session"].take();
    let mut open = Vec::from(["alice", "alice2"].map(as_));
    open.iter_mut().for_each(|watcher| assert_eq!(watcher.post(WATCH, &key).status, 200));
    let refused = as_("alice").post(WATCH, &key).is(409, "limit_reached");
    includes(&refused, json!({"cause": "access_policy", "limit": 2}));
    has(refused["detail"].as_str().unwrap(), r#"watches of "token:alice""#);

    // Without a quota of their own, the two watches use up the connections.
    cluster.prints(
        "sed -i 's/watches = 2/connections = 2/' access.toml; palisade --credentials root access apply access.toml",
    );
    let refused = until("the new quota applies", || {
        Some(as_("alice").post("/v1/keys/shard", &key)).filter(|answer| answer.status == 429)
    });
    has(refused.json()["detail"].as_str().unwrap(), r#"connections of "token:alice""#);
    as_("bob").post(ACQUIRE, &lock("bob/1")).ok();
    let write = |ticket: u64, change| json!({"session": session, "ticket": ticket, "changes": [change]});
    let (set, delete) = (json!({"key": "alice/k", "value": "v"}), json!({"key": "alice/k", "delete": true}));
    as_("alice").post("/v1/keys/write", &write(2, set)).is(429, "too_many_requests");
    as_("alice").post("/v1/keys/write", &write(2, delete)).ok();
    as_("alice2").post(RENEW, &json!({"session": session})).ok();
    let calls = batch([(ACQUIRE, lock("alice/2")), (RELEASE, json!({"session": session, "ticket": 1}))]);
    includes(
        &as_("alice").post("/v1/batch", &calls).ok(),
        json!({"answers": [{"status": 429}, {"status": 200}]}),
    );
    as_("alice").post("/v1/sessions/close", &json!({"session": session})).ok();
    open.pop();
    until("a connection is free", || (as_("alice").post("/v1/keys/shard", &key).status == 200).then_some(()));
}

#[test]
fn a_name_over_its_rate_or_its_connections_is_told_which_quota_it_has_reached() {
    let _one = one_cluster();
    let cluster = cluster(
        "",
        r#"limit = [{ who = ["token:alice"], requests_per_second = 1 }, { who = ["token:bob"], connections = 0 }]"#,
    );
    let _proxy = Proxy::start(&cluster, "a", "--credentials proxy");
    let reads = batch([(); 20].map(|()| ("/v1/locks/describe", json!({"key": "alice/k"}))));
    let mut alice = caller(&cluster, "a.sock", "alice");
    let refused = until("a read is refused", || {
        let answers = alice.post("/v1/batch", &reads).ok()["answers"].take();
        answers.as_array()?.iter().find(|answer| answer["status"] == 429).cloned()
    });
    includes(&refused["body"], json!({"code": "too_many_requests", "cause": "node_busy"}));
    has(refused["body"]["detail"].as_str().unwrap(), r#"requests per second of "token:alice""#);

    let run = |token: &str, command: &str| {
        let line = format!("palisade --ca-file root/ca.crt --token-file {token} --timeout 900ms {command}");
        finish(&mut cluster.shell(&line))
    };
    for command in ["describe TEAM/k", "lock --advisory TEAM/k -- true"] {
        for (team, words) in [("alice", "requests per second of"), ("bob", "connections of")] {
            until(&format!("{team} is told of the quota by `{command}`"), || {
                let end = run(team, &command.replace("TEAM", team));
                (end.code == Some(69) && end.stderr.contains(words)).then_some(())
            });
        }
    }
}
