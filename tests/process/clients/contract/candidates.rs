//! A candidate keeps campaigning, never ends unnoticed, and hands over only when its work has returned.

use std::time::Duration;

use serde_json::json;

use super::row::{Flavour, Row};
use crate::clients::driver::{Driver, Held};

rows!(
    a_candidate_outlasts_an_outage_in_its_work_and_at_its_start,
    an_error_after_a_loss_does_not_end_a_candidate,
    any_other_error_ends_a_candidate_and_is_passed_on,
    a_candidate_pauses_between_terms,
    closing_stops_the_work_before_it_hands_over,
);
rows!(
    [python_sync PythonSync, python_aio PythonAio, node Node, java Java];
    a_failing_leader_callback_ends_a_candidate,
    a_future_of_the_work_is_awaited_or_rejected,
);

fn campaign<'a>(client: &'a Driver, key: &str) -> Held<'a> {
    client.ask("lead", json!({ "key": key, "value": "v", "work": "steered" })).done()
}

fn leading<'a>(client: &'a Driver, key: &str) -> Held<'a> {
    let candidate = campaign(client, key);
    candidate.until_begun(1);
    candidate
}

/// The two share one outage, because it must last until a read gives up.
fn a_candidate_outlasts_an_outage_in_its_work_and_at_its_start(row: &Row) {
    let client = row.client();
    let leader = leading(&client, &row.key("old"));
    row.relay.cut_off();
    leader.finish("read");
    let newcomer = row.client();
    let starter = campaign(&newcomer, &row.key("new"));
    let reads = [&client, &newcomer].map(|client| client.ask("get", json!({ "key": row.key("k") })));
    reads.into_iter().for_each(|read| drop(read.fails("unavailable")));
    row.relay.heal();
    leader.until_begun(2);
    starter.until_begun(1);
}

fn an_error_after_a_loss_does_not_end_a_candidate(row: &Row) {
    let client = row.client();
    let candidate = leading(&client, &row.key("k"));
    row.lose(&client);
    candidate.until_told();
    if row.flavour != Flavour::RustAsync {
        candidate.finish("fail");
    }
    candidate.until_begun(2);
}

fn any_other_error_ends_a_candidate_and_is_passed_on(row: &Row) {
    let (client, key, lock) = (row.client(), row.key("k"), row.key("lock"));
    let candidate = leading(&client, &key);
    candidate.finish("fail");
    candidate.ended().fails("other");
    row.until_free(&key);

    row.rival().lock(&lock);
    campaign(&client, &lock).ended().fails("other");
}

fn a_failing_leader_callback_ends_a_candidate(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    client
        .ask("lead", json!({ "key": key, "value": "v", "on_leader": "fail" }))
        .done()
        .ended()
        .fails("other");
    row.until_free(&key);
}

fn a_candidate_pauses_between_terms(row: &Row) {
    const PAUSES: u32 = 8;
    let client = row.client();
    client.lock(&row.key("warm")).release();
    let candidate = client.ask("lead", json!({ "key": row.key("k"), "value": "v", "work": "return" })).done();
    candidate.until_begun(PAUSES + 1);
    // A slow machine only makes this longer.
    assert!(candidate.sent.elapsed() >= Duration::from_millis(10) * PAUSES);
}

fn closing_stops_the_work_before_it_hands_over(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    let candidate = leading(&client, &key);
    let close = client.ask("close", json!({}));
    candidate.until_told();
    if row.flavour != Flavour::RustAsync {
        assert!(row.is_held(&key), "the leadership was released while the work ran");
        candidate.finish("return");
    }
    close.done();
    row.until_free(&key);
    candidate.ended().answer();
}

fn a_future_of_the_work_is_awaited_or_rejected(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    let candidate =
        client.ask("lead", json!({ "key": key, "value": "v", "work": "steered", "future": true })).done();
    candidate.ask("led", json!({ "times": 1 })).answer();
    let epoch = row.describe(&key)["epoch"].take();
    client.lock(&row.key("other")).release();
    // A candidate that has dropped the future never sees this failure.
    candidate.ask("finish", json!({ "how": "fail" })).answer();
    candidate.ended().fails("other");
    assert_eq!(row.describe(&key)["epoch"], epoch, "the candidate has campaigned again");
}
