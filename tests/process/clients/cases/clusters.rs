//! A client stays with its cluster, although one of its URLs leads to another.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::clients::http::Answer;
use crate::clients::meddler::{ACQUIRE, CLUSTER_ID, Call, Meddler, RENEW};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::clients::stage::post;
use crate::support::shell::has;

for_each_client!(
    a_pinned_client_passes_over_another_cluster_and_says_so,
    a_client_without_a_pin_stays_with_its_first_cluster_while_that_is_down,
    an_answer_that_names_another_cluster_counts_for_nothing,
);

for_each_client!(
    uncrowded;
    urls_of_two_clusters_fail_every_call_until_they_agree,
    a_hung_url_fails_no_call_that_does_not_wait,
    a_client_with_a_pin_or_one_address_makes_no_check,
    a_ttl_above_the_limit_of_a_new_cluster_fails_a_wait_without_a_timeout,
);

/// Longer than a client waits before it follows a restore.
const OUTAGE: Duration = Duration::from_secs(3);

#[track_caller]
fn was_never_granted(stranger: &str, key: &str) {
    assert_eq!(post(stranger, "/v1/locks/describe", json!({ "key": key }))["epoch"], "0");
}

fn paths(meddler: &Meddler) -> Vec<String> {
    meddler.exchanges().into_iter().map(|seen| seen.request.path).collect()
}

fn urls_of_two_clusters_fail_every_call_until_they_agree(scene: &Scene) {
    let ((stranger, its_id), our_id, key) = (scene.stage.stranger(), scene.cluster_id(), scene.key("k"));
    let elsewhere = Meddler::start("elsewhere", vec![stranger], 0);
    let (ours, theirs) = (scene.meddler.url(0), elsewhere.url(0));
    let client = scene.client_at(&format!("{ours},{theirs}"), HOUR);
    let calls = [
        client.wait_for(&key),
        client.ask_lock(&key, false, Some(0)),
        client.ask("get", json!({ "key": key })),
        client.ask("put", json!({ "key": key, "value": "v" })),
        client.ask("elect", json!({ "key": key, "value": "v" })),
    ];
    for call in calls {
        let message = call.fails("other");
        for part in [our_id.as_str(), &its_id, &ours, &theirs, "PALISADE_CLUSTER_ID"] {
            has(&message, part);
        }
    }
    let sent = [paths(&scene.meddler), paths(&elsewhere)].concat();
    assert!(sent.iter().all(|path| path == CLUSTER_ID), "{sent:?}");

    elsewhere.use_proxies(scene.stage.proxies.clone());
    client.lock(&key).release();
}

fn a_hung_url_fails_no_call_that_does_not_wait(scene: &Scene) {
    let _silence = scene.meddler.trap(|call: &Call| call.door == 1);
    scene.client(HOUR).ask_lock(&scene.key("k"), false, Some(0)).done().release();
}

fn a_client_with_a_pin_or_one_address_makes_no_check(scene: &Scene) {
    let pinned = scene.start(scene.driver().env("PALISADE_CLUSTER_ID", scene.cluster_id()), HOUR);
    for client in [pinned, scene.client_at(&scene.meddler.url(0), HOUR)] {
        client.lock(&scene.key("k")).release();
    }
    assert!(paths(&scene.meddler).iter().all(|path| path != CLUSTER_ID));
}

fn a_pinned_client_passes_over_another_cluster_and_says_so(scene: &Scene) {
    let ((stranger, its_id), our_id, key) = (scene.stage.stranger(), scene.cluster_id(), scene.key("k"));
    let by_variable = |urls: &str| {
        let pin = format!(" {} ", our_id.to_uppercase());
        scene.start(scene.driver().env("PALISADE_URL", urls).env("PALISADE_CLUSTER_ID", pin), HOUR)
    };
    let urls = format!("{stranger},{}", scene.meddler.urls());
    // The option goes before the variable.
    let mut driver = scene.driver();
    driver.env("PALISADE_URL", &urls).env("PALISADE_CLUSTER_ID", &its_id);
    for client in [by_variable(&urls), scene.start_with(&mut driver, HOUR, json!({ "cluster_id": our_id }))] {
        let lock = client.lock(&key);
        assert_eq!(scene.describe(&key)["holders"][0]["owner"], client.owner);
        lock.release();
        client.until_logged(&its_id);
    }

    let message = by_variable(&stranger).wait_for(&key).fails("unavailable").to_lowercase();
    has(&message, &our_id);
    has(&message, &its_id);
    was_never_granted(&stranger, &key);
}

fn a_client_without_a_pin_stays_with_its_first_cluster_while_that_is_down(scene: &Scene) {
    let ((stranger, its_id), key) = (scene.stage.stranger(), scene.key("k"));
    // The wrong URL is down while the client checks its addresses.
    let elsewhere = Meddler::start("elsewhere", vec![stranger.clone()], 0);
    let down = elsewhere.rule(|_: &Call| true, drop);
    let client = scene.client_at(&format!("{},{}", scene.meddler.url(0), elsewhere.url(0)), HOUR);
    let first = client.lock(&scene.key_beside_k("first"));
    drop(down);

    let (attempts, began) = (scene.meddler.trap(|_: &Call| true), Instant::now());
    let waiter = client.wait_for(&key);
    while attempts.expect("a further attempt at its own cluster").arrived < began + OUTAGE {}
    client.until_logged(&its_id);
    drop(attempts);
    assert!(waiter.done().is_valid() && first.is_valid());
    assert_eq!(scene.describe(&key)["holders"][0]["owner"], client.owner);
    was_never_granted(&stranger, &key);
}

fn a_ttl_above_the_limit_of_a_new_cluster_fails_a_wait_without_a_timeout(scene: &Scene) {
    let client = scene.client_at(&scene.stage.stranger().0, HOUR);
    has(&client.wait_for(&scene.key("k")).fails("other"), "palisade limits set ttl-max=1h");
}

/// A balancer has dropped the header that would have made the other cluster's proxy refuse.
fn an_answer_that_names_another_cluster_counts_for_nothing(scene: &Scene) {
    let foreign = |answer: Answer| answer.with("palisade-cluster", "0123456789abcdef");
    let (claims, renewals) = (scene.meddler.trap(ACQUIRE), scene.meddler.trap(RENEW));
    let client = scene.client(SHORT);
    let asked = client.wait_for(&scene.key("k"));
    let mut claim = claims.next();
    let grant = claim.forward();
    claim.answer(foreign(grant));
    claims.expect("another attempt at the claim").pass();
    let lock = asked.done();
    renewals.next().answer_itself(foreign(Answer::problem(410, "session_ended")));
    drop(renewals);
    lock.until_renewed();
}
