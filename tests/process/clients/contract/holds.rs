//! Work never outlives its lock unknowingly.

use std::time::Duration;

use serde_json::{Value, json};

use super::row::{Flavour, Row};
use crate::clients::scene::SHORT;

rows!(
    a_wrapper_holds_until_its_work_has_finished,
    work_that_outlives_its_lock_is_told_and_fails,
    no_loss_callback_holds_up_another,
    a_lost_lock_gives_no_fence,
    a_set_a_term_and_a_run_end_after_their_longest_hold,
    one_resource_twice_in_a_set_is_refused_or_logged,
);
rows!(
    [python_sync PythonSync, python_aio PythonAio, node Node, java Java];
    a_returned_future_is_awaited_or_rejected,
    a_long_wait_for_a_returned_future_is_logged,
);
// The libraries that renew on their own threads, although the application has an event loop.
rows!([python_aio PythonAio, node Node, rust_async RustAsync]; a_lease_outlasts_a_blocked_event_loop);

fn a_wrapper_holds_until_its_work_has_finished(row: &Row) {
    holds_until_finished(row, false);
}

fn a_returned_future_is_awaited_or_rejected(row: &Row) {
    holds_until_finished(row, true);
}

fn holds_until_finished(row: &Row, is_future: bool) {
    let client = row.client();
    for (op, how) in [("wrap", "return"), ("wrap", "fail"), ("job", "return"), ("job", "fail")] {
        let key = row.key(&format!("{op}/{how}"));
        let mut command = json!({ "key": key, "future": is_future });
        if op == "job" {
            command["slot"] = "a".into();
        }
        let work = client.ask(op, command).done();
        let has_begun = work.ask("led", json!({ "times": 1 })).outcome().is_ok();
        // A release that the wrapper has sent too early arrives during this cycle.
        client.lock(&row.key("other")).release();
        let is_held = has_begun && row.is_held(&key);
        assert!(is_held || is_future, "the work of {key} runs without its lock");
        work.ask("finish", json!({ "how": how })).answer();
        let is_success = is_held && how == "return";
        assert_eq!(work.ended().outcome().err().as_deref(), (!is_success).then_some("other"), "{key}");
        row.until_free(&key);
        assert!(op != "job" || (row.result_of(&key) == "done") == is_success, "{key} has a wrong result");
    }
}

fn a_long_wait_for_a_returned_future_is_logged(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    let work = client.begin("wrap", json!({ "key": key, "future": true }));
    client.until_logged(&key);
    assert!(row.is_held(&key), "the work runs without its lock");
    row.lose(&client);
    work.until_told();
    work.ask("finish", json!({ "how": "return" })).answer();
    work.ended().fails("lost");
}

fn a_lease_outlasts_a_blocked_event_loop(row: &Row) {
    let (client, key) = (row.client_with(SHORT), row.key("k"));
    let lock = client.lock(&key);
    client.run("stall", json!({ "ms": SHORT.as_millis() as u64 }));
    assert!(lock.is_valid() && row.is_held(&key));
}

fn work_that_outlives_its_lock_is_told_and_fails(row: &Row) {
    let client = row.client();
    let wrapped = client.ask("wrap", json!({ "key": row.key("k") })).done();
    let run = client.ask("job", json!({ "key": row.key("job"), "slot": "a" })).done();
    wrapped.until_begun(1);
    run.until_begun(1);
    row.lose(&client);
    for work in [wrapped, run] {
        work.until_told();
        work.ask("finish", json!({ "how": "return" })).answer();
        work.ended().fails("lost");
    }
}

fn no_loss_callback_holds_up_another(row: &Row) {
    let client = row.client();
    // The second round shows that the first has not ended whatever watches the locks.
    for round in 0..2 {
        let lock = |(n, how)| {
            client.ask("lock", json!({ "key": row.key(&format!("{round}/{n}")), "on_lost": how })).done()
        };
        let locks: Vec<_> =
            ["block", "fail", "return", "fail", "block"].into_iter().enumerate().map(lock).collect();
        row.lose(&client);
        locks.iter().for_each(|lock| lock.until_told());
    }
    client.ask("lock", json!({ "key": row.key("brief"), "max_hold_ms": 50, "on_lost": "block" })).answer();
    row.until_free(&row.key("brief"));
}

fn a_lost_lock_gives_no_fence(row: &Row) {
    let client = row.client();
    let lock = client.lock(&row.key("k"));
    assert_eq!(lock.ask("fence", json!({})).done().answer["fence"], lock.answer["fence"]);
    row.lose(&client);
    lock.until_lost();
    lock.ask("fence", json!({})).fails("lost");
}

fn a_set_a_term_and_a_run_end_after_their_longest_hold(row: &Row) {
    const LONGEST: Duration = Duration::from_secs(2);
    row.until_conclusive(|row| {
        let (client, [a, b, term, led, job]) =
            (row.client(), ["a", "b", "term", "led", "job"].map(|name| row.key(name)));
        let kept = client.lock(&row.key("kept"));
        let begin = |op, mut command: Value| {
            command["max_hold_ms"] = json!(LONGEST.as_millis() as u64);
            Some(client.ask(op, command).within_hold()?.done())
        };
        let set = begin("lock_all", json!({ "keys": [a, b] }))?;
        let leadership = begin("elect", json!({ "key": term, "value": "v" }))?;
        let candidate = begin("lead", json!({ "key": led, "value": "v" }))?;
        let run = begin("job", json!({ "key": job, "slot": "a" }))?;
        if let Err((kind, message)) = run.ask("led", json!({ "times": 1 })).end() {
            assert!(kind == "lost" && run.sent.elapsed() >= LONGEST, "{message}");
            return None;
        }
        set.until_lost();
        leadership.until_lost();
        [a, b, term].iter().for_each(|key| row.until_free(key));
        candidate.until_begun(2);
        run.until_told();
        run.ask("finish", json!({ "how": "return" })).answer();
        run.ended().fails("lost");
        assert_ne!(row.result_of(&job), "done");
        assert!(kept.is_valid());
        Some(())
    });
}

fn one_resource_twice_in_a_set_is_refused_or_logged(row: &Row) {
    let (client, resource) = (row.client(), row.key("resource"));
    let set = client.ask("lock_all", json!({ "keys": [row.key("a"), row.key("b")], "resource": resource }));
    match row.flavour {
        Flavour::PythonSync | Flavour::PythonAio | Flavour::Java => drop(set.fails("other")),
        Flavour::Node | Flavour::Go => {
            set.done();
            client.until_logged(&resource);
        }
        // The driver has no log.
        Flavour::RustAsync | Flavour::RustBlocking => drop(set.done()),
    }
}
