//! A close waits a limited time for all open blocks, and never hands over a lock whose block still runs.

use serde_json::json;

use super::relay::Fate;
use super::row::{Flavour, Row};
use crate::clients::driver::{Driver, Held};

rows!(
    a_close_waits_for_every_block_and_then_frees_all,
    a_close_that_gives_up_frees_nothing_until_the_last_block_ends,
    a_run_that_a_close_stops_uses_no_attempt,
);
// A close cancels the jobs of asyncio and async Rust.
rows!(
    [python_sync PythonSync, node Node, go Go, java Java, rust_blocking RustBlocking];
    a_job_gets_its_locks_during_a_close_and_is_not_repeated,
    a_job_is_no_success_if_the_close_has_failed_a_call_that_may_be_its_own,
);

/// A block of each kind that can go on after it is told to stop, and its key.
fn open_blocks<'a>(row: &Row, client: &'a Driver) -> Vec<(Held<'a>, String)> {
    let [wrapped, job, led] = ["wrapped", "job", "led"].map(|name| row.key(name));
    let mut blocks = vec![(client.begin("wrap", row.stubborn(&wrapped)), wrapped)];
    if row.flavour != Flavour::RustAsync {
        blocks.push((client.begin("job", json!({ "key": job, "slot": "a" })), job));
        blocks.push((client.begin("lead", json!({ "key": led, "value": "v", "work": "steered" })), led));
    }
    blocks
}

fn a_close_waits_for_every_block_and_then_frees_all(row: &Row) {
    let (client, [plain, busy]) = (row.client(), ["plain", "busy"].map(|name| row.key(name)));
    let (blocks, handle) = (open_blocks(row, &client), client.lock(&plain));
    row.rival().lock(&busy);
    let waiter = client.wait_for(&busy);
    row.until_waiting(&busy);

    let closes = [(); 2].map(|()| client.ask("close", json!({})));
    blocks.iter().for_each(|(block, _)| block.until_told());
    waiter.outcome().expect_err("a wait outlasts the close");
    for (block, key) in &blocks {
        assert!(row.is_held(key) && handle.is_valid(), "a lock ended while {key} ran");
        block.finish("write");
        row.until_free(key);
        assert_eq!(row.stored(key), "written");
    }
    for close in closes.into_iter().rev() {
        close.done();
        assert!(!row.is_held(&plain), "a close returned before the keys were free");
    }
    // Work that returns after it has seen the signal may be only half done.
    blocks[0].0.ended().outcome().expect_err("work that was cut short has succeeded");
    assert!(blocks.get(1).is_none_or(|(_, job)| row.result_of(job) != "done"));
}

/// The three closes share one scenario, because each runs into the time limit.
fn a_close_that_gives_up_frees_nothing_until_the_last_block_ends(row: &Row) {
    let outage = row.behind_another_relay();
    let stranded = outage.client();
    stranded.lock(&outage.key("k"));
    outage.relay.inject(|_| Fate::Lose);
    let in_outage = stranded.ask("close", json!({}));

    let (client, plain) = (row.client(), row.key("plain"));
    let (blocks, handle) = (open_blocks(row, &client), client.lock(&plain));
    let closer = client.begin("wrap", row.stubborn(&row.key("closer")));
    closer.finish("close");
    client.ask("close", json!({})).answer();
    closer.ended().answer();
    assert!(!handle.is_valid(), "a lock that is no longer renewed counts as valid");
    for (block, key) in &blocks {
        if row.flavour.language().is_some() {
            client.until_logged(key);
        }
        assert!(row.is_held(key) && row.is_held(&plain), "a lock was released while {key} ran");
        block.finish("return");
        block.ended().answer();
    }
    blocks.iter().map(|(_, key)| key).chain([&plain]).for_each(|key| row.until_free(key));
    in_outage.answer();
}

fn a_run_that_a_close_stops_uses_no_attempt(row: &Row) {
    // A slot has two attempts.
    for _ in 0..3 {
        let client = row.client();
        let run = client.begin("job", json!({ "key": row.key("job"), "slot": "a" }));
        let close = client.ask("close", json!({}));
        run.until_told();
        run.ask("finish", json!({ "how": "stop" })).answer();
        close.done();
    }
}

fn blind_job(key: &str) -> serde_json::Value {
    json!({ "key": key, "slot": "a", "blind": true })
}

fn a_job_gets_its_locks_during_a_close_and_is_not_repeated(row: &Row) {
    let (client, [job, busy]) = (row.client(), ["job", "busy"].map(|name| row.key(name)));
    row.rival().lock(&busy);
    // This wait is older than the job, so the job cannot have made it.
    let waiter = client.wait_for(&busy);
    row.until_waiting(&busy);
    let run = client.begin("job", blind_job(&job));
    let close = client.ask("close", json!({}));
    waiter.outcome().expect_err("a wait outlasts the close");
    let next = client.ask("job", blind_job(&row.key("next"))).done();
    client.lock(&row.key("customer")).release();
    client.ask("lock_all", json!({ "keys": [row.key("a"), row.key("b")] })).done().release();
    run.finish("return");
    run.ended().done();
    close.done();
    assert_eq!(row.result_of(&job), "done");
    next.ended().outcome().expect_err("a job has started during the close");
}

fn a_job_is_no_success_if_the_close_has_failed_a_call_that_may_be_its_own(row: &Row) {
    let [job, busy] = ["job", "busy"].map(|name| row.key(name));
    row.rival().lock(&busy);
    // A slot has two attempts, and these runs use none.
    for (op, command) in [
        ("lock", json!({ "key": busy })),
        ("lock_all", json!({ "keys": [busy] })),
        ("lock", json!({ "key": busy, "shared": true })),
    ] {
        let client = row.client();
        let run = client.begin("job", blind_job(&job));
        let waiter = client.ask(op, command);
        row.until_waiting(&busy);
        let close = client.ask("close", json!({}));
        waiter.outcome().expect_err("a wait outlasts the close");
        run.finish("return");
        run.ended().outcome().expect_err("a job that was cut short has succeeded");
        close.done();
        assert_ne!(row.result_of(&job), "done");
    }
}
