//! A timeout limits the wait for another holder, and nothing else.

use std::time::Duration;

use serde_json::json;

use super::relay::Fate;
use super::row::Row;
use crate::clients::driver::epoch_of;

rows!(
    a_tiny_timeout_gets_a_free_key_and_calls_a_held_key_busy,
    finished_work_succeeds_although_its_release_gets_no_answer,
    an_overloaded_key_uses_most_of_its_grants,
);

const LATENCY: Duration = Duration::from_millis(20);

fn a_tiny_timeout_gets_a_free_key_and_calls_a_held_key_busy(row: &Row) {
    let [free, a, b, held] = ["free", "a", "b", "held"].map(|name| row.key(name));
    row.rival().lock(&held);
    row.relay.delay_replies(LATENCY);
    let client = row.client();
    client.ask_lock(&free, false, Some(1)).done();
    client.ask("lock_all", json!({ "keys": [a, b], "timeout_ms": 1 })).done();
    for key in [held, free] {
        client.ask_lock(&key, false, Some(1)).fails("busy");
        client.ask("lock_all", json!({ "keys": [key], "timeout_ms": 1 })).fails("busy");
    }
}

fn finished_work_succeeds_although_its_release_gets_no_answer(row: &Row) {
    let (client, keys) = (row.client(), ["wrapped", "plain"].map(|name| row.key(name)));
    let (work, lock) = (client.ask("wrap", json!({ "key": keys[0] })).done(), client.lock(&keys[1]));
    work.until_begun(1);
    row.relay.inject(|_| Fate::Lose);
    work.finish("return");
    let release = lock.ask("release", json!({}));
    work.ended().done();
    // An explicit release may say that it is unconfirmed.
    let outcome = release.outcome();
    assert!(outcome.as_ref().err().is_none_or(|kind| kind == "unavailable"), "{outcome:?}");
    row.relay.heal();
    keys.iter().for_each(|key| row.until_free(key));
}

fn an_overloaded_key_uses_most_of_its_grants(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    let first = client.lock(&key);
    first.release();
    row.relay.delay_replies(LATENCY);
    let groups = [(); 8].map(|()| {
        // A round trip between the groups spreads their deadlines.
        client.run("get", json!({ "key": key }));
        client.ask("contend", json!({ "key": key, "callers": 5, "calls": 6, "timeout_ms": 200 }))
    });
    let counts = groups.map(|group| group.done().answer);
    let sum = |outcome: &str| counts.iter().filter_map(|group| group[outcome].as_u64()).sum::<u64>();
    assert_eq!(sum("granted") + sum("busy"), 8 * 5 * 6, "{counts:?}");
    row.until_free(&key);
    let (used, made) = (sum("granted"), epoch_of(&row.describe(&key)) - first.epoch());
    assert!(used * 2 > made, "only {used} of {made} grants were used");
}
