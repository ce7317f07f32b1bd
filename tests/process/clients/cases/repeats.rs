//! Requests that take effect although the client does not hear of it.

use std::sync::Mutex;

use serde_json::{Value, json};

use crate::clients::driver::{Asked, Driver, epoch_of};
use crate::clients::http::Answer;
use crate::clients::meddler::{ACQUIRE, CAMPAIGN, Call, Filter, NOTE, RELEASE, locked, opens};
use crate::clients::scene::{HOUR, Scene, Source};
use crate::clients::weather::weather;
use crate::support::numbers::is_next;

for_each_client!(
    a_lost_answer_gives_no_second_session,
    a_lost_answer_gives_no_second_grant,
    a_lost_refusal_is_still_a_refusal,
    a_lost_answer_writes_no_key_or_note_twice,
    a_lost_answer_gives_no_second_run,
    every_passing_failure_is_repeated_under_the_same_ticket,
    a_counter_under_a_lock_is_exact_whatever_is_lost_or_repeated,
);

/// The first such request of a command is carried out, and its answer is lost. Returns that answer too.
fn losing<'a>(
    scene: &Scene,
    filter: impl Filter,
    command: impl FnOnce() -> Asked<'a>,
) -> (Asked<'a>, Answer) {
    let trap = scene.meddler.trap(filter);
    let asked = command();
    let mut call = trap.next();
    drop(trap);
    (asked, call.forward())
}

fn a_lost_answer_gives_no_second_session(scene: &Scene) {
    let client = scene.client(HOUR);
    let (asked, lost) = losing(scene, opens, || client.wait_for(&scene.key("k")));
    asked.done().release();
    assert_eq!(scene.only_session_of(&client)["session_id"], lost.body["session_id"]);
}

fn a_lost_answer_gives_no_second_grant(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    for timeout in [None, Some(0)] {
        let (asked, lost) = losing(scene, ACQUIRE, || client.ask_lock(&key, false, timeout));
        let lock = asked.done();
        assert_eq!(lock.answer["fence"], lost.body["fence"]);
        losing(scene, RELEASE, || lock.ask("release", json!({}))).0.done();
        let seen = scene.describe(&key);
        assert_eq!((&seen["holding"], epoch_of(&seen)), (&json!(0), lock.epoch()));
    }
    let (asked, wait, lost) = scene.catch_grant(&client, &key, Source::SharedWait);
    drop(wait);
    assert_eq!(asked.done().answer["fence"], lost.grant()["fence"]);
    let elect = || client.ask("elect", json!({ "key": scene.key("election"), "value": "v" }));
    let (asked, lost) = losing(scene, CAMPAIGN, elect);
    assert_eq!(asked.done().answer["fence"], lost.body["fence"]);
    assert_eq!(scene.only_session_of(&client)["waiting"], 0);
}

fn a_lost_refusal_is_still_a_refusal(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    scene.rival().claim(&key);
    let (asked, lost) = losing(scene, ACQUIRE, || client.ask_lock(&key, false, Some(0)));
    assert_eq!(lost.body["code"], "held");
    asked.fails("busy");
}

fn a_lost_answer_writes_no_key_or_note_twice(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    let put =
        losing(scene, "/v1/keys/put", || client.ask("put", json!({ "key": key, "value": "v" }))).0.done();
    let item = || scene.post("/v1/keys/get", json!({ "key": key }))["item"].clone();
    let stands = item();
    assert_eq!((&stands["value"], &stands["modified"]), (&json!("v"), &stands["created"]));
    losing(scene, "/v1/keys/delete", || put.ask("release", json!({}))).0.done();
    assert_eq!(item(), Value::Null);

    let lock = client.lock(&key);
    let writes = scene.meddler.trap(NOTE);
    let asked = lock.ask("set_note", json!({ "value": "old" }));
    let mut call = writes.next();
    call.forward();
    let late = call.copy();
    drop((writes, call));
    asked.done();
    lock.ask("set_note", json!({ "value": "new" })).done();
    late();
    assert_eq!(scene.post("/v1/notes/get", json!({ "key": key }))["note"]["value"], "new");
    assert!(lock.is_valid());
}

fn a_lost_answer_gives_no_second_run(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    for (slot, path) in [("a", "/v1/jobs/once"), ("b", "/v1/jobs/finish")] {
        let once = || client.ask("once", json!({ "key": key, "slot": slot, "fail": false }));
        assert_eq!(losing(scene, path, once).0.done().answer["ran"], true);
        assert_eq!(losing(scene, "/v1/jobs/once", once).0.done().answer["ran"], false);
        let run = &scene.post("/v1/jobs/runs", json!({ "key": key }))["items"][0];
        assert_eq!(json!([run["slot"], run["state"], run["tries"]]), json!([slot, "done", 1]));
    }
}

fn every_passing_failure_is_repeated_under_the_same_ticket(scene: &Scene) {
    let client = scene.client_in_session(HOUR);
    let page = |status| Some(Answer::page(status));
    let mut too_many = Answer::problem(429, "too_many_requests");
    too_many.body["retry_after_ms"] = json!(10);
    let problems = [(408, "too_slow"), (500, "internal"), (503, "unavailable")];
    let problems = problems.map(|(status, code)| Answer::problem(status, code)).into_iter().chain([too_many]);
    for (number, failure) in problems.map(Some).chain([page(502), page(504), None]).enumerate() {
        let claims = scene.meddler.trap(ACQUIRE);
        let asked = client.wait_for(&scene.key(&number.to_string()));
        let mut call = claims.next();
        drop(claims);
        let grant = call.forward();
        match failure {
            Some(failure) => call.answer_itself(failure),
            None => call.answer_in_part(&grant),
        }
        assert_eq!(asked.done().answer["fence"], grant.body["fence"]);
    }
}

fn a_counter_under_a_lock_is_exact_whatever_is_lost_or_repeated(scene: &Scene) {
    const CYCLES: u64 = 15;
    let _weather = scene.meddler.rule(|_: &Call| true, weather(1, 4));
    let (clients, key) = ([(); 2].map(|()| scene.client(HOUR)), scene.key("k"));
    let epochs = Mutex::new(Vec::new());
    let count = |client: &Driver| {
        for _ in 0..CYCLES {
            let lock = client.lock(&key);
            locked(&epochs).push(lock.epoch());
            let counted: u64 = lock.answer["note"].as_str().map_or(0, |note| note.parse().expect("a number"));
            lock.ask("set_note", json!({ "value": (counted + 1).to_string() })).done();
            lock.release();
        }
    };
    std::thread::scope(|threads| {
        threads.spawn(|| count(&clients[0]));
        count(&clients[1]);
    });
    assert_eq!(scene.post("/v1/notes/get", json!({ "key": key }))["note"]["value"], (2 * CYCLES).to_string());
    let seen = scene.describe(&key);
    let epochs = locked(&epochs);
    assert!(epochs.is_sorted_by(|one, next| is_next(*one, *next)), "a grant reached nobody: {epochs:?}");
    assert_eq!((&seen["holding"], &seen["waiting"]), (&json!(0), &json!(0)));
    assert_eq!(epochs.last(), Some(&epoch_of(&seen)));
}
