//! How long a client believes, and how it learns of a loss.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::clients::driver::{Asked, Held, allowed, epoch_of};
use crate::clients::http::Answer;
use crate::clients::meddler::{Call, NOTE, RELEASE, RENEW, Rule, Trap, opens};
use crate::clients::scene::{HOUR, SHORT, Scene, Source};
use crate::support::until;

for_each_client!(
    the_lease_counts_from_the_first_try_of_the_open,
    the_lease_counts_from_the_sending_of_a_renewal,
    a_client_without_renewals_gives_up_before_the_next_holder_begins,
    an_answer_after_the_end_of_the_lease_revives_nothing,
    a_late_answer_counts_although_later_attempts_are_open,
    an_answer_that_arrives_while_the_client_is_stopped_counts,
    an_eviction_is_noticed_and_the_next_call_opens_a_new_session,
    status_410_ends_the_session_whichever_request_gets_it,
    a_forced_release_is_noticed_and_spares_the_other_locks,
    a_forced_release_is_noticed_after_300_other_cycles,
    a_lost_ticket_is_released_although_a_write_has_told_of_it,
    a_grant_that_is_overtaken_by_its_loss_is_not_believed,
    a_grant_of_the_shared_wait_that_is_overtaken_by_its_loss_is_not_believed,
);

for_each_client!(
    uncrowded;
    status_410_for_a_tie_ends_the_session,
    renewals_that_began_to_fail_before_a_grant_are_logged,
);

/// By this much a client that counts from an answer believes too long.
const DELAY: Duration = Duration::from_millis(400);

