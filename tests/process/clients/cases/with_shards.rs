//! A client has a session for each shard that it uses, and the end of one concerns no other.

use std::collections::{BTreeMap, BTreeSet};

use palisade_types::{ShardId, shard_of};
use serde_json::{Value, json};

use crate::clients::driver::{Asked, Driver, Held, allowed};
use crate::clients::http::Answer;
use crate::clients::meddler::{Call, RELEASE, RENEW, SHARD, opens};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::support::until;

for_each_client!(
    shards = 4;
    a_session_is_opened_at_first_use_and_numbers_its_own_tickets,
    a_shard_that_is_down_ends_only_its_own_locks_and_can_be_used_again,
    a_session_that_has_ended_is_replaced_under_a_new_secret,
    a_forced_release_spares_the_same_ticket_of_another_shard,
    a_silent_shard_holds_up_only_its_own_claims,
    a_close_reaches_all_sessions,
);

for_each_client!(
    uncrowded;
    shards = 4;
    a_dead_shard_holds_up_no_call_of_another,
    a_tie_reaches_the_sessions_that_came_after_it,
);

/// The handle of the session in which this key was claimed first.
fn session_of(scene: &Scene, key: &str) -> String {
    scene.meddler.claim_of(key).expect("a claim")["session"].as_str().expect("a handle").to_owned()
}

fn opens_in(shard: u32, call: &Call) -> bool {
    opens(call) && call.request.body["key"].as_str().is_some_and(|key| shard_of(key, 4) == ShardId(shard))
}

fn a_session_is_opened_at_first_use_and_numbers_its_own_tickets(scene: &Scene) {
    let client = scene.client(HOUR);
    let keys = [2, 0, 2, 3, 0, 3, 2].map(|shard| scene.key_in(shard, "k"));
    // A crowd uses tickets only around claims that may wait.
    keys.iter().for_each(|key| client.ask_lock(key, false, Some(0)).done().release());
    let (mut tickets, mut openings) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeSet::new());
    for request in scene.meddler.exchanges().into_iter().map(|seen| seen.request) {
        let body = &request.body;
        assert!(body["near"].is_null() && body["parts"].is_null(), "{body}");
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

fn a_shard_that_is_down_ends_only_its_own_locks_and_can_be_used_again(scene: &Scene) {
    let (client, keys) = (scene.client(SHORT), [0, 1, 2, 3].map(|shard| scene.key_in(shard, "k")));
    let (kept, lost) = (client.lock(&keys[0]), client.lock(&keys[1]));
    // The client has nothing in shard 2 any more, and in shard 3 it will only have asked.
    client.lock(&keys[2]).release();
    let is_down = |call: &Call| match call.request.body["session"].as_str() {
        // A claim of a crowd would go on waiting in ever new sessions.
        Some(session) => !session.starts_with("0-") && !call.is_crowds,
        None => opens_in(3, call),
    };
    let outage = scene.meddler.rule(is_down, |mut call| {
        if opens(&call) {
            call.forward();
        }
        call.answer_itself(Answer::problem(503, "unavailable"));
    });
    client.ask_lock(&keys[3], false, Some(500)).times_out();
    lost.until_lost();
    until("three sessions expire", || (scene.sessions_of(&client).len() == 1).then_some(()));
    assert_eq!(scene.describe(&keys[1])["transitions"][0]["cause"], "expired");
    drop(outage);
    assert!(keys[1..].iter().all(|key| client.lock(key).is_valid()));
    assert!(kept.is_valid() && !lost.is_valid());
}

fn a_session_that_has_ended_is_replaced_under_a_new_secret(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), |shard, name| scene.key_in(shard, name));
    let secret = |key: String| session_of(scene, &key).rsplit('.').next().map(str::to_owned);
    let (kept, lost) = (client.lock(&key(0, "k")), client.lock(&key(1, "k")));
    scene.close_session_of(&key(1, "k"));
    let next = client.lock(&key(1, "k"));
    assert!(next.is_valid() && kept.is_valid() && !lost.is_valid());
    let later = [1, 2].map(|shard| client.lock(&key(shard, "later")));
    assert_ne!(secret(key(1, "later")), secret(key(1, "k")));
    assert_eq!(secret(key(1, "later")), secret(key(2, "later")));
    later.into_iter().chain([kept, next]).for_each(|lock| lock.release());
    client.run("close", json!({}));
    until("the sessions of both secrets end", || scene.sessions_of(&client).is_empty().then_some(()));
}

