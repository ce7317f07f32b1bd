//! A lock with quarantine passes on only if its holder releases it, or an operator does.

use serde_json::{Value, json};

use super::relay::Fate;
use super::row::{Flavour, Row};
use crate::clients::http::Request;
use crate::clients::meddler::ACQUIRE;
use crate::clients::stage::Proxy;
use crate::support::shell::has;
use crate::support::{palisade, until};

rows!(a_lost_session_leaves_its_locks_in_quarantine);
rows!(a_silent_waiter_blocks_neither_a_key_nor_an_election);
rows!([python_aio PythonAio, rust_async RustAsync]; work_that_the_library_cancels_keeps_its_key);
rows!(http; a_longest_hold_is_rejected);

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

fn a_longest_hold_is_rejected(row: &Row) {
    let client = row.client();
    client.ask("lock", with_quarantine(json!({ "key": row.key("k"), "max_hold_ms": 60_000 }))).fails("other");
    assert!(!row.is_held(&row.key("k")));
}

/// The waiter's session lasts for an hour, so only a withdrawn offer lets the rival in.
fn a_silent_waiter_blocks_neither_a_key_nor_an_election(row: &Row) {
    let (client, holder, [key, election]) =
        (row.client(), row.rival(), ["k", "election"].map(|name| row.key(name)));
    holder.lock(&key);
    holder.send("/v1/elections/campaign", json!({ "key": election, "value": "v" }));
    let waits = [
        client.ask("lock", with_quarantine(json!({ "key": key }))),
        client.ask("elect", json!({ "key": election, "value": "v" })),
    ];
    [&key, &election].into_iter().for_each(|key| row.until_waiting(key));
    // Nothing shows when a waiter has asked for an offer. It needs one round trip, and this gives it twenty.
    (0..10).for_each(|_| client.lock(&row.key("other")).release());
    row.relay.inject(|_| Fate::Lose);
    holder.close();
    for key in [&key, &election] {
        until("the offer is withdrawn", || (row.describe(key)["waiting"] == 0).then_some(()));
        assert!(!row.is_held(key));
    }
    row.relay.heal();
    waits.into_iter().for_each(|wait| wait.done().release());
}

fn work_that_the_library_cancels_keeps_its_key(row: &Row) {
    let (client, [key, plain]) = (row.client(), ["k", "plain"].map(|name| row.key(name)));
    let work = client.begin("wrap", with_quarantine(json!({ "key": key })));
    client.run("put", json!({ "key": plain, "value": "v" }));
    let close = client.ask("close", json!({}));
    work.until_told();
    work.ask("finish", json!({ "how": "stop" })).answer();
    close.done();
    assert!(row.is_held(&key) && row.stored(&plain).is_null());
}

#[test]
fn a_proxy_frees_the_lock_of_a_session_that_its_caller_never_learned_of() {
    // This flavour's relay leads to the node's own port.
    Flavour::RustAsync.play(|row| {
        let (folder, key, mut command) = (tempfile::tempdir().unwrap(), row.key("k"), palisade());
        command.env("PALISADE_ENDPOINTS", row.relay.address.to_string());
        let mut proxy = Proxy::start(command, format!("unix:{}/socket", folder.path().display()));
        proxy.until_serving();
        let claim = with_quarantine(json!({ "key": key, "advisory": true, "open": { "ttl_ms": 3_600_000 } }));
        let in_grant = key.clone();
        row.relay.inject(move |chunk| match chunk.is_reply && chunk.find(&in_grant).is_some() {
            true => Fate::CutAfter(0),
            false => Fate::Pass,
        });
        let call = std::thread::spawn(move || (Request::new(ACQUIRE, claim).send(&proxy.address), proxy));
        until("the grant", || row.is_held(&key).then_some(()));
        let (answer, _proxy) = call.join().unwrap();
        assert_eq!(answer.unwrap().status, 503);
        row.until_free(&key);
    });
}
