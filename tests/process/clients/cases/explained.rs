//! A client tells the cluster what the caller of a long wait holds, so that only real deadlocks are reported.

use std::time::Duration;

use serde_json::{Value, json};

use crate::clients::driver::{Asked, Driver, epoch_of};
use crate::clients::http::Answer;
use crate::clients::meddler::{Call, EXPLAIN, Trap, WAIT};
use crate::clients::scene::{HOUR, Scene};
use crate::support::until;

// An explanation is never in a batch.
for_each_client!(
    uncrowded;
    a_deadlock_is_found_among_other_waits_and_crosswise_threads_are_not_one,
    work_that_a_block_has_only_started_does_not_name_its_grant,
    a_handle_is_never_named_as_certain,
    a_wait_is_explained_with_the_grants_of_its_caller_and_of_the_commands_around_it,
    a_claim_is_explained_with_the_grants_of_the_callers_that_queue_behind_it,
    a_wait_that_continues_in_a_new_session_is_explained_again,
    a_refused_explanation_is_given_up_and_does_no_harm,
);
for_each_client!(
    knows_callers;
    a_wait_names_the_blocks_around_it,
    a_block_that_waits_for_a_place_that_it_holds_is_a_deadlock,
    callers_that_hold_something_are_explained_first,
);

/// The pause between two reads of all waits.
const PACE: Duration = Duration::from_millis(250);
const INHERITED: &str = "outer@7/7";
/// Fills an explanation that may be incomplete.
const FILLER: &str = "unknown@9223372036854775807/1";

/// One caller takes the keys in this order, and keeps them.
fn nest<'a>(client: &'a Driver, keys: &[&String]) -> Asked<'a> {
    client.ask("nest", json!({ "keys": keys }))
}

/// Takes the keys in the order of their bytes. Every library knows what such a call holds while it waits.
fn set<'a>(client: &'a Driver, keys: &[&String]) -> Asked<'a> {
    client.ask("lock_all", json!({ "keys": keys }))
}

/// The grants that an explanation names.
fn named(call: &Call) -> Value {
    call.request.body["holding"]
        .as_array()
        .expect("a list")
        .iter()
        .filter(|it| *it != FILLER)
        .cloned()
        .collect()
}

/// The fence of the last grant of an exclusive lock.
fn fence(scene: &Scene, key: &str) -> String {
    format!("{key}@{0}/{0}", epoch_of(&scene.describe(key)))
}

/// Accepts explanations until one has these fences.
fn until_explained(explanations: &Trap, key: &str, holding: &[String]) -> Call {
    loop {
        let call = explanations.expect(&format!("an explanation of {key} with {holding:?}"));
        if call.request.body["key"] == key && named(&call) == json!(holding) {
            return call;
        }
        accept(call);
    }
}

fn accept(call: Call) {
    call.answer_itself(Answer::new(200, json!({})));
}

/// What `why` shows of the wait for `awaited` by the holder of `held`, or null.
fn wait_of_holder(scene: &Scene, held: &str, awaited: &str) -> Value {
    let why = scene.post("/v1/locks/why", json!({ "key": held }));
    let mut waits = why["steps"][0]["holders"][0]["waits"].as_array().into_iter().flatten();
    waits.find(|wait| wait["key"] == awaited).cloned().unwrap_or_default()
}

/// The sorted keys of each certain deadlock among the keys of the scene.
fn deadlocks(scene: &Scene) -> Vec<Vec<String>> {
    let keys_of = |deadlock: &Value| {
        let links = deadlock["links"].as_array().expect("links").iter();
        let mut keys: Vec<String> = links.map(|link| link["key"].as_str().expect("a key").into()).collect();
        keys.sort();
        keys
    };
    let list = scene.post("/v1/deadlocks/list", json!({}));
    let all = list["items"].as_array().expect("items").iter().map(keys_of);
    all.filter(|keys| keys[0].starts_with(&scene.key(""))).collect()
}

fn until_deadlocks(scene: &Scene) -> Vec<Vec<String>> {
    until("a deadlock is reported", || {
        std::thread::sleep(PACE);
        Some(deadlocks(scene)).filter(|found| !found.is_empty())
    })
}

/// A client that explains every wait, because it always has one fence to name.
fn client_under_a_command(scene: &Scene) -> Driver {
    scene.start(scene.driver().env("PALISADE_HOLDING", INHERITED), HOUR)
}