fn a_forced_release_spares_the_same_ticket_of_another_shard(scene: &Scene) {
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

fn a_silent_shard_holds_up_only_its_own_claims(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key_in(1, "k"));
    let first = client.lock(&scene.key_in(0, "k"));
    let tries = scene.meddler.trap(|call: &Call| opens_in(1, call));
    let _renewals = scene.meddler.trap(RENEW);
    let waiter = client.wait_for(&key);
    let mut open = tries.next();
    let (opened, end) = (open.forward().body, allowed(open.arrived, HOUR));
    let other = client.lock(&scene.key_in(2, "k"));
    waiter.cancel();
    drop((tries, open));
    let lock = client.lock(&key);
    assert!(lock.is_valid() && first.is_valid() && other.is_valid());
    if opened["session"] == session_of(scene, &key) {
        // A second open with the same secret renews nothing.
        lock.believes_at_most(end);
    }
}

fn a_dead_shard_holds_up_no_call_of_another(scene: &Scene) {
    let client = scene.client(HOUR);
    let _sessions = [0, 1].map(|shard| client.lock(&scene.key_in(shard, "k")));
    let is_dead = |call: &Call| {
        let names_it = call.request.body["key"].as_str().is_some_and(|key| shard_of(key, 4) == ShardId(1));
        names_it && call.request.path != SHARD
    };
    let dead = scene.meddler.trap(is_dead);
    let (mut stuck, mut others) = (Vec::new(), Vec::new());
    for name in (0..20).map(|n| format!("{n}-")) {
        stuck.push(client.wait_for(&scene.key_in(1, &name)));
        stuck.push(client.ask("get", json!({ "key": scene.key_in(1, &name) })));
        others.push(client.wait_for(&scene.key_in(0, &name)));
    }
    let unanswered = dead.next();
    let releases: Vec<Asked> = others.into_iter().map(|one| one.done().ask("release", json!({}))).collect();
    releases.into_iter().for_each(|release| drop(release.done()));
    assert_eq!(client.run("get", json!({ "key": scene.key_in(0, "k") }))["value"], Value::Null);
    drop((dead, unanswered));
    stuck.into_iter().for_each(|call| drop(call.done()));
}

fn locks_in_three_shards<'a>(scene: &Scene, client: &'a Driver, name: &str) -> [Held<'a>; 3] {
    [3, 0, 1].map(|shard| client.lock(&scene.key_in(shard, name)))
}

fn ends_all_sessions(scene: &Scene, client: &Driver, end: impl FnOnce([Held; 3])) {
    end(locks_in_three_shards(scene, client, "k"));
    (0..4).for_each(|shard| scene.until_claims(&scene.key_in(shard, "k"), 0, 0));
    assert_eq!(scene.sessions_of(client), [] as [Value; 0]);
}

fn a_close_reaches_all_sessions(scene: &Scene) {
    let client = scene.client(HOUR);
    ends_all_sessions(scene, &client, |locks| {
        locks.iter().for_each(Held::release);
        client.run("close", json!({}));
    });
}

fn a_tie_reaches_the_sessions_that_came_after_it(scene: &Scene) {
    let client = scene.tied_client(&scene.stage.socket);
    // The sessions that follow these have another secret, and so need another tie.
    locks_in_three_shards(scene, &client, "evicted");
    scene.evict(&client);
    until("all its sessions end", || scene.sessions_of(&client).is_empty().then_some(()));
    ends_all_sessions(scene, &client, |_| client.kill());
}
