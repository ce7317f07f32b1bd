//! The closing rule: work that ends before the signal counts, later work does not, and no key passes on under its work.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::relay::Fate;
use super::row::{Flavour, Row};
use crate::clients::driver::{Asked, Driver, Held};
use crate::clients::meddler::ACQUIRE;
use crate::clients::scene::HOUR;
use crate::support::until;

rows!(
    the_client_works_as_usual_until_the_last_lock_or_job_has_ended,
    a_close_has_a_grace_by_default,
    no_job_starts_during_a_close_and_its_call_fails_only_at_the_signal,
    leaders_and_registrations_do_not_delay_the_signal,
    a_lost_handle_does_not_delay_a_close,
    work_that_ends_after_the_signal_can_write_but_has_failed,
    a_close_that_gives_up_frees_nothing_until_the_last_block_ends,
    a_run_that_a_close_stops_uses_no_attempt,
);

/// The default grace, and also the time that work has to stop after the grace.
const FIVE_SECONDS: Duration = Duration::from_secs(5);

fn job(key: &str) -> Value {
    json!({ "key": key, "slot": "a" })
}

fn lead(key: &str) -> Value {
    json!({ "key": key, "value": "v", "work": "steered" })
}

/// Returns when the close has begun, which shows in a waiting job that leaves the queue. Also returns that job.
fn begin_close<'a>(row: &Row, client: &'a Driver) -> (Asked<'a>, Held<'a>) {
    let key = row.key("standby");
    row.rival().send("/v1/jobs/once", job(&key));
    let standby = client.ask("job", job(&key)).done();
    row.until_waiting(&key);
    let close = client.ask("close", json!({}));
    until("the job leaves the queue", || (row.describe(&key)["waiting"] == 0).then_some(()));
    (close, standby)
}

/// A wait of each kind for keys that a rival holds, including one in the client's own queue.
fn waits<'a>(row: &Row, client: &'a Driver) -> Vec<Asked<'a>> {
    let [free, set, read, pool, crowded] =
        ["free", "set", "read", "pool", "crowded"].map(|kind| row.key(kind));
    let (rival, busy) = (row.rival(), [&set, &read, &crowded]);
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

/// Each kind of block is the last one once. The steered work watches its signal, which must not matter.
fn the_client_works_as_usual_until_the_last_lock_or_job_has_ended(row: &Row) {
    for last in 0..4 {
        let row = &row.behind_another_relay();
        let (client, rival, key) = (row.client_with_grace(HOUR), row.rival(), |name| row.key(name));
        let leader = client.begin("lead", lead(&key("led")));
        let mut blocks = vec![
            (client.begin("wrap", json!({ "key": key("wrapped") })), "finish"),
            (client.begin("job", job(&key("job"))), "finish"),
            (client.lock(&key("handle")), "release"),
        ];
        rival.lock(&key("late"));
        let (late, hopeless) = (client.wait_for(&key("late")), waits(row, &client));
        let (close, _) = begin_close(row, &client);
        rival.close();
        blocks.push((late.done(), "release"));
        blocks.rotate_left(last);
        for (block, end) in blocks {
            client.ask("lock_all", json!({ "keys": [key("a"), key("b")] })).done().release();
            assert_eq!(row.describe(&key("read"))["waiting"], 1, "a wait has ended before the signal");
            if end == "finish" {
                block.finish("write");
                block.ended().done();
            } else {
                assert!(block.is_valid());
                block.release();
            }
        }
        leader.until_told();
        hopeless.into_iter().for_each(|wait| drop(wait.outcome().expect_err("a wait outlasts the signal")));
        leader.ask("finish", json!({ "how": "return" })).answer();
        close.done();
        assert_eq!(row.result_of(&key("job")), "done");
        assert!(["led", "wrapped", "handle", "late", "free"].iter().all(|name| !row.is_held(&key(name))));
    }
}

fn a_close_has_a_grace_by_default(row: &Row) {
    row.until_conclusive(|row| {
        let (client, key) = (row.client(), row.key("job"));
        let (run, began) = (client.begin("job", job(&key)), Instant::now());
        let (close, _) = begin_close(row, &client);
        run.ask("finish", json!({ "how": "return" })).answer();
        let outcome = run.ended().outcome();
        (began.elapsed() < FIVE_SECONDS).then(|| {
            close.done();
            assert!(outcome.is_ok() && row.result_of(&key) == "done", "{outcome:?}");
        })
    });
}

/// A block that caught the error of such a call could end half done, and would count as a success.
fn no_job_starts_during_a_close_and_its_call_fails_only_at_the_signal(row: &Row) {
    let (client, key) = (row.client_with_grace(HOUR), row.key("next"));
    let handle = client.lock(&row.key("handle"));
    let (close, standby) = begin_close(row, &client);
    let next = client.ask("job", job(&key)).done();
    let ends = [&standby, &next]
        .map(|job| client.commands.post("ended", json!({ "name": job.name })).expect("a driver"));
    client.lock(&row.key("other")).release();
    assert!(ends.iter().all(|id| client.commands.is_unanswered(*id)), "a call has failed before the signal");
    handle.release();
    for job in [standby, next] {
        job.ended().outcome().expect_err("a job has run during the close");
    }
    close.done();
    assert_eq!(row.post("/v1/jobs/runs", json!({ "key": key }))["items"], json!([]));
}

