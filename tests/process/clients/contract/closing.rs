//! A close waits a limited time for all open blocks, and never hands over a lock whose block still runs.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::relay::Fate;
use super::row::{Flavour, Rival, Row};
use crate::clients::driver::{Asked, Driver, Held};
use crate::clients::meddler::{ACQUIRE, CAMPAIGN};

rows!(
    a_close_waits_for_every_block_and_then_frees_all,
    a_close_that_gives_up_frees_nothing_until_the_last_block_ends,
    a_run_that_a_close_stops_uses_no_attempt,
    a_job_that_needs_locks_for_too_long_is_stopped_in_time_to_keep_its_attempt,
);
// A close cancels the jobs of asyncio and async Rust.
rows!(
    [python_sync PythonSync, node Node, go Go, java Java, rust_blocking RustBlocking];
    a_job_gets_its_locks_during_a_close_and_is_not_repeated,
    waits_for_locks_go_on_until_the_last_job_ends_and_repeat_no_job,
    a_job_is_no_success_if_the_close_has_failed_a_call_that_may_be_its_own,
);

const CLOSE_TIME: Duration = Duration::from_secs(10);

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
    let mut waiter = Some(client.wait_for(&busy));
    row.until_waiting(&busy);

    let closes = [(); 2].map(|()| client.ask("close", json!({})));
    blocks.iter().for_each(|(block, _)| block.until_told());
    for (at, (block, key)) in blocks.iter().enumerate() {
        // The last block is not a job, so the wait must fail while that block is still running.
        if let Some(waiter) = waiter.take_if(|_| at + 1 == blocks.len()) {
            waiter.outcome().expect_err("a wait outlasts the jobs");
        }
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

/// A campaign that waits. It fails as soon as a close begins, which counts only against jobs that are older.
fn standby<'a>(row: &Row, client: &'a Driver) -> Asked<'a> {
    let key = row.key(&format!("election-of-{}", client.owner));
    let campaign = json!({ "key": key, "value": "v" });
    row.rival().send(CAMPAIGN, campaign.clone());
    let standby = client.ask("elect", campaign);
    row.until_waiting(&key);
    standby
}

/// Returns when the close has begun, without looking at any signal to stop.
fn begin_close<'a>(client: &'a Driver, standby: Asked) -> Asked<'a> {
    let close = client.ask("close", json!({}));
    standby.outcome().expect_err("a campaign outlasts the close");
    close
}

/// A wait of each kind for keys that the rival holds, including one in the client's own queue.
fn waits<'a>(row: &Row, client: &'a Driver, rival: &Rival, name: &str) -> Vec<Asked<'a>> {
    let [free, set, read, pool, crowded] =
        ["free", "set", "read", "pool", "crowded"].map(|kind| row.key(&format!("{name}-{kind}")));
    let busy = [&set, &read, &crowded];
    busy.iter().for_each(|key| drop(rival.lock(key)));
    rival.send(ACQUIRE, json!({ "key": pool, "resource": format!("test://{pool}"), "of": 1 }));
    let mut waits = vec![client.ask("lock", json!({ "key": pool, "of": 1 }))];
    waits.extend([(); 3].map(|()| client.wait_for(&crowded)));
    waits.push(client.ask("lock_all", json!({ "keys": [free, set] })));
    waits.push(client.ask_lock(&read, true, None));
    busy.iter().for_each(|key| row.until_waiting(key));
    waits
}

#[track_caller]
fn assert_first_attempt_is_left(row: &Row, job: &str) {
    let state = row.result_of(job);
    let next = row.rival().send("/v1/jobs/once", json!({ "key": job, "slot": "a", "tries": 1 }));
    assert_eq!(next["state"], "granted", "after a run that is {state}: {next}");
}

fn a_job_gets_its_locks_during_a_close_and_is_not_repeated(row: &Row) {
    let (client, job) = (row.client(), row.key("job"));
    let standby = standby(row, &client);
    let run = client.begin("job", blind_job(&job));
    let close = begin_close(&client, standby);
    let next = client.ask("job", blind_job(&row.key("next"))).done();
    client.lock(&row.key("customer")).release();
    client.ask("lock_all", json!({ "keys": [row.key("a"), row.key("b")] })).done().release();
    run.finish("return");
    run.ended().done();
    close.done();
    assert_eq!(row.result_of(&job), "done");
    next.ended().outcome().expect_err("a job has started during the close");
}

fn waits_for_locks_go_on_until_the_last_job_ends_and_repeat_no_job(row: &Row) {
    let (client, leaving, jobs) = (row.client(), row.rival(), ["first", "last"].map(|name| row.key(name)));
    let standby = standby(row, &client);
    let [first, last] = jobs.each_ref().map(|job| client.begin("job", blind_job(job)));
    let (lucky, hopeless) =
        (waits(row, &client, &leaving, "lucky"), waits(row, &client, &row.rival(), "hopeless"));
    let close = begin_close(&client, standby);
    first.finish("return");
    first.ended().done();
    leaving.close();
    // The callers of one key can get their turns in any order.
    thread::scope(|scope| lucky.into_iter().for_each(|wait| drop(scope.spawn(|| wait.done().release()))));
    last.finish("return");
    last.ended().done();
    for wait in hopeless {
        wait.outcome().expect_err("a wait outlasts the jobs");
    }
    close.done();
    assert_eq!(jobs.map(|job| row.result_of(&job)), ["done", "done"]);
}

/// One job lets the error of its lock pass, and the other job swallows it.
fn a_job_that_needs_locks_for_too_long_is_stopped_in_time_to_keep_its_attempt(row: &Row) {
    row.until_conclusive(|row| {
        let (client, busy, ends) = (row.client(), row.key("busy"), ["fail", "return"]);
        row.rival().lock(&busy);
        let standby = standby(row, &client);
        let runs = ends.map(|how| (client.begin("job", blind_job(&row.key(how))), how));
        let (older, began) = (waits(row, &client, &row.rival(), "older"), Instant::now());
        let close = begin_close(&client, standby);
        for wait in older.into_iter().chain([client.wait_for(&busy)]) {
            wait.outcome().expect_err("a wait outlasts the close");
        }
        client
            .wait_for(&row.key("customer"))
            .outcome()
            .expect_err("a lock is granted after the waits failed");
        runs.iter().for_each(|(run, how)| drop(run.ask("finish", json!({ "how": how })).answer()));
        for (run, _) in runs {
            run.ended().outcome().expect_err("a job that was cut short has succeeded");
        }
        (began.elapsed() < CLOSE_TIME).then(|| {
            close.done();
            ends.iter().for_each(|job| assert_first_attempt_is_left(row, &row.key(job)));
        })
    });
}

fn a_job_is_no_success_if_the_close_has_failed_a_call_that_may_be_its_own(row: &Row) {
    let (client, job) = (row.client(), row.key("job"));
    let run = client.begin("job", blind_job(&job));
    let close = begin_close(&client, standby(row, &client));
    run.finish("return");
    run.ended().outcome().expect_err("a job that was cut short has succeeded");
    close.done();
    assert_first_attempt_is_left(row, &job);
}
