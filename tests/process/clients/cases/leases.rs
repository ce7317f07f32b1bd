//! How long a client believes, and how it learns of a loss.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::clients::driver::{Asked, Held, epoch_of};
use crate::clients::http::Answer;
use crate::clients::meddler::{ACQUIRE, Call, RELEASE, RENEW, Rule, opens};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::support::until;

for_each_client!(
    the_lease_counts_from_the_first_try_of_the_open,
    the_lease_counts_from_the_sending_of_a_renewal,
    a_client_without_renewals_gives_up_before_the_next_holder_begins,
    an_answer_after_the_end_of_the_lease_revives_nothing,
    an_eviction_is_noticed_and_the_next_call_opens_a_new_session,
    a_forced_release_is_noticed_and_spares_the_other_locks,
    a_forced_release_is_noticed_after_300_other_cycles,
    a_lost_ticket_is_released_although_a_write_has_told_of_it,
    a_grant_that_is_overtaken_by_its_loss_is_not_believed,
);

/// By this much a client that counts from an answer believes too long.
const DELAY: Duration = Duration::from_millis(400);

/// The latest end of a belief that rests on a request which was sent before this instant.
fn allowed(arrived: Instant, ttl: Duration) -> Instant {
    let (margin, rounding) = ((ttl / 10).min(Duration::from_secs(1)), Duration::from_millis(2));
    arrived + ttl - margin + rounding
}

#[track_caller]
fn believes_at_most(lock: &Held, end: Instant) -> Option<Instant> {
    let belief = lock.believed_until();
    let beyond = belief.map_or(Duration::ZERO, |belief| belief.saturating_duration_since(end));
    assert!(beyond.is_zero(), "it believes {beyond:?} longer than it may");
    belief
}

/// When the first request arrived, which has opened the session.
fn opened(scene: &Scene) -> Instant {
    scene.meddler.exchanges()[0].arrived
}

/// Renewals succeed, and tell of no loss.
fn hide_losses(scene: &Scene) -> Arc<Rule> {
    scene.meddler.rule(RENEW, |mut call: Call| {
        let mut answer = call.forward();
        (answer.body["lost_tickets"], answer.body["lost"]) = (json!([]), Value::Null);
        call.answer(answer);
    })
}

fn the_lease_counts_from_the_first_try_of_the_open(scene: &Scene) {
    let (tries, _renewals) = (scene.meddler.trap(opens), scene.meddler.trap(RENEW));
    let client = scene.client(HOUR);
    let asked = client.wait_for(&scene.key_in(0, "k"));
    let mut first = tries.next();
    let end = allowed(first.arrived, HOUR);
    first.forward();
    first.delay(DELAY);
    drop((tries, first));
    let lock = asked.done();
    assert!(believes_at_most(&lock, end).is_some());
    let later = client.lock(&scene.key_in(0, "later"));
    assert!(believes_at_most(&later, end).is_some(), "a grant lengthens nothing");
}

fn the_lease_counts_from_the_sending_of_a_renewal(scene: &Scene) {
    let renewals = scene.meddler.trap(RENEW);
    let client = scene.client(SHORT);
    let lock = client.lock(&scene.key("k"));
    let first_end = allowed(opened(scene), SHORT);
    let mut end = first_end;
    until("a renewal lengthens the lease", || {
        if let Some(mut call) = renewals.try_next() {
            let answer = call.forward();
            call.delay(DELAY);
            believes_at_most(&lock, end);
            end = allowed(call.arrived, SHORT);
            call.answer(answer);
        }
        (believes_at_most(&lock, end).expect("a valid lock") > first_end).then_some(())
    });
}

fn a_client_without_renewals_gives_up_before_the_next_holder_begins(scene: &Scene) {
    let refusal = scene.meddler.rule(RENEW, |call: Call| call.answer(Answer::problem(503, "unavailable")));
    let (client, key) = (scene.client(SHORT), scene.key("k"));
    let lock = client.lock(&key);
    let (end, rival) = (allowed(opened(scene), SHORT), scene.rival());
    let signal = lock.ask("await_lost", json!({}));
    let ticket = rival.claim(&key);
    until("it gives up", || believes_at_most(&lock, end).is_none().then_some(()));
    signal.done();
    scene.until_held_by(&key, "rival");
    assert!(Instant::now() > end, "the cluster has not waited for the end of the lease");
    let paths: Vec<String> = scene.meddler.exchanges().into_iter().map(|seen| seen.request.path).collect();
    let frees = |path: &String| path == "/v1/sessions/close" || path == RELEASE;
    assert!(!paths.iter().any(frees), "its work may still be stopping: {paths:?}");

    drop(refusal);
    rival.release(ticket);
    let next = client.lock(&key);
    assert!(next.epoch() > lock.epoch() && next.is_valid() && !lock.is_valid());
}

