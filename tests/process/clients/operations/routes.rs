//! Any failure of one route leads to the next, on a new connection.

use std::path::Path;
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::clients::driver::Driver;
use crate::clients::http::Answer;
use crate::clients::language::succeeds;
use crate::clients::meddler::{ACQUIRE, Call, RENEW, Rule, Trap, WATCH, all};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::support::program;
use crate::support::requirements::works;

for_each_client!(
    calls_and_renewals_leave_a_route_that_refuses_or_lies,
    a_lock_outlives_a_proxy_that_falls_silent,
    a_lock_outlives_a_silent_address_of_a_name,
    kept_connections_to_a_bad_proxy_behind_a_balancer_are_left,
    a_url_is_left_alone_for_as_long_as_it_asks,
    a_lock_outlives_a_request_for_a_long_pause,
);

/// The route of the next request gives this answer to that request and to all later ones.
fn spoil_a_route(scene: &Scene, answer: &Answer) -> Arc<Rule> {
    let (bad, answer) = (OnceLock::new(), answer.clone());
    let is_bad = move |call: &Call| all(call) && *bad.get_or_init(|| call.door) == call.door;
    scene.meddler.rule(is_bad, move |call| match answer.status {
        200 => call.answer(answer.clone()),
        _ => call.answer_itself(answer.clone()),
    })
}

fn calls_and_renewals_leave_a_route_that_refuses_or_lies(scene: &Scene) {
    let problems = [(400, "bad_request"), (401, "unauthenticated"), (404, "no_route"), (503, "unavailable")];
    let lies = [Answer::page(410), Answer::new(200, json!({ "status": "ok" }))];
    let (client, key) = (scene.client(SHORT), scene.key("k"));
    let kept = client.lock(&scene.key_beside_k("kept"));
    for answer in problems.map(|(status, code)| Answer::problem(status, code)).into_iter().chain(lies) {
        let bad = spoil_a_route(scene, &answer);
        kept.until_renewed();
        drop(bad);
        let bad = spoil_a_route(scene, &answer);
        let lock = client.ask_lock(&key, false, Some(0)).done();
        drop(bad);
        let _bad = spoil_a_route(scene, &answer);
        lock.release();
        assert_eq!(scene.describe(&key)["holding"], 0, "{answer:?}");
    }
}

fn outlives_a_silent_door(scene: &Scene, client: &Driver) {
    let renewals = scene.meddler.trap(RENEW);
    let lock = client.lock(&scene.key("k"));
    let unanswered = renewals.next();
    let door = unanswered.door;
    let _silence = scene.meddler.trap(move |call: &Call| call.door == door);
    drop(renewals);
    lock.until_renewed_after(scene.meddler.opened());
    lock.release();
}

fn a_lock_outlives_a_proxy_that_falls_silent(scene: &Scene) {
    outlives_a_silent_door(scene, &scene.client(SHORT * 3 / 2));
}

/// The command in a mount namespace of its own, where this file stands for `/etc/hosts`.
fn with_hosts(hosts: &Path, command: &Command) -> Command {
    let mut there = program("unshare");
    there.args(["--mount", "sh", "-ec", r#"mount --bind "$0" /etc/hosts; exec "$@""#]).arg(hosts);
    there.arg(command.get_program()).args(command.get_args());
    there
}

fn a_lock_outlives_a_silent_address_of_a_name(scene: &Scene) {
    if works(&["unshare", "--mount", "true"], "a mount namespace") {
        let (hosts, doors) = (tempfile::NamedTempFile::new().expect("a file"), scene.meddler.doors);
        std::fs::write(&hosts, doors.map(|door| format!("{} proxies.localhost\n", door.ip())).concat())
            .expect("a file");
        let mut driver = with_hosts(hosts.path(), &scene.driver());
        driver.env("PALISADE_URL", format!("http://proxies.localhost:{}", doors[0].port()));
        outlives_a_silent_door(scene, &scene.start(&mut driver, SHORT * 3 / 2));
    }
}

/// A TCP balancer picks a proxy for each connection.
fn kept_connections_to_a_bad_proxy_behind_a_balancer_are_left(scene: &Scene) {
    let (client, key) = (scene.client_at(&scene.meddler.url(0), SHORT), scene.key("k"));
    let those_so_far = || {
        let count = scene.meddler.connections();
        move |call: &Call| call.connection < count
    };
    let (kept, lock) = (client.lock(&scene.key_beside_k("kept")), client.lock(&key));
    kept.until_renewed();
    let _refusals =
        scene.meddler.rule(those_so_far(), |call| call.answer_itself(Answer::problem(503, "unavailable")));
    lock.release();
    assert_eq!(scene.describe(&key)["holding"], 0);
    kept.until_renewed();
    let _silence = scene.meddler.trap(those_so_far());
    kept.until_renewed();
}

fn a_url_is_left_alone_for_as_long_as_it_asks(scene: &Scene) {
    const SECOND: Duration = Duration::from_secs(1);
    let client = scene.client_at(&scene.meddler.url(0), HOUR);
    let (claims, watches) = (scene.meddler.trap(ACQUIRE), scene.meddler.trap(WATCH));
    let waiter = client.wait_for(&scene.key("k"));
    let in_seconds = || Answer::page(429).with("retry-after", "1");
    // A date has whole seconds, so this one is at least a second away.
    let by_date = || {
        let date =
            succeeds(program("date").env("LC_ALL", "C").args(["-ud", "2 seconds", "+%a, %d %b %Y %T GMT"]));
        Answer::page(503).with("retry-after", date.trim())
    };
    let in_the_body = || {
        let mut problem = Answer::problem(429, "too_many_requests").with("retry-after", "3600");
        problem.body["retry_after_ms"] = json!(1000);
        problem
    };
    let pauses = |attempts: &Trap, refusals: &[fn() -> Answer]| {
        let mut call = attempts.next();
        for refusal in refusals {
            let (refused, refusal) = (Instant::now(), refusal());
            call.answer_itself(refusal.clone());
            call = attempts.next();
            // A timer may fire a little early.
            assert!(call.arrived - refused > SECOND * 9 / 10, "it has not paused after {refusal:?}");
        }
        call
    };
    pauses(&claims, &[in_seconds, by_date, in_the_body]).pass();
    waiter.done();
    client.run("follow", json!({ "prefix": scene.key("") }));
    pauses(&watches, &[in_seconds]);
}

fn a_lock_outlives_a_request_for_a_long_pause(scene: &Scene) {
    let renewals = scene.meddler.trap(RENEW);
    let client = scene.client_at(&scene.meddler.url(0), SHORT * 3 / 2);
    let lock = client.lock(&scene.key("k"));
    renewals.next().answer(Answer::page(429).with("retry-after", "3600"));
    drop(renewals);
    lock.until_renewed_after(scene.meddler.opened());
}
