//! A session with parts in several shards is one thing to its holder.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::clients::driver::{Driver, Held};
use crate::clients::meddler::{Call, RELEASE, RENEW, opens};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::support::until;

for_each_client!(
    shards = 4;
    a_part_is_opened_at_first_use_and_numbers_its_own_tickets,
    no_claim_is_sent_before_a_renewal_has_named_its_part,
    a_repeated_renewal_names_the_part_that_was_opened_meanwhile,
    the_end_of_one_part_loses_all_locks_and_frees_none,
    a_forced_release_spares_the_same_ticket_of_another_part,
    a_silent_shard_fails_only_its_own_claims,
    a_close_reaches_all_parts,
    a_tie_reaches_the_parts_that_came_after_it,
);

fn parts_in(call: &Call) -> usize {
    call.request.body["parts"].as_array().map_or(0, Vec::len)
}

fn a_part_is_opened_at_first_use_and_numbers_its_own_tickets(scene: &Scene) {
    let client = scene.client(HOUR);
    let keys = [2, 0, 2, 3, 0, 3, 2].map(|shard| scene.key_in(shard, "k"));
    keys.iter().for_each(|key| client.lock(key).release());
    let (mut tickets, mut openings) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeSet::new());
    for request in scene.meddler.exchanges().into_iter().map(|seen| seen.request) {
        let body = &request.body;
        if request.opens() {
            openings.insert(json!([body["secret"], body["ttl_ms"], body["owner"]]).to_string());
        } else if let Some((session, ticket)) = body["session"].as_str().zip(body["ticket"].as_u64()) {
            tickets.entry(session[..1].to_owned()).or_default().insert(ticket);
        }
    }
    assert_eq!(json!(tickets), json!({ "0": [1, 2], "2": [1, 2, 3], "3": [1, 2] }));
    assert_eq!(openings.len(), 1, "{openings:?}");
    assert_eq!(scene.sessions_of(&client).len(), 3);
}

fn no_claim_is_sent_before_a_renewal_has_named_its_part(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key_in(1, "k"));
    client.lock(&scene.key_in(0, "k"));
    let renewals = scene.meddler.trap(RENEW);
    let asked = [client.wait_for(&key), client.wait_for(&scene.key_in(1, "other"))];
    for _ in 0..3 {
        // It is carried out, and its answer is lost.
        let mut renewal = renewals.next();
        assert_eq!((parts_in(&renewal), renewal.forward().status), (1, 200));
    }
    client.lock(&scene.key_in(0, "later"));
    assert_eq!(scene.only_session_of(&client)["held"], 2);
    assert_eq!(scene.meddler.claim_of(&key), None);
    drop(renewals);
    assert!(asked.map(|asked| asked.done()).iter().all(Held::is_valid));
}

fn a_repeated_renewal_names_the_part_that_was_opened_meanwhile(scene: &Scene) {
    let client = scene.client(SHORT * 2);
    let without_parts = scene.meddler.trap(|call: &Call| call.request.path == RENEW && parts_in(call) == 0);
    let lock = client.lock(&scene.key_in(0, "k"));
    let first_end = lock.believed_until().expect("a valid lock");
    let unanswered = without_parts.next();
    client.lock(&scene.key_in(1, "k"));
    drop(unanswered);
    until("a renewal of both parts lengthens the lease", || {
        (lock.believed_until().expect("a valid lock") > first_end + SHORT / 3).then_some(())
    });
}

fn the_end_of_one_part_loses_all_locks_and_frees_none(scene: &Scene) {
    let (client, keys) = (scene.client(SHORT), [0, 1, 2].map(|shard| scene.key_in(shard, "k")));
    let locks = keys.each_ref().map(|key| client.lock(key));
    let put = || client.ask("put", json!({ "key": keys[2], "value": "v" })).done();
    put();
    let part = scene.meddler.claim_of(&keys[1]).expect("a claim")["session"].clone();
    scene.post("/v1/sessions/close", json!({ "session": part }));
    locks.iter().for_each(Held::until_lost);
    // A new session waits for the key, which is that of a further part of its own old one.
    assert!(put().is_valid() && !locks.iter().any(Held::is_valid));
    for key in [&keys[0], &keys[2]] {
        scene.until_claims(key, 0, 0);
        assert_eq!(scene.describe(key)["transitions"][0]["cause"], "expired");
    }
}

fn a_forced_release_spares_the_same_ticket_of_another_part(scene: &Scene) {
    let (client, keys) = (scene.client(SHORT), [0, 1, 2].map(|shard| scene.key_in(shard, "k")));
    let locks = keys.each_ref().map(|key| client.lock(key));
    scene.force_release(&keys[1], locks[1].epoch());
    locks[1].until_lost();
    let claim = scene.meddler.claim_of(&keys[1]).expect("a claim");
    scene.meddler.until_released(&claim);
    let mut releases = scene.meddler.exchanges().into_iter().filter(|seen| seen.request.path == RELEASE);
    assert!(releases.all(|seen| seen.request.body["session"] == claim["session"]));
    assert!(locks[0].is_valid() && locks[2].is_valid());
}

fn a_silent_shard_fails_only_its_own_claims(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key_in(1, "k"));
    let first = client.lock(&scene.key_in(0, "k"));
    let silent = key.clone();
    let tries = scene.meddler.trap(move |call: &Call| opens(call) && call.request.body["key"] == *silent);
    let waiter = client.wait_for(&key);
    let mut open = tries.next();
    let opened = open.forward().body;
    let other = client.lock(&scene.key_in(2, "k"));
    waiter.cancel();
    drop((tries, open));
    // Nobody waits for the part any more. Left alone it would expire, and its shard would be closed to the session.
    until("the part is renewed", || {
        let names_it =
            |parts: &Value| parts.as_array().is_some_and(|parts| parts.contains(&opened["session"]));
        scene.meddler.exchanges().iter().any(|seen| names_it(&seen.request.body["parts"])).then_some(())
    });
    assert!(client.lock(&key).is_valid() && first.is_valid() && other.is_valid());
}

fn ends_all_parts(scene: &Scene, client: &Driver, end: impl FnOnce()) {
    let keys = [3, 0, 1].map(|shard| scene.key_in(shard, "k"));
    keys.iter().for_each(|key| drop(client.lock(key)));
    end();
    keys.iter().for_each(|key| scene.until_claims(key, 0, 0));
    assert_eq!(scene.sessions_of(client), [] as [Value; 0]);
}

fn a_close_reaches_all_parts(scene: &Scene) {
    let client = scene.client(HOUR);
    ends_all_parts(scene, &client, || drop(client.run("close", json!({}))));
}

fn a_tie_reaches_the_parts_that_came_after_it(scene: &Scene) {
    let client = scene.start(scene.driver().env("PALISADE_URL", &scene.stage.socket), HOUR, true);
    ends_all_parts(scene, &client, || client.kill());
}
