//! A wait that is given up leaves nothing at the cluster, wherever its request is at that moment.

use serde_json::json;

use crate::clients::meddler::{ACQUIRE, CAMPAIGN, Call, RELEASE, opens};
use crate::clients::scene::{HOUR, Scene, Source};

for_each_client!(
    a_cancelled_wait_leaves_the_queue_although_its_release_is_lost,
    a_wait_that_times_out_leaves_the_queue,
    an_acquire_that_arrives_after_its_cancel_takes_nothing,
    a_grant_that_crosses_the_cancel_is_given_back,
    a_grant_that_crosses_the_timeout_is_given_back,
    a_cancel_during_the_open_leaves_no_claim,
);

fn a_cancelled_wait_leaves_the_queue_although_its_release_is_lost(scene: &Scene) {
    let (client, rival, key) = (scene.client(HOUR), scene.rival(), scene.key("k"));
    let ticket = rival.claim(&key);
    let waiter = client.wait_for(&key);
    scene.until_claims(&key, 1, 1);
    let releases = scene.meddler.trap(RELEASE);
    std::thread::scope(|threads| {
        threads.spawn(move || (0..3).for_each(|_| drop(releases.next())));
        waiter.cancel();
    });
    scene.until_claims(&key, 1, 0);
    rival.release(ticket);
    assert_eq!(scene.describe(&key)["holding"], 0);

    let election = scene.key("election");
    rival.send(CAMPAIGN, json!({ "key": election }));
    let candidate = client.ask("elect", json!({ "key": election, "value": "v" }));
    scene.until_claims(&election, 1, 1);
    candidate.cancel();
    scene.until_claims(&election, 1, 0);
}

fn a_wait_that_times_out_leaves_the_queue(scene: &Scene) {
    let (client, rival, key) = (scene.client_in_session(HOUR), scene.rival(), scene.key("k"));
    let ticket = rival.claim(&key);
    client.finds_busy(&key, 1000);
    scene.until_claims(&key, 1, 0);
    rival.release(ticket);
    assert_eq!(scene.describe(&key)["holding"], 0);
}

fn an_acquire_that_arrives_after_its_cancel_takes_nothing(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    let claims = scene.meddler.trap(ACQUIRE);
    let waiter = client.wait_for(&key);
    let mut claim = claims.next();
    waiter.cancel();
    scene.meddler.until_released(&claim.request.body);
    assert_eq!(claim.forward().body["code"], "ticket_finished");
    assert_eq!(scene.describe(&key)["holding"], 0);
}

fn a_grant_that_crosses_the_cancel_is_given_back(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    for source in [Source::Claim, Source::SharedWait] {
        let (waiter, call, grant) = scene.catch_grant(&client, &key, source);
        waiter.cancel();
        call.answer(grant);
        scene.until_claims(&key, 0, 0);
    }
}

fn a_grant_that_crosses_the_timeout_is_given_back(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    let _answers_are_lost = scene.meddler.rule(ACQUIRE, |mut call: Call| drop(call.forward()));
    client.ask_lock(&key, false, Some(500)).times_out();
    scene.until_claims(&key, 0, 0);
}

fn a_cancel_during_the_open_leaves_no_claim(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    let tries = scene.meddler.trap(opens);
    let waiter = client.wait_for(&key);
    let mut open = tries.next();
    drop(tries);
    let answer = open.forward();
    waiter.cancel();
    open.answer(answer);
    client.lock(&key).release();
    scene.until_claims(&key, 0, 0);
}