fn an_answer_after_the_end_of_the_lease_revives_nothing(scene: &Scene) {
    let renewals = scene.meddler.trap(RENEW);
    let client = scene.client(SHORT);
    let lock = client.lock(&scene.key("k"));
    let mut call = renewals.next();
    client.pause();
    let answer = call.forward();
    // It wakes when the old lease has ended, and the one that this answer would give has not.
    call.delay(allowed(opened(scene), SHORT).saturating_duration_since(Instant::now()));
    call.answer(answer);
    drop(renewals);
    client.resume();
    lock.until_lost();
    let next = client.lock(&scene.key("next"));
    assert!(next.is_valid() && !lock.is_valid());
    lock.ask("set_note", json!({ "value": "late" })).fails("lost");
}

fn an_eviction_is_noticed_and_the_next_call_opens_a_new_session(scene: &Scene) {
    let (client, key) = (scene.client(SHORT), scene.key("k"));
    let locks = [client.lock(&key), client.lock(&scene.key("other"))];
    let evicted = scene.only_session_of(&client);
    scene.evict(&client);
    let refusals = || {
        let seen = scene.meddler.exchanges().into_iter().filter_map(|seen| seen.answer);
        seen.filter(|answer| answer.status == 410).count()
    };
    locks.iter().for_each(Held::until_lost);
    assert!(refusals() <= 1, "the first refusal ends the session");
    let next = client.lock(&key);
    assert!(next.epoch() > locks[0].epoch());
    assert_ne!(scene.only_session_of(&client)["session_id"], evicted["session_id"]);
    // Its ticket may have the number of the new one's.
    locks[0].ask("release", json!({})).fails("lost");
    assert!(next.is_valid());
    assert_eq!(scene.describe(&key)["holding"], 1);
}

fn a_forced_release_is_noticed_and_spares_the_other_locks(scene: &Scene) {
    let (client, key) = (scene.client(SHORT), scene.key("k"));
    let (other, lock) = (client.lock(&scene.key("other")), client.lock(&key));
    scene.force_release(&key, lock.epoch());
    lock.until_lost();
    scene.meddler.until_released(&scene.meddler.claim_of(&key).expect("a claim"));
    lock.ask("release", json!({})).fails("lost");
    assert!(other.is_valid());
}

fn a_forced_release_is_noticed_after_300_other_cycles(scene: &Scene) {
    let (client, key) = (scene.client(SHORT * 2), scene.key("k"));
    let lock = client.lock(&key);
    let hidden = hide_losses(scene);
    scene.force_release(&key, lock.epoch());
    // That is more tickets than a session keeps the outcomes of.
    for _ in 0..30 {
        let asked: Vec<Asked> = (0..10).map(|n| client.wait_for(&scene.key(&n.to_string()))).collect();
        let releases: Vec<Asked> =
            asked.into_iter().map(|asked| asked.done().ask("release", json!({}))).collect();
        releases.into_iter().for_each(|release| drop(release.done()));
    }
    let other = client.lock(&scene.key("other"));
    assert!(lock.is_valid(), "nothing has told it yet");
    drop(hidden);
    lock.until_lost();
    assert!(other.is_valid());
}

fn a_lost_ticket_is_released_although_a_write_has_told_of_it(scene: &Scene) {
    let (client, key) = (scene.client(SHORT), scene.key("k"));
    let lock = client.lock(&key);
    scene.force_release(&key, lock.epoch());
    lock.ask("set_note", json!({ "value": "late" })).fails("lost");
    assert!(!lock.is_valid());
    scene.meddler.until_released(&scene.meddler.claim_of(&key).expect("a claim"));
}

fn a_grant_that_is_overtaken_by_its_loss_is_not_believed(scene: &Scene) {
    let (client, key) = (scene.client_in_session(SHORT), scene.key("k"));
    let _hidden = hide_losses(scene);
    let claims = scene.meddler.trap(ACQUIRE);
    let asked = client.wait_for(&key);
    let mut claim = claims.next();
    drop(claims);
    let grant = claim.forward();
    let forced = epoch_of(&grant.body);
    scene.force_release(&key, forced);

    let renewals = scene.meddler.trap(RENEW);
    let mut renewal = renewals.next();
    let news = renewal.forward();
    let lost =
        if scene.stage.shards > 1 { &news.body["lost"][0]["tickets"] } else { &news.body["lost_tickets"] };
    assert_eq!(*lost, json!([claim.request.body["ticket"]]));
    renewal.answer(news);
    // The client has taken the news in when it renews again. No later renewal repeats them.
    let again = renewals.next();
    drop((renewals, again));
    claim.answer(grant);
    match asked.end() {
        Ok(lock) => assert!(lock.epoch() > forced || !lock.is_valid(), "it believes in a lost grant"),
        Err((kind, message)) => assert_eq!(kind, "lost", "{message}"),
    }
}
