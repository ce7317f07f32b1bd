//! Tokens, rights and TLS.
//!
//! The first request of each identity needs new TLS connections. Nodes make handshakes at a low priority, so on a busy
//! host the proxy may answer `unavailable` before one is complete. All callers here retry that answer.

use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use palisade_tls::rustls::{ClientConnection, StreamOwned};
use palisade_types::ClusterVersion;
use serde_json::{Value, json};

use super::batches::batch;
use super::deaths::REPORT;
use super::kit::{Caller, Proxy, includes};
use crate::support::shell::has;
use crate::support::tls_kit::settings;
use crate::support::{Cluster, one_cluster, until};

const SETTINGS: &str = r#"tls = "require"
tls_certificate = "../node/tls.crt"
tls_key = "../node/tls.key"
tls_authorities = "../node/ca.crt"
tokens = "../tokens"
admins = ["cn:root"]"#;

const DOCUMENT: &str = r#"allow = [
    { who = ["token:alice", "cn:proxy"], may = ["lock", "read"], keys = [""] },
    { who = ["token:bob", "token:carol"], may = ["lock"], keys = ["bob/"] },
]"#;

const ACQUIRE: &str = "/v1/locks/acquire";

fn lock(key: &str) -> Value {
    json!({"key": key, "advisory": true, "open": {"ttl_ms": 300_000}})
}

pub(super) fn bearer(cluster: &Cluster, name: &str) -> String {
    format!("Authorization: Bearer {}", cluster.prints(&format!("cat {name}")).trim())
}

fn https(cluster: &Cluster, proxy: &Proxy) -> Caller<StreamOwned<ClientConnection, TcpStream>> {
    let name = palisade_tls::server_name(&proxy.address).expect("a name");
    let tls = ClientConnection::new(settings(&cluster.path("root")), name).expect("TLS");
    Caller::on(StreamOwned::new(tls, proxy.tcp().stream.into_inner())).retrying()
}

/// The status and the text of a probe, once the proxy has reached a node.
fn readiness(proxy: &Proxy, path: &str) -> String {
    let answer = until(path, || Some(proxy.get(path)).filter(|it| !it.text.contains("no leader answers")));
    format!("{} {}", answer.status, answer.text)
}

fn with_policy() -> Cluster {
    secured_with("", DOCUMENT, "")
}

