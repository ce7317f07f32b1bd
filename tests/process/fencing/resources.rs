//! One lock per resource: a second key for the same thing is noticed, listed, and can be withdrawn.

use palisade_client::ClusterVersion;
use serde_json::{Value, json};

use crate::proxy::kit::{Proxy, includes};
use crate::storage::snapshots::client;
use crate::support::asking::{all_at, run};
use crate::support::{CALM, Cluster, PATIENCE, Process, finish, one_cluster, until};

fn listed(cluster: &Cluster, flags: &[&str]) -> Vec<Value> {
    let end = finish(cluster.command(["--json", "resources"]).args(flags));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    end.stdout.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

#[test]
fn a_second_key_of_a_resource_is_warned_of_the_first_listed_and_withdrawn() {
    let _one = one_cluster();
    let cluster = Cluster::start_steady("");
    let hold = |key: &str| {
        let flags = ["lock", "--resource", "billing db", "--hold", key];
        let mut holder = Process::start(&mut cluster.command(flags));
        holder.line();
        holder
    };
    let mut first = hold("orders");
    until("the first is on record", || (listed(&cluster, &[]).len() == 1).then_some(()));
    assert_eq!(listed(&cluster, &["--conflicts"]), Vec::<Value>::new());

    let mut second = hold("invoices");
    until("the second is warned", || second.stderr().contains("the key orders").then_some(()));
    assert_eq!(first.stderr(), "", "the first was alone when it asked");
    let expected = json!({
        "resource": "billing db", "count": 2, "conflict": true, "keys": ["invoices", "orders"],
    });
    assert_eq!(listed(&cluster, &["--conflicts"]), [expected]);
    let text = finish(&mut cluster.command(["resources"])).stdout;
    assert!(text.contains("CONFLICT") && text.contains("invoices, orders"), "{text}");
    let leader = cluster.leader_of("billing db");
    until("the metric says so", || {
        (cluster.metric(leader, "palisade_resource_conflicts") == 1).then_some(())
    });

    // A command that is over at once still hears it, and only once.
    let quick = ["lock", "--resource", "billing db", "payroll", "--", "true"];
    let quick = finish(&mut cluster.command(quick));
    assert_eq!((quick.code, quick.stderr.matches("warning").count()), (Some(0), 1), "{}", quick.stderr);

    second.signal(rustix::process::Signal::INT);
    assert_eq!(second.wait().code(), Some(0));
    for key in ["invoices", "payroll"] {
        let retired = finish(&mut cluster.command(["retire", key]));
        assert_eq!(retired.code, Some(0), "{}", retired.stderr);
    }
    assert_eq!(listed(&cluster, &["--conflicts"]), Vec::<Value>::new());
    assert_eq!(listed(&cluster, &[])[0]["keys"], json!(["orders"]));
    first.signal(rustix::process::Signal::INT);
    assert_eq!(first.wait().code(), Some(0));
    assert_eq!(first.stderr(), "");
}

fn registering() -> Cluster {
    let mut cluster = Cluster::format_sharded(1, CALM);
    cluster.start_all();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster
}

#[test]
fn a_guard_has_its_conflict_with_the_grant_until_the_other_key_is_retired() {
    let _one = one_cluster();
    let cluster = registering();
    run(async {
        let client = client(cluster.endpoints());
        let session = client.session().ttl(5 * PATIENCE).open().await.expect("a session");
        let other_of = async |key| {
            let guard = session.fenced(key, "db").acquire().await.expect("a grant");
            let other = guard.conflict().map(|conflict| conflict.other.to_string());
            guard.release().await.expect("a release");
            other
        };
        assert_eq!(other_of("one").await, None);
        assert_eq!(other_of("two").await.as_deref(), Some("one"));
        assert_eq!(other_of("one").await.as_deref(), Some("two"));
        cluster.prints("palisade retire two");
        assert_eq!(other_of("one").await, None);
    });
}

#[test]
fn a_proxy_sends_one_request_for_a_new_key_and_counts_each_conflict_once() {
    const KEYS: u64 = 60;
    let _one = one_cluster();
    let cluster = registering();
    let proxy = Proxy::start(&cluster, "a", "");
    let session = proxy.post("/v1/sessions/open", &json!({"ttl_ms": 300_000})).ok()["session"].clone();
    let before = proxy.tcp().metric("upstream_requests_total");
    for ticket in (1..=KEYS).chain([KEYS]) {
        let acquire =
            json!({"session": session, "ticket": ticket, "key": format!("k{ticket}"), "resource": "db"});
        proxy.post("/v1/locks/acquire", &acquire).ok();
    }
    assert_eq!(proxy.tcp().metric("resource_conflicts_total"), KEYS - 1);
    assert!(proxy.tcp().metric("upstream_requests_total") - before < KEYS * 3 / 2);
    assert!(proxy.process.stderr().matches("protects the same resource").count() < KEYS as usize - 1);

    // A pool still needs a request of its own.
    proxy.post("/v1/locks/acquire", &json!({"key": "pool", "of": 2, "resource": "db"})).ok();
    until("the pool's conflict", || (proxy.tcp().metric("resource_conflicts_total") == KEYS).then_some(()));
}

#[test]
fn an_http_caller_is_told_of_a_conflict_until_the_other_key_is_retired() {
    const ACQUIRE: &str = "/v1/locks/acquire";
    let _one = one_cluster();
    let cluster = registering();
    let proxy = Proxy::start(&cluster, "a", "");
    let session = proxy.post("/v1/sessions/open", &json!({"ttl_ms": 300_000})).ok()["session"].clone();
    let claim =
        |ticket: u64, key: &str| json!({"session": session, "ticket": ticket, "key": key, "resource": "db"});
    let with = |other: &str| json!({"resource": "db", "other": other, "keys": 2});

    assert_eq!(proxy.post(ACQUIRE, &claim(1, "one")).ok().get("conflict"), None);
    for _ in 0..2 {
        assert_eq!(proxy.post(ACQUIRE, &claim(2, "two")).ok()["conflict"], with("one"));
    }
    let unrelated = json!({"session": session, "ticket": 3, "key": "three", "resource": "queue"});
    let calls = [claim(1, "one"), unrelated].map(|body| json!({"path": ACQUIRE, "body": body}));
    let answers = proxy.post("/v1/batch", &json!({"calls": calls})).ok()["answers"].take();
    assert_eq!(answers[0]["body"]["conflict"], with("two"));
    assert_eq!((&answers[1]["status"], answers[1]["body"].get("conflict")), (&json!(200), None));

    // A claim that waits is told while it is queued, and again with its grant.
    let waiter = proxy.holder("unrelated");
    let waiting = json!({"session": waiter, "ticket": 2, "key": "two", "resource": "db", "wait_ms": 1});
    includes(&proxy.post(ACQUIRE, &waiting).json(), json!({"state": "queued", "conflict": with("one")}));
    let wait = json!({"session": waiter, "tickets": [2], "wait_ms": 60_000});
    let (done, ended) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        // When one wait has ended the other, the leader has the later one.
        for mut caller in [proxy.tcp(), proxy.tcp()] {
            let (done, wait) = (done.clone(), &wait);
            scope.spawn(move || done.send(caller.post("/v1/wait", wait).ok()).expect("a receiver"));
        }
        assert_eq!(ended.recv().expect("an answer"), json!({"granted": [], "ask_again": []}));
        proxy.post("/v1/release", &json!({"session": session, "ticket": 2})).ok();
    });
    includes(&ended.recv().expect("an answer"), json!({"granted": [{"conflict": with("one")}]}));

    proxy.post("/v1/sessions/close", &json!({"session": waiter})).ok();
    until("the key is retired", || {
        (finish(&mut cluster.command(["retire", "two"])).code == Some(0)).then_some(())
    });
    assert_eq!(proxy.post(ACQUIRE, &claim(1, "one")).ok().get("conflict"), None);

    // The acquire of a place does not wait for the registration of its pool.
    let place = json!({"session": session, "ticket": 4, "key": "pool", "of": 2, "resource": "db"});
    assert_eq!(
        until("the pool is told", || proxy.post(ACQUIRE, &place).ok().get("conflict").cloned()),
        with("one")
    );
}
