//! A lock with quarantine passes on only if its holder releases it, or an operator does.

use serde_json::{Value, json};

use super::row::Row;
use crate::clients::http::Answer;
use crate::clients::meddler::ACQUIRE;
use crate::clients::scene::HOUR;
use crate::support::shell::has;

rows!(a_lost_session_leaves_its_locks_in_quarantine, a_close_waits_for_a_handle_with_quarantine);
rows!(http; an_older_server_fails_the_call, a_longest_hold_is_rejected);

fn with_quarantine(mut command: Value) -> Value {
    command["quarantine"] = true.into();
    command
}

fn a_lost_session_leaves_its_locks_in_quarantine(row: &Row) {
    let (client, keys) = (row.client(), ["one", "shared", "pool", "wrapped"].map(|name| row.key(name)));
    let [one, shared, pool, wrapped] = &keys;
    let locks =
        [json!({ "key": one }), json!({ "key": shared, "shared": true }), json!({ "key": pool, "of": 1 })]
            .map(|lock| client.ask("lock", with_quarantine(lock)).done());
    let work = client.begin("wrap", with_quarantine(json!({ "key": wrapped })));
    client.lock(&row.key("plain"));
    row.lose(&client);
    work.until_told();
    work.ask("finish", json!({ "how": "return" })).answer();
    work.ended().fails("lost");
    locks.iter().for_each(|lock| lock.release_lost());
    has(&client.finds_busy(one, 0), "quarantine");
    client.run("close", json!({}));
    row.until_free(&row.key("plain"));
    for key in &keys {
        assert_eq!(row.describe(key)["holders"][0]["standing"], "quarantined", "{key}");
    }
}

fn a_close_waits_for_a_handle_with_quarantine(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    let lock = client.ask("lock", with_quarantine(json!({ "key": key }))).done();
    let work = client.begin("wrap", row.stubborn(&row.key("other")));
    let close = client.ask("close", json!({}));
    work.until_told();
    work.finish("return");
    work.ended().answer();
    row.until_free(&row.key("other"));
    assert!(row.is_held(&key), "the close has freed a lock whose work may still run");
    lock.ask("release", json!({})).answer();
    close.done();
    assert!(!row.is_held(&key));
}

fn an_older_server_fails_the_call(row: &Row) {
    let ((meddler, client), key) = (row.meddled(HOUR), row.key("k"));
    client.lock(&key).release();
    assert!(meddler.claim_of(&key).expect("a claim").get("quarantine").is_none());
    let mut old_proxy = Answer::problem(400, "bad_request");
    old_proxy.body["field"] = "quarantine".into();
    old_proxy.body["detail"] = "field `quarantine`: unknown field `quarantine`".into();
    let mut old_node = Answer::problem(503, "not_yet");
    old_node.body["detail"] = "cannot use `quarantine` before all nodes are upgraded".into();
    let claims = meddler.trap(ACQUIRE);
    for refusal in [old_proxy, old_node] {
        let lock = client.ask("lock", with_quarantine(json!({ "key": key })));
        claims.next().answer_itself(refusal);
        let failure = lock.answer();
        assert_eq!(failure["error"], "other", "{failure}");
        has(&failure["message"].to_string().to_lowercase(), "quarantine");
    }
}

fn a_longest_hold_is_rejected(row: &Row) {
    let client = row.client();
    client.ask("lock", with_quarantine(json!({ "key": row.key("k"), "max_hold_ms": 60_000 }))).fails("other");
    assert!(!row.is_held(&row.key("k")));
}
