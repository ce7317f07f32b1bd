//! An outage ends no wait that has no timeout, and lengthens no wait that has one.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use crate::clients::http::Answer;
use crate::clients::meddler::{ACQUIRE, Call, RELEASE, WATCH, all};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::clients::standby::Standby;
use crate::support::until;

for_each_client!(
    waits_and_watches_outlast_a_moment_of_404,
    waits_and_watches_outlast_an_outage_that_ends_their_session,
    a_timeout_and_a_cancel_do_not_wait_for_the_end_of_an_outage,
);

fn waits_and_watches_outlast_a_moment_of_404(scene: &Scene) {
    let client = scene.client(HOUR);
    let standby = Standby::begin(scene, &client);
    let attempts = scene.meddler.trap(all);
    scene.meddler.hang_up();
    // Each claim and the watch are refused twice as often as there are routes, and come once more.
    let mut refused = BTreeMap::<String, u32>::new();
    until("both waits and the watch go on after several refusals", || {
        if let Some(call) = attempts.try_next() {
            let watch = (call.request.path == WATCH).then(|| WATCH.to_owned());
            call.claims().into_iter().chain(watch).for_each(|what| *refused.entry(what).or_default() += 1);
            call.answer(Answer::page(404));
        }
        (refused.values().filter(|count| **count > 4).count() == 3).then_some(())
    });
    drop(attempts);
    standby.takes_over();
}

fn waits_and_watches_outlast_an_outage_that_ends_their_session(scene: &Scene) {
    let client = scene.client(SHORT * 2 / 3);
    let standby = Standby::begin(scene, &client);
    let outage = scene.meddler.rule(all, |call: Call| match call.door {
        0 => drop(call),
        _ => call.answer(Answer::page(502)),
    });
    scene.meddler.hang_up();
    until("its sessions expire", || scene.sessions_of(&client).is_empty().then_some(()));
    // The outage goes on for as long as the client's patience with other calls lasts.
    let read = client.ask("get", json!({ "key": scene.key("k") }));
    client.ask_lock(&scene.key("k"), false, Some(0)).times_out();
    read.fails("unavailable");
    client.until_logged("cannot reach the cluster");
    // Each warning names the addresses or a session. A client that holds nothing has lost nothing.
    let log = client.log();
    assert_eq!(
        log.lines().filter(|line| line.contains("http://") || line.contains("session")).count(),
        1,
        "{log}"
    );
    drop(outage);
    standby.takes_over();
}

fn a_timeout_and_a_cancel_do_not_wait_for_the_end_of_an_outage(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    scene.rival().claim(&key);
    for timeout in [Some(1500), None] {
        let (claims, releases) = (scene.meddler.trap(ACQUIRE), scene.meddler.trap(RELEASE));
        let waiter = client.ask_lock(&key, false, timeout);
        let mut claim = claims.next();
        claim.shorten_wait(Duration::from_millis(1));
        assert_eq!(claim.forward().status, 202);
        match timeout {
            Some(_) => waiter.times_out(),
            None => waiter.cancel(),
        }
        // An unanswered request gets its second attempt after 5 s.
        let attempts: Vec<Call> = std::iter::from_fn(|| releases.try_next()).collect();
        assert!(attempts.len() <= 1, "the caller has waited for the release");
        drop((claims, releases, claim, attempts));
        scene.until_claims(&key, 1, 0);
    }
}