/// Renewals succeed, and tell of no loss.
fn hide_losses(scene: &Scene) -> Arc<Rule> {
    scene.meddler.rule(RENEW, |mut call: Call| {
        let mut answer = call.forward();
        answer.body["lost_tickets"] = json!([]);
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
    assert!(lock.believes_at_most(end).is_some());
    let later = client.lock(&scene.key_in(0, "later"));
    assert!(later.believes_at_most(end).is_some(), "a grant lengthens nothing");
}

fn the_lease_counts_from_the_sending_of_a_renewal(scene: &Scene) {
    let renewals = scene.meddler.trap(RENEW);
    let client = scene.client(SHORT);
    let lock = client.lock(&scene.key("k"));
    let first_end = allowed(scene.meddler.opened(), SHORT);
    let mut end = first_end;
    until("a renewal lengthens the lease", || {
        if let Some(mut call) = renewals.try_next() {
            let answer = call.forward();
            call.delay(DELAY);
            lock.believes_at_most(end);
            end = end.max(allowed(call.arrived, SHORT));
            call.answer(answer);
        }
        (lock.believes_at_most(end).expect("a valid lock") > first_end).then_some(())
    });
}

fn a_client_without_renewals_gives_up_before_the_next_holder_begins(scene: &Scene) {
    let refusal =
        scene.meddler.rule(RENEW, |call: Call| call.answer_itself(Answer::problem(503, "unavailable")));
    let (client, key) = (scene.client(SHORT), scene.key("k"));
    let lock = client.lock(&key);
    let (end, rival) = (allowed(scene.meddler.opened(), SHORT), scene.rival());
    let ticket = rival.claim(&key);
    lock.until_given_up_by(end);
    scene.until_held_by(&key, "rival");
    assert!(Instant::now() > end, "the cluster has not waited for the end of the lease");
    let paths: Vec<String> = scene.meddler.exchanges().into_iter().map(|seen| seen.request.path).collect();
    let frees = |path: &String| path == "/v1/sessions/close" || path == RELEASE;
    assert!(!paths.iter().any(frees), "its work may still be stopping: {paths:?}");
    client.until_logged("retr");
    client.until_logged("lost");
    let handle = scene.meddler.claim_of(&key).expect("a claim")["session"].clone();
    let secret = handle.as_str().and_then(|handle| handle.rsplit('.').next()).expect("a secret");
    assert!(!client.log().contains(secret), "it logs a secret");

    drop(refusal);
    rival.release(ticket);
    let next = client.lock(&key);
    assert!(next.epoch() > lock.epoch() && next.is_valid() && !lock.is_valid());
}

fn renewals_that_began_to_fail_before_a_grant_are_logged(scene: &Scene) {
    let _refusal =
        scene.meddler.rule(RENEW, |call: Call| call.answer_itself(Answer::problem(503, "unavailable")));
    let (client, key) = (scene.client(SHORT * 3), scene.key("k"));
    client.lock(&key).release();
    until("both routes have failed, and the client has tried again", || {
        scene.meddler.exchanges().into_iter().filter(|seen| seen.request.path == RENEW).nth(2)
    });
    client.lock(&key);
    client.until_logged("retr");
}

fn an_answer_after_the_end_of_the_lease_revives_nothing(scene: &Scene) {
    let renewals = scene.meddler.trap(RENEW);
    let client = scene.client(SHORT);
    let lock = client.lock(&scene.key("k"));
    let mut call = renewals.next();
    client.pause();
    let answer = call.forward();
    // It wakes when the old lease has ended, and the one that this answer would give has not.
    call.delay(allowed(scene.meddler.opened(), SHORT).saturating_duration_since(Instant::now()));
    call.answer(answer);
    drop(renewals);
    client.resume();
    lock.until_lost();
    let next = client.lock(&scene.key("next"));
    assert!(next.is_valid() && !lock.is_valid());
    lock.ask("set_note", json!({ "value": "late" })).fails("lost");
}

fn a_late_answer_counts_although_later_attempts_are_open(scene: &Scene) {
    let ttl = SHORT * 2;
    // Only the first attempt is answered, and not before so many others have come.
    let late = |attempts: &Trap, others: usize| {
        let mut first = attempts.next();
        let answer = first.forward();
        let later: Vec<Call> = (0..others).map(|_| attempts.expect("a further attempt")).collect();
        assert!(later.iter().any(|call| call.door != first.door), "all attempts take one route");
        let arrived = first.arrived;
        first.answer(answer);
        (arrived, later)
    };
    let (tries, renewals, notes) =
        (scene.meddler.trap(opens), scene.meddler.trap(RENEW), scene.meddler.trap(NOTE));
    let client = scene.client(ttl);
    let asked = client.wait_for(&scene.key("k"));
    let (opened, _unanswered) = late(&tries, 1);
    let lock = asked.done();
    let write = lock.ask("set_note", json!({ "value": "v" }));
    let (renewed, _unanswered) = late(&renewals, 2);
    lock.until_renewed_after(opened);
    lock.believes_at_most(allowed(renewed, ttl));
    drop(renewals);
    let _unanswered = late(&notes, 1);
    write.done();
}

fn an_answer_that_arrives_while_the_client_is_stopped_counts(scene: &Scene) {
    let (ttl, renewals) = (SHORT * 3 / 2, scene.meddler.trap(RENEW));
    let client = scene.client(ttl);
    let lock = client.lock(&scene.key("k"));
    let mut call = renewals.next();
    client.pause();
    let answer = call.forward();
    call.answer(answer);
    // Its timers run out meanwhile, and no further attempt is answered.
    std::thread::sleep(ttl / 4);
    client.resume();
    lock.until_renewed_after(scene.meddler.opened());
}

fn status_410_ends_the_session_whichever_request_gets_it(scene: &Scene) {
    let client = scene.client(HOUR);
    for op in ["lock", "elect", "once", "put", "set_note", "release"] {
        let keys = ["idle", "used", "new"].map(|name| scene.key_beside_k(&format!("{op}-{name}")));
        let (idle, used) = (client.lock(&keys[0]), client.lock(&keys[1]));
        scene.close_session_of(&keys[0]);
        let asked = match op {
            "lock" => client.wait_for(&keys[2]),
            "elect" | "put" => client.ask(op, json!({ "key": keys[2], "value": "v" })),
            "once" => client.ask(op, json!({ "key": keys[2], "slot": "a" })),
            "set_note" => used.ask(op, json!({ "value": "v" })),
            _ => used.ask(op, json!({})),
        };
        idle.until_lost();
        // A new claim may go on in a new session.
        let outcome = asked.outcome();
        assert!(outcome.as_ref().err().is_none_or(|kind| kind == "lost"), "{op}: {outcome:?}");
    }

    // Only one renewal is refused, so no lease runs out.
    let is_first = AtomicBool::new(true);
    let first = move |call: &Call| call.request.path == RENEW && is_first.swap(false, Ordering::Relaxed);
    let _once = scene.meddler.rule(first, |call| call.answer_itself(Answer::problem(410, "session_ended")));
    scene.client(SHORT).lock(&scene.key("k")).until_lost();
}

fn status_410_for_a_tie_ends_the_session(scene: &Scene) {
    let folder = tempfile::tempdir().expect("a folder");
    let mut proxy = scene.proxy(format!("unix:{}/socket", folder.path().display()));
    let client = scene.tied_client(&proxy.address);
    let lock = client.lock(&scene.key("k"));
    proxy.process.kill();
    scene.evict(&client);
    proxy.start_again();
    lock.until_lost();
}

fn an_eviction_is_noticed_and_the_next_call_opens_a_new_session(scene: &Scene) {
    let (client, key) = (scene.client(SHORT), scene.key("k"));
    let locks = [client.lock(&key), client.lock(&scene.key("other"))];
    let evicted = scene.only_session_of(&client);
    scene.evict(&client);
    locks.iter().for_each(Held::until_lost);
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
    client.until_logged("lost");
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
        let asked: Vec<Asked> =
            (0..10).map(|n| client.wait_for(&scene.key_beside_k(&format!("{n}-")))).collect();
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
    disbelieves_an_overtaken_grant(scene, Source::Claim);
}

fn a_grant_of_the_shared_wait_that_is_overtaken_by_its_loss_is_not_believed(scene: &Scene) {
    disbelieves_an_overtaken_grant(scene, Source::SharedWait);
}

fn disbelieves_an_overtaken_grant(scene: &Scene, source: Source) {
    let (client, key) = (scene.client_in_session(SHORT), scene.key("k"));
    let _hidden = hide_losses(scene);
    let (asked, call, answer) = scene.catch_grant(&client, &key, source);
    let forced = epoch_of(answer.grant());
    scene.force_release(&key, forced);

    let renewals = scene.meddler.trap(RENEW);
    let mut renewal = renewals.next();
    let news = renewal.forward();
    assert_eq!(news.body["lost_tickets"], json!([answer.grant()["ticket"]]));
    renewal.answer(news);
    let told = Instant::now();
    // The client has taken the news in when it renews again. No later renewal repeats them.
    let again = std::iter::repeat_with(|| renewals.next()).find(|call| call.arrived > told);
    drop((renewals, again));
    call.answer(answer);
    match asked.end() {
        Ok(lock) => assert!(lock.epoch() > forced || !lock.is_valid(), "it believes in a lost grant"),
        Err((kind, message)) => assert_eq!(kind, "lost", "{message}"),
    }
}