/// A cluster with these further settings and this policy. The script runs before the nodes start.
pub(super) fn secured_with(settings: &str, policy: &str, script: &str) -> Cluster {
    let mut cluster = Cluster::format_steady(&format!("{SETTINGS}\n{settings}"));
    std::fs::write(cluster.path("access.toml"), policy).expect("the policy is written");
    cluster.prints(
        "palisade certs init ca
        for name in node front next; do palisade certs node --ca ca --host 127.0.0.1 $name; done
        for name in root proxy; do palisade certs client --ca ca $name $name; done
        for name in alice bob carol; do palisade certs token $name $name >> tokens; done",
    );
    cluster.prints(script);
    cluster.start_all();
    until("the cluster has its version", || {
        let newest = format!(r#""version":{}"#, ClusterVersion::NEWEST);
        (cluster.prints("palisade --credentials root --json status || true").matches(&newest).count() >= 3)
            .then_some(())
    });
    cluster.prints("palisade --credentials root access apply access.toml");
    cluster
}

/// Alice and Bob use the same keys and resources, and only Alice may read the other key.
#[test]
fn a_conflict_names_only_a_key_that_the_caller_may_read() {
    let _one = one_cluster();
    let cluster = with_policy();
    let proxy = Proxy::start(&cluster, "a", "--credentials proxy");
    let [mut alice, mut bob] =
        ["alice", "bob"].map(|name| proxy.unix().retrying().with(&bearer(&cluster, name)));
    for (key, field, value) in [("bob/shared", "shared", json!(true)), ("bob/pool", "of", json!(100))] {
        let (hidden, resource) = (format!("hidden/{field}"), format!("db/{field}"));
        alice.post(ACQUIRE, &json!({"key": hidden, "resource": resource})).ok();
        let mut claim = json!({"key": key, "resource": resource, "open": {"ttl_ms": 300_000}});
        claim[field] = value;
        let session = alice.post(ACQUIRE, &claim).ok()["session"].take();
        let mut repeat = json!({"session": session, "ticket": 1, "key": key, "resource": resource});
        repeat[field] = claim[field].clone();
        until("Alice is told", || {
            (alice.post(ACQUIRE, &repeat).ok()["conflict"]["other"] == hidden).then_some(())
        });
        for _ in 0..10 {
            assert_eq!(bob.post(ACQUIRE, &claim).ok().get("conflict"), None);
        }
    }
}

#[test]
fn the_list_of_sessions_has_their_authenticated_names() {
    let _one = one_cluster();
    let cluster = with_policy();
    let proxy = Proxy::start(&cluster, "a", "--credentials proxy");
    let [mut alice, mut bob] =
        ["alice", "bob"].map(|name| proxy.unix().retrying().with(&bearer(&cluster, name)));
    assert_eq!(alice.post("/v1/sessions/list", &json!({})).ok()["items"], json!([]));
    bob.post(ACQUIRE, &lock("bob/1")).ok();
    alice.post(ACQUIRE, &lock("alice/1")).ok();
    let items = alice.post("/v1/sessions/list", &json!({})).ok()["items"].take();
    assert_eq!([&items[0]["name"], &items[1]["name"]], ["token:bob", "token:alice"]);
}

#[test]
fn each_caller_has_its_own_rights_and_never_those_of_the_proxy() {
    let _one = one_cluster();
    let cluster = with_policy();
    let options = "--credentials proxy --tls-certificate front/tls.crt --tls-key front/tls.key --tokens-max 2 --log debug";
    let proxy = Proxy::start(&cluster, "a", options);
    let anybody = || proxy.unix().retrying();
    let as_ = |name: &str| anybody().with(&bearer(&cluster, name));

    let session = https(&cluster, &proxy)
        .with(&bearer(&cluster, "alice"))
        .post(ACQUIRE, &lock("secret-key"))
        .ok()["session"]
        .clone();
    let renewal = json!({"session": session});
    as_("bob").post(ACQUIRE, &lock("secret-key")).is(403, "not_allowed");
    let epoch = as_("bob").post(ACQUIRE, &lock("bob/1")).ok()["epoch"].take();
    let force = json!({"key": "bob/1", "epoch": epoch, "reason": "test"});
    as_("alice").post("/v1/locks/force-release", &force).is(403, "not_allowed");
    anybody().post("/v1/locks/force-release", &force).is(401, "unauthenticated");
    only_operators_report_deaths(&cluster, as_("alice"), as_("bob"));
    as_("bob").post("/v1/sessions/renew", &renewal).is(403, "not_allowed");
    as_("bob").post("/v1/sessions/close", &renewal).is(403, "not_allowed");
    let renewed = as_("bob").post("/v1/sessions/renew-many", &json!({"sessions": [session]})).ok();
    includes(&renewed, json!({"failed": [{"code": "not_allowed"}]}));
    let calls = batch([(ACQUIRE, lock("secret-key")), ("/v1/sessions/close", renewal.clone())]);
    includes(
        &as_("bob").post("/v1/batch", &calls).ok(),
        json!({"answers": [{"status": 403}, {"status": 403}]}),
    );
    anybody().post("/v1/batch", &calls).is(401, "unauthenticated");
    let wait = json!({"session": session, "tickets": [1], "wait_ms": 0});
    // A token that is unused for 30 s gives its place to another, so both are used just before Carol asks.
    as_("alice").post("/v1/sessions/renew", &renewal).ok();
    as_("bob").post("/v1/wait", &wait).is(403, "not_allowed");
    as_("carol").post(ACQUIRE, &lock("bob/2")).is(429, "too_many_requests");
    for path in ["/metrics", "/status"] {
        assert_eq!(
            [anybody().get(path), as_("bob").get(path), as_("alice").get(path)].map(|a| a.status),
            [401, 403, 200]
        );
    }
    has(&anybody().post(ACQUIRE, &lock("nobody")).head, "www-authenticate: Bearer");
    let own = Proxy::start(&cluster, "own", "--credentials proxy --own-name");
    own.tcp().retrying().post(ACQUIRE, &lock("lent")).ok();
    let audit = cluster.prints("palisade --credentials proxy audit | grep granted");
    let granted: Vec<Value> = audit.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    includes(&json!(granted), json!([{"name": "token:alice"}, {"name": "token:bob"}, {"name": "cn:proxy"}]));

    has(&proxy.post(ACQUIRE, &lock("plain")).text, "use https://");
    has(&readiness(&proxy, "/readyz"), "200 ready");
    let nameless = Proxy::start(&cluster, "nameless", "--authorities root/ca.crt");
    has(&readiness(&nameless, "/readyz"), "503 not ready: the nodes reject the proxy's identity");
    has(&readiness(&nameless, "/readyz/traffic"), "200 ready");
    nameless.tcp().retrying().with(&bearer(&cluster, "alice")).post("/v1/sessions/renew", &renewal).ok();
    has(&readiness(&nameless, "/readyz"), "200 ready");

    wrong_tokens_disturb_nobody(&proxy, as_("alice"), &renewal);
    let certificate = || {
        let mut caller = https(&cluster, &proxy);
        caller.get("/healthz");
        caller.stream.get_ref().conn.peer_certificates().unwrap()[0].clone()
    };
    let old = certificate();
    cluster.prints("cp next/tls.* front; grep -v '^alice ' tokens > fewer; mv fewer tokens");
    until("the new certificate is shown", || (certificate() != old).then_some(()));
    until("the token is revoked", || {
        (as_("alice").post("/v1/sessions/renew", &renewal).status == 401).then_some(())
    });
    as_("carol").post(ACQUIRE, &lock("bob/2")).ok();

    let log = proxy.process.stderr();
    for secret in [
        session.as_str().unwrap().split('.').nth(1).unwrap(),
        cluster.prints("cat alice").trim(),
        "secret-key",
    ] {
        assert!(!log.contains(secret), "{log}");
    }
}

fn only_operators_report_deaths(
    cluster: &Cluster,
    mut reader: Caller<UnixStream>,
    mut locker: Caller<UnixStream>,
) {
    let open = json!({"owner": "dead", "ttl_ms": 300_000});
    let id = locker.post("/v1/sessions/open", &open).ok()["session_id"].take();
    locker.post("/v1/sessions/cutoff", &json!({})).is(403, "not_allowed");
    let as_of = reader.post("/v1/sessions/cutoff", &json!({})).ok()["as_of"].take();
    for mut report in [json!({"session_id": id}), json!({"owner": "dead", "as_of": as_of})] {
        report["evidence"] = "test".into();
        reader.post(REPORT, &report).is(403, "not_allowed");
        locker.post(REPORT, &report).is(403, "not_allowed");
    }
    has(&cluster.prints("palisade --credentials proxy sessions"), "dead");
}

fn wrong_tokens_disturb_nobody(proxy: &Proxy, mut alice: Caller<UnixStream>, renewal: &Value) {
    let before = alice.metric("upstreams");
    let mut strangers: Vec<_> =
        (0..100).map(|n| proxy.unix().with(&format!("Authorization: Bearer wrong-{n}"))).collect();
    for stranger in &mut strangers {
        stranger.send("/v1/sessions/renew", renewal);
    }
    alice.post("/v1/sessions/renew", renewal).ok();
    let statuses: Vec<u16> = strangers.iter_mut().map(|stranger| stranger.answer().status).collect();
    assert!(statuses.iter().all(|status| [401, 429, 503].contains(status)), "{statuses:?}");
    strangers.swap_remove(0).retrying().post("/v1/sessions/renew", renewal).is(401, "unauthenticated");
    // Alice, Bob and the proxy itself have kept their places, and no stranger has one.
    assert!((3..=before).contains(&alice.metric("upstreams")));
}

#[test]
fn no_write_that_was_applied_is_refused_when_its_token_is_revoked() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_steady(SETTINGS);
    cluster.prints(
        "palisade certs init ca; palisade certs node --ca ca --host 127.0.0.1 node
        palisade certs client --ca ca root root
        for name in alice bob; do palisade certs token $name $name >> tokens; done",
    );
    cluster.start_all();
    let proxy = Proxy::start(&cluster, "a", "--credentials root");
    let as_ = |name: &str| proxy.unix().with(&bearer(&cluster, name));
    let read = |key: u8| as_("bob").retrying().post("/v1/keys/get", &json!({"key": key.to_string()})).ok();
    let start = |key: u8| {
        let open = json!({"key": key.to_string(), "ttl_ms": 300_000});
        let session = as_("alice").retrying().post("/v1/sessions/open", &open).ok()["session"].take();
        let mut caller = as_("alice");
        let is_refused = move |ticket: &u32| {
            let changes = json!([{"key": key.to_string(), "value": format!("write {ticket}.")}]);
            let write = json!({"session": session, "ticket": ticket, "changes": changes});
            caller.post("/v1/keys/write", &write).status == 401
        };
        (key, std::thread::spawn(move || (1..u32::MAX).find(is_refused).expect("a refusal")))
    };
    let writers: Vec<_> = (0..8).map(start).collect();
    until("the last caller writes", || read(7).to_string().contains("write ").then_some(()));
    cluster.prints("tail -n 1 tokens > new; mv new tokens");
    for (key, writer) in writers {
        let refused = writer.join().expect("a ticket");
        assert!(!read(key).to_string().contains(&format!("write {refused}.")));
    }
}