fn a_deadlock_is_found_among_other_waits_and_crosswise_threads_are_not_one(scene: &Scene) {
    let (one, two, rival) = (scene.client(HOUR), scene.client(HOUR), scene.rival());
    let [a, b, x, y] = ["a", "b", "x", "y"].map(|name| scene.key(name));
    // Each client holds a key that the other awaits, but by different callers.
    let _holders = [nest(&one, &[&x]), nest(&two, &[&y])];
    [&x, &y].into_iter().for_each(|key| scene.until_claims(key, 1, 0));
    let _waiters = [one.wait_for(&y), two.wait_for(&x)];
    [&x, &y].into_iter().for_each(|key| scene.until_claims(key, 1, 1));

    // A set takes its keys in order, so the other half of the cycle is a command that runs under the rival's lock.
    rival.claim(&b);
    let _forwards = set(&one, &[&a, &b]);
    scene.until_claims(&b, 1, 1);
    let nested = scene.start(scene.driver().env("PALISADE_HOLDING", fence(scene, &b)), HOUR);
    let backwards = nested.wait_for(&a);
    assert_eq!(until_deadlocks(scene), [[a.clone(), b.clone()]]);
    assert_eq!(wait_of_holder(scene, &a, &b)["blocks"], true);
    assert_eq!(wait_of_holder(scene, &x, &y)["blocks"], false);

    backwards.cancel();
    until("the deadlock is over", || deadlocks(scene).is_empty().then_some(()));
}

fn a_wait_names_the_blocks_around_it(scene: &Scene) {
    let (client, explanations) = (scene.client(HOUR), scene.meddler.trap(EXPLAIN));
    let [a, b, busy] = ["a", "b", "busy"].map(|name| scene.key(name));
    scene.rival().claim(&busy);
    let _nested = nest(&client, &[&b, &a, &busy]);
    assert_eq!(named(&explanations.next()), json!([fence(scene, &a), fence(scene, &b)]));
}

fn a_block_that_waits_for_a_place_that_it_holds_is_a_deadlock(scene: &Scene) {
    let (client, pool) = (scene.client(HOUR), scene.key("pool"));
    let _greedy = client.ask("nest", json!({ "keys": [pool, pool, pool], "of": 2 }));
    assert_eq!(until_deadlocks(scene).len(), 1);
}

fn work_that_a_block_has_only_started_does_not_name_its_grant(scene: &Scene) {
    let (client, explanations) = (client_under_a_command(scene), scene.meddler.trap(EXPLAIN));
    let [outer, own, busy] = ["outer", "own", "busy"].map(|name| scene.key(name));
    scene.rival().claim(&busy);
    let _starter = client.ask("nest", json!({ "keys": [outer, own, busy], "detach": true }));
    let call = explanations.next();
    // Node and Go do not know the caller's own block either.
    let allowed = [json!([fence(scene, &own), INHERITED]), json!([INHERITED])];
    assert!(allowed.contains(&named(&call)), "{}", call.request.body);
}

/// This caller could be a dispatcher that passes each grant to a worker.
fn a_handle_is_never_named_as_certain(scene: &Scene) {
    let (client, explanations) = (client_under_a_command(scene), scene.meddler.trap(EXPLAIN));
    let place = json!({ "key": scene.key("pool"), "of": 1, "caller": "ann", "reentrant": false });
    let _lock = client.ask("lock", json!({ "key": scene.key("k"), "caller": "ann" })).done();
    let first = client.ask("lock", place.clone()).done();
    let _second = client.ask("lock", place);
    let call = explanations.next();
    assert_eq!(call.request.body["holding"][7], FILLER, "the list denies the caller's other handle");
    let holding = named(&call);
    // Node and Go do not know the caller of a call that is not re-entrant.
    let allowed = [json!([INHERITED, first.answer["fence"]]), json!([INHERITED])];
    assert!(allowed.contains(&holding), "{holding}");
}

fn a_wait_is_explained_with_the_grants_of_its_caller_and_of_the_commands_around_it(scene: &Scene) {
    let lines = "outer@7/7\nnot a fence\n\nk@1/2\nk@0/0\nk@9223372036854775808/1\nk\t@1/1\n%C3%BC%409/8\n";
    let client = scene.start(scene.driver().env("PALISADE_HOLDING", lines), HOUR);
    let (rival, explanations) = (scene.rival(), scene.meddler.trap(EXPLAIN));
    let with_inherited = |keys: &[&String]| -> Vec<String> {
        let own = keys.iter().map(|key| fence(scene, key));
        own.chain(["%C3%BC%409/8".to_owned(), "outer@7/7".to_owned()]).take(8).collect()
    };
    let [a, b, busy, last] = ["a", "b", "busy", "z"].map(|name| scene.key(name));
    let many: Vec<String> = (0..7).map(|number| scene.key(&format!("many{number}"))).collect();
    let _held = [&busy, &last].map(|key| rival.claim(key));

    let _nested = set(&client, &[&b, &a, &busy]);
    scene.until_claims(&busy, 1, 1);
    let lost = until_explained(&explanations, &busy, &with_inherited(&[&b, &a]));
    let (body, claim) = (lost.request.body.clone(), scene.meddler.claim_of(&busy).expect("a claim"));
    assert_eq!([&body["session"], &body["ticket"]], [&claim["session"], &claim["ticket"]]);
    drop(lost);
    let retry = explanations.next();
    assert_eq!(retry.request.body, body);
    accept(retry);

    let _all = client.ask("lock_all", json!({ "keys": many.iter().chain([&last]).collect::<Vec<_>>() }));
    scene.until_claims(&last, 1, 1);
    let next = explanations.next();
    assert_eq!(next.request.body["key"], *last, "an accepted explanation is not sent again");
    assert_eq!(next.request.body["holding"], json!(with_inherited(&many.iter().rev().collect::<Vec<_>>())));
}

