//! What a client says during an outage, and what it frees afterwards.

use std::time::Duration;

use serde_json::json;

use super::row::Row;

rows!(ended_work_is_freed_after_an_outage_although_the_client_closes);
rows!(http; an_unreachable_cluster_is_reported_once, a_pause_is_not_blamed_on_an_earlier_failure);

const TTL: Duration = Duration::from_secs(4);

fn ended_work_is_freed_after_an_outage_although_the_client_closes(row: &Row) {
    row.at_its_own_node().until_conclusive(|row| {
        let client = row.client_with(TTL);
        let [plain, finished, interrupted, awaited, member] =
            ["plain", "finished", "interrupted", "awaited", "member"].map(|name| row.key(name));
        let guarded = |key: &str| client.ask("lock", json!({ "key": key, "quarantine": true }));
        let (lock, work, cut_short) =
            (client.lock(&plain), guarded(&finished).done(), guarded(&interrupted).done());
        let registration = client.ask("put", json!({ "key": member, "value": "v" })).done();
        row.rival().lock(&awaited);
        let _waiter = guarded(&awaited);
        row.until_waiting(&awaited);

        let has_finished_in_time = row.without_node(|| {
            work.ask("release", json!({}));
            let is_in_time = lock.is_valid();
            lock.until_lost();
            is_in_time
        });
        for ended in [lock, cut_short, registration] {
            ended.ask("release", json!({})).answer();
        }
        client.ask("close", json!({})).answer();
        assert!(row.is_held(&interrupted), "interrupted work has left its quarantine");
        let is_freed = !row.is_held(&plain) && !row.is_held(&finished) && row.stored(&member).is_null();
        let has_left = row.describe(&awaited)["waiting"] == 0;
        // The expiry of the session would free most of this too.
        let lives = row.describe(&interrupted)["holders"][0]["standing"] == "live";
        (has_finished_in_time && lives).then(|| assert_eq!((is_freed, has_left), (true, true)))
    });
}

fn an_unreachable_cluster_is_reported_once(row: &Row) {
    let (client, warning) = (row.client(), "cannot reach the cluster");
    row.relay.cut_off();
    let tries = ["a", "b", "c"].map(|key| client.ask_lock(&row.key(key), false, Some(1)));
    tries.into_iter().for_each(|lock| drop(lock.fails("unavailable")));
    client.until_logged(warning);
    row.relay.heal();
    client.lock(&row.key("a"));
    assert_eq!(client.log().matches(warning).count(), 1, "{}", client.log());
}

fn a_pause_is_not_blamed_on_an_earlier_failure(row: &Row) {
    let (dead, key) = (row.behind_another_relay(), row.key("k"));
    dead.relay.cut_off();
    let client = row.client_at(&[&dead.relay, &row.relay], TTL / 2);
    let lock = client.lock(&key);
    client.pause();
    row.until_free(&key);
    client.resume();
    lock.until_lost();
    client.until_logged("paused");
}
