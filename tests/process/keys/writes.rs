//! Lasting keys and guarded writes in a real cluster: through leader kills, by HTTP, and across a restore.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use palisade_client::{Revision, WriteError, blocking};
use serde_json::{Value, json};

use crate::cluster::kill::everybody_caught_up;
use crate::proxy::kit::{Proxy, includes};
use crate::storage::backup::restore_all;
use crate::storage::snapshots::client;
use crate::support::asking::run;
use crate::support::{Cluster, PATIENCE, half_the_host, one_cluster, until};

fn number(value: Option<&[u8]>) -> u64 {
    value.map_or(0, |value| String::from_utf8_lossy(value).parse().expect("a number"))
}

#[test]
fn callers_that_count_by_compare_and_set_lose_no_update_through_leader_kills() {
    let _half = half_the_host();
    let mut cluster = Cluster::start();
    let (counted, is_over) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    // Killing and starting nodes blocks this thread, and the callers must be at work meanwhile.
    let start_caller = |_| {
        let (endpoints, counted, is_over) = (cluster.endpoints(), counted.clone(), is_over.clone());
        std::thread::spawn(move || {
            run(async {
                let session = client(endpoints).session().ttl(PATIENCE).open().await.expect("a session");
                while !is_over.load(Ordering::Relaxed) {
                    let next = |old: Option<&[u8]>| (number(old) + 1).to_string();
                    session.write().update("count", next).await.expect("an update");
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            });
        })
    };
    let callers: Vec<_> = (0..32).map(start_caller).collect();
    for _ in 0..4 {
        let goal = counted.load(Ordering::Relaxed) + 50;
        until("the callers count", || (counted.load(Ordering::Relaxed) >= goal).then_some(()));
        let leader = cluster.leader_of("count");
        cluster.kill_and_restart(leader);
        run(everybody_caught_up(&cluster));
    }
    is_over.store(true, Ordering::Relaxed);
    callers.into_iter().for_each(|caller| caller.join().expect("no update has failed"));
    let row = run(async { client(cluster.endpoints()).get("count").await })
        .expect("a read")
        .value
        .expect("the key");
    assert_eq!(number(Some(&row.value)), counted.load(Ordering::Relaxed));
}

#[test]
fn a_replaced_holder_changes_nothing_and_no_revision_comes_again_after_a_restore() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let open = |cluster: &Cluster| {
        let mut config = palisade_client::ClientConfig::new(cluster.endpoints());
        config.call_timeout = PATIENCE;
        let client = blocking::Client::connect(config).expect("a client");
        (client.session().open().expect("a session"), client)
    };
    let (session, _) = open(&cluster);
    let guard = session.fenced("{job}", "checkpoint").acquire().expect("a grant");
    let fence = guard.fence().clone();
    let kept = guard.write().set("{job}/at", "1").commit().expect("a write");
    cluster.prints(&format!("palisade force-release '{{job}}' --epoch {} --reason test", fence.epoch()));
    for write in [guard.write(), session.write().if_revision("{job}/at", Revision(0)).if_held(&fence)] {
        assert_eq!(write.set("{job}/at", "2").commit(), Err(WriteError::NotHeld(fence.clone())));
    }

    cluster.prints("palisade backup saved");
    let lost = (0..20).map(|_| session.write().set("{job}/at", "3").commit().expect("a write")).max();
    restore_all(&mut cluster, "saved");
    let (session, client) = open(&cluster);
    let row = client.get("{job}/at").expect("a read").value.expect("the key");
    assert_eq!((&*row.value, row.modified), (&b"1"[..], kept));
    let revision =
        session.write().if_revision("{job}/at", kept).set("{job}/at", "4").commit().expect("a write");
    assert!(Some(revision) > lost, "{revision} after {lost:?}");
    let stale = session.write().if_revision("{job}/at", kept).delete("{job}/at").commit();
    assert_eq!(stale, Err(WriteError::Conflict { key: "{job}/at".into(), modified: revision }));
}

#[test]
fn a_write_by_http_is_applied_once_and_each_fault_has_its_problem() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(2);
    let proxy = Proxy::start(&cluster, "proxy", "");
    let [session, other] =
        [(); 2].map(|()| proxy.post("/v1/sessions/open", &json!({"owner": "me"})).ok()["session"].clone());
    let write = |session: &Value, ticket: u64, guards: Value, changes: Value| {
        proxy.post(
            "/v1/keys/write",
            &json!({"session": session, "ticket": ticket, "guards": guards, "changes": changes}),
        )
    };
    let acquire = json!({"session": session, "ticket": 1, "key": "{t}é", "advisory": true});
    let fence = proxy.post("/v1/locks/acquire", &acquire).ok()["fence"].clone();
    let guards = json!([{"fence": fence}, {"key": "{t}a", "modified": "0"}]);
    let changes =
        json!([{"key": "{t}a", "value_hex": "ff"}, {"key": "{t}m", "value": "", "ephemeral": true}]);
    let revision = write(&session, 2, guards.clone(), changes.clone()).ok()["revision"].clone();
    assert_eq!(write(&session, 2, guards.clone(), changes.clone()).ok()["revision"], revision);
    let lasting =
        json!({"lasting": true, "value_hex": "ff", "session_id": "0-0", "owner": "me", "modified": revision});
    let items = json!({"items": [lasting, {"lasting": false, "value": ""}]});
    includes(&proxy.post("/v1/keys/list", &json!({"prefix": "{t}"})).ok(), items);

    let failed = write(&session, 3, guards.clone(), changes.clone()).is(409, "guard_failed");
    includes(&failed, json!({"guard": 1, "key": "{t}a", "modified": revision}));
    assert_eq!(
        write(&session, 3, guards.clone(), changes.clone()).is(409, "ticket_finished")["outcome"],
        "refused"
    );
    write(&session, 2, Value::Null, changes.clone()).is(409, "ticket_mismatch");
    write(&other, 1, Value::Null, json!([{"key": "{t}m", "delete": true}])).is(409, "owned_by_other");
    write(&other, 2, Value::Null, json!([{"key": "{t}m", "value": "v"}])).is(409, "class_mismatch");
    proxy
        .post("/v1/keys/delete", &json!({"session": other, "ticket": 3, "key": "{t}a"}))
        .is(409, "class_mismatch");
    proxy.post("/v1/release", &json!({"session": session, "ticket": 1})).ok();
    let failed = write(&other, 4, guards, changes).is(409, "guard_failed");
    includes(&failed, json!({"guard": 0, "key": "{t}é", "modified": null}));

    let one = json!({"key": "a", "value": "v"});
    let long = |key| json!({"key": key, "value": "v".repeat(10_000)});
    for (guards, changes, field) in [
        (json!([]), json!([]), "changes"),
        (json!([]), json!([one, one]), "changes"),
        (json!([]), json!([long("{t}a"), long("{t}b")]), "changes"),
        // The two keys are in different shards.
        (json!([{"key": "d", "modified": "0"}]), json!([one]), "changes"),
        (json!([]), json!([one, {"key": "b"}]), "changes[1]"),
        (json!([]), json!([{"key": "a", "value": "v", "delete": true}]), "changes[0]"),
        (json!(vec![json!({"key": "a", "modified": "0"}); 9]), json!([one]), "guards"),
        (json!([{"key": "a"}]), json!([one]), "guards[0]"),
        (json!([{"key": "a", "modified": 0}]), json!([one]), "guards[0].modified"),
        (json!([{"fence": "a"}]), json!([one]), "guards[0].fence"),
    ] {
        assert_eq!(write(&other, 5, guards, changes).is(400, "bad_request")["field"], field);
    }
}