fn a_claim_is_explained_with_the_grants_of_the_callers_that_queue_behind_it(scene: &Scene) {
    let (client, explanations) = (scene.client(HOUR), scene.meddler.trap(EXPLAIN));
    let [kept, own, busy] = ["kept", "a", "busy"].map(|name| scene.key(name));
    scene.rival().claim(&busy);
    let _others = [nest(&client, &[&kept]), client.wait_for(&busy), client.wait_for(&busy)];
    scene.until_claims(&busy, 1, 2);
    let behind = set(&client, &[&own, &busy]);
    scene.until_claims(&own, 1, 0);
    let call = until_explained(&explanations, &busy, &[fence(scene, &own)]);
    let ticket = call.request.body["ticket"].clone();
    accept(call);
    assert_eq!(scene.describe(&busy)["waiting"], 2);

    behind.cancel();
    until("the explanation is replaced", || {
        let call = until_explained(&explanations, &busy, &[]);
        let is_replaced = call.request.body["ticket"] == ticket;
        accept(call);
        is_replaced.then_some(())
    });
}

fn a_wait_that_continues_in_a_new_session_is_explained_again(scene: &Scene) {
    let (key, holding) = (scene.key("k"), [INHERITED.to_owned()]);
    let client = client_under_a_command(scene);
    let explanations = scene.meddler.trap(EXPLAIN);
    scene.rival().claim(&key);
    let _waiter = client.wait_for(&key);
    let first = until_explained(&explanations, &key, &holding);
    let (session, mut ended) = (first.request.body["session"].clone(), Answer::problem(410, "session_ended"));
    ended.body["cause"] = "expired".into();
    first.answer_itself(ended);
    assert_ne!(until_explained(&explanations, &key, &holding).request.body["session"], session);
}

fn callers_that_hold_something_are_explained_first(scene: &Scene) {
    const OTHERS: usize = 60;
    let (client, rival, explanations) =
        (client_under_a_command(scene), scene.rival(), scene.meddler.trap(EXPLAIN));
    let [kept, own, busy] = ["kept", "own", "busy"].map(|name| scene.key(name));
    let keys: Vec<String> = (0..OTHERS).map(|number| scene.key(&number.to_string())).collect();
    let _held: Vec<Value> = keys.iter().chain([&busy]).map(|key| rival.claim(key)).collect();
    let _holder = nest(&client, &[&kept]);
    let _others: Vec<Asked> = keys.iter().map(|key| client.wait_for(key)).collect();
    let mut call = explanations.next();
    let _last = nest(&client, &[&own, &busy]);
    for _ in 1..OTHERS {
        call.delay(Duration::from_millis(500));
        accept(call);
        call = explanations.next();
        if call.request.body["key"] == *busy {
            return;
        }
    }
    panic!("all other waits were explained first");
}

fn a_refused_explanation_is_given_up_and_does_no_harm(scene: &Scene) {
    let (client, rival, explanations) =
        (client_under_a_command(scene), scene.rival(), scene.meddler.trap(EXPLAIN));
    let _short = scene.meddler.shorten_claims();
    let refusals = [Answer::problem(404, "no_route"), Answer::page(404), Answer::problem(403, "not_allowed")];
    let keys: Vec<String> = (0..=refusals.len()).map(|number| scene.key(&number.to_string())).collect();
    let held: Vec<Value> = keys.iter().map(|key| rival.claim(key)).collect();
    let mut waiters: Vec<Asked> = keys[1..].iter().map(|key| client.wait_for(key)).collect();
    let mut explained = Vec::new();
    for refusal in refusals {
        let call = explanations.next();
        explained.push((call.request.body["key"].clone(), call.door));
        call.answer_itself(refusal);
    }

    // The client still has its route and its shared wait.
    let waits = scene.meddler.trap(WAIT);
    waiters.push(client.wait_for(&keys[0]));
    let wait = waits.next();
    drop(waits);
    assert!(explained.iter().all(|(_, door)| *door == wait.door), "{explained:?}");
    std::thread::spawn(|| wait.pass());
    accept(until_explained(&explanations, &keys[0], &[INHERITED.to_owned()]));
    held.into_iter().for_each(|ticket| rival.release(ticket));
    waiters.into_iter().for_each(|waiter| waiter.done().release());
    let sent = scene.meddler.exchanges().into_iter().filter(|seen| seen.request.path == EXPLAIN).count();
    assert!(sent == keys.len() && explanations.try_next().is_none(), "{}", scene.meddler.story(EXPLAIN));
    assert_eq!(client.log(), "");
}