fn leaders_and_registrations_do_not_delay_the_signal(row: &Row) {
    let client = row.client_with_grace(HOUR);
    let [led, elected, member] = ["led", "elected", "member"].map(|name| row.key(name));
    let leader = client.begin("lead", lead(&led));
    let handle = client.ask("elect", json!({ "key": elected, "value": "v" })).done();
    client.run("put", json!({ "key": member, "value": "v" }));
    let closes = [(); 2].map(|()| client.ask("close", json!({})));
    leader.until_told();
    assert!(!handle.is_valid());
    if row.flavour != Flavour::RustAsync {
        assert!(row.is_held(&led), "a leadership has ended under its work");
        leader.finish("return");
    }
    row.until_free(&led);
    assert!(row.is_held(&elected), "a leadership has ended under its work");
    handle.release_lost();
    for close in closes.into_iter().rev() {
        close.done();
        assert!(!row.is_held(&elected) && row.stored(&member).is_null(), "a close has returned too early");
    }
}

fn a_lost_handle_does_not_delay_a_close(row: &Row) {
    let client = row.client_with_grace(HOUR);
    let handle = client.lock(&row.key("k"));
    row.lose(&client);
    handle.until_lost();
    client.run("close", json!({}));
}

fn work_that_ends_after_the_signal_can_write_but_has_failed(row: &Row) {
    row.until_conclusive(|row| {
        let client = row.client_with_grace(Duration::ZERO);
        let [wrapped, blind, plain] = ["wrapped", "blind", "plain"].map(|name| row.key(name));
        let (work, handle) = (client.begin("wrap", row.stubborn(&wrapped)), client.lock(&plain));
        let run = client.begin("job", json!({ "key": blind, "slot": "a", "blind": true }));
        let (hopeless, began) = (waits(row, &client), Instant::now());
        let close = client.ask("close", json!({}));
        work.until_told();
        assert!(!handle.is_valid() && row.is_held(&wrapped) && row.is_held(&plain));
        for wait in hopeless.into_iter().chain([client.wait_for(&row.key("new"))]) {
            wait.outcome().expect_err("a lock is granted after the signal");
        }
        let checkpoint = handle.ask("set_note", json!({ "value": "halfway" })).outcome();
        work.finish("write");
        run.ask("finish", json!({ "how": "return" })).answer();
        work.ended().outcome().expect_err("work that may be half done has succeeded");
        run.ended().outcome().expect_err("a job that may be half done has succeeded");
        handle.ask("release", json!({})).fails("lost");
        let closed = close.outcome();
        (began.elapsed() < FIVE_SECONDS).then(|| {
            assert!(checkpoint.is_ok() && closed.is_ok(), "{checkpoint:?}, {closed:?}");
            assert!(row.stored(&wrapped) == "written" && !row.is_held(&wrapped) && !row.is_held(&plain));
            assert_first_attempt_is_left(row, &blind);
        })
    });
}

/// The three closes share one scenario, because each runs into the time limit.
fn a_close_that_gives_up_frees_nothing_until_the_last_block_ends(row: &Row) {
    let outage = row.behind_another_relay();
    let stranded = outage.client();
    stranded.lock(&outage.key("k")).release();
    outage.relay.inject(|_| Fate::Lose);
    let in_outage = stranded.ask("close", json!({}));

    let client = row.client_with_grace(Duration::ZERO);
    let [wrapped, run, led, plain] = ["wrapped", "job", "led", "plain"].map(|name| row.key(name));
    let mut blocks = vec![(client.begin("wrap", row.stubborn(&wrapped)), wrapped)];
    if row.flavour != Flavour::RustAsync {
        blocks.extend([(client.begin("job", job(&run)), run), (client.begin("lead", lead(&led)), led)]);
    }
    let handle = client.lock(&plain);
    let closer = client.begin("wrap", row.stubborn(&row.key("closer")));
    closer.finish("close");
    client.ask("close", json!({})).answer();
    closer.ended().answer();
    for (block, key) in &blocks {
        if row.flavour.language().is_some() {
            client.until_logged(key);
        }
        assert!(row.is_held(key), "{key} was released under its work");
        block.finish("return");
        block.ended().answer();
    }
    assert!(
        row.is_held(&plain) && !handle.is_valid(),
        "a lock without a callback was released under its work"
    );
    handle.release_lost();
    blocks.iter().map(|(_, key)| key).chain([&plain]).for_each(|key| row.until_free(key));
    in_outage.answer();
}

fn a_run_that_a_close_stops_uses_no_attempt(row: &Row) {
    row.until_conclusive(|row| {
        let (client, key) = (row.client_with_grace(Duration::ZERO), row.key("job"));
        let (run, began) = (client.begin("job", job(&key)), Instant::now());
        let close = client.ask("close", json!({}));
        run.until_told();
        run.ask("finish", json!({ "how": "stop" })).answer();
        close.answer();
        (began.elapsed() < FIVE_SECONDS).then(|| assert_first_attempt_is_left(row, &key))
    });
}
