//! What the clients build from locks and elections: several locks in one call, a longest hold, and a leader's loop.

use std::time::Duration;

use serde_json::{Value, json};

use crate::clients::driver::{Asked, Driver, epoch_of};
use crate::clients::http::Answer;
use crate::clients::meddler::{CAMPAIGN, RELEASE};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::support::until;

// They send the same requests as the cases of locks and elections, which are also played in batches.
for_each_client!(
    uncrowded;
    lock_all_takes_keys_in_byte_order_and_keeps_all_or_none,
    lock_all_begins_again_after_an_early_loss_and_is_lost_with_any_key,
    a_lock_ends_after_its_longest_hold_and_no_other_does,
    a_release_after_the_longest_hold_says_so_also_in_a_retry,
    a_leader_is_elected_again_and_observed,
);

fn lock_all<'a>(client: &'a Driver, keys: &[&String], timeout_ms: Option<u64>) -> Asked<'a> {
    client.ask("lock_all", json!({ "keys": keys, "timeout_ms": timeout_ms }))
}

fn epoch(scene: &Scene, key: &str) -> u64 {
    epoch_of(&scene.describe(key))
}

/// The fence of the last grant of an exclusive lock.
fn fence(scene: &Scene, key: &str) -> String {
    format!("{key}@{0}/{0}", epoch(scene, key))
}

fn lock_all_takes_keys_in_byte_order_and_keeps_all_or_none(scene: &Scene) {
    let (client, other, rival) = (scene.client(HOUR), scene.client(HOUR), scene.rival());
    // In UTF-16 the last comes before the second.
    let [first, second, last] = ["z", "\u{ff5e}", "\u{1f512}"].map(|name| scene.key(name));
    let (keys, ticket) = ([&last, &first, &second, &first], rival.claim(&second));
    let nothing_is_left = || {
        scene.until_claims(&first, 0, 0);
        scene.until_claims(&second, 1, 0);
        assert_eq!(epoch(scene, &last), 0);
    };
    let waiter = lock_all(&client, &keys, None);
    scene.until_claims(&second, 1, 1);
    assert_eq!(scene.describe(&first)["holding"], 1);
    waiter.cancel();
    nothing_is_left();
    lock_all(&client, &keys, Some(0)).fails("busy");
    nothing_is_left();
    lock_all(&client, &keys, Some(500)).times_out();
    nothing_is_left();

    let waiter = lock_all(&client, &keys, None);
    scene.until_claims(&second, 1, 1);
    rival.release(ticket);
    let all = waiter.done();
    assert!(all.is_valid());
    assert_eq!(all.answer["fences"].as_object().expect("fences").len(), 3);
    for key in keys {
        let granted: palisade_types::Fence =
            all.answer["fences"][key].as_str().expect("a fence").parse().expect("a fence");
        assert_eq!(granted.to_string(), fence(scene, key));
        assert_eq!(scene.describe(key)["resource"], format!("test://{key}"));
    }
    all.release();
    assert!(keys.iter().all(|key| scene.describe(key)["holding"] == 0));

    let take_turns =
        |client, keys: [&String; 3]| (0..10).for_each(|_| lock_all(client, &keys, None).done().release());
    std::thread::scope(|threads| {
        threads.spawn(|| take_turns(&client, [&first, &second, &last]));
        take_turns(&other, [&last, &second, &first]);
    });
}

fn lock_all_begins_again_after_an_early_loss_and_is_lost_with_any_key(scene: &Scene) {
    let (client, rival, [a, b]) =
        (scene.client(SHORT), scene.rival(), ["a", "b"].map(|name| scene.key(name)));
    let ticket = rival.claim(&b);
    let waiter = lock_all(&client, &[&a, &b], None);
    scene.until_claims(&b, 1, 1);
    let lost = epoch(scene, &a);
    scene.force_release(&a, lost);
    until("the first key is taken again", || (epoch(scene, &a) > lost).then_some(()));
    rival.release(ticket);
    let all = waiter.done();
    assert_eq!(all.answer["fences"], json!({ &a: fence(scene, &a), &b: fence(scene, &b) }));

    scene.force_release(&b, epoch(scene, &b));
    all.until_lost();
    let outcome = all.ask("release", json!({})).outcome();
    assert!(outcome.as_ref().err().is_none_or(|kind| kind == "lost"), "{outcome:?}");
    scene.until_claims(&a, 0, 0);
}

fn a_lock_ends_after_its_longest_hold_and_no_other_does(scene: &Scene) {
    const LONGEST: Duration = Duration::from_millis(400);
    scene.until_conclusive(|scene| {
        let (client, key, beside) = (scene.client(HOUR), scene.key("k"), scene.key_beside_k("kept"));
        let is_locked = |key: &str| client.run("is_locked", json!({ "key": key }))["locked"].clone();
        let lock = |key: &str, longest: Duration| {
            client.ask(
                "lock",
                json!({ "key": key, "timeout_ms": null, "max_hold_ms": longest.as_millis() as u64 }),
            )
        };
        assert_eq!(is_locked(&key), false);
        let (kept, releases) = (lock(&beside, HOUR).done(), scene.meddler.trap(RELEASE));
        let brief = lock(&key, LONGEST).within_hold()?.done();
        let release = releases.next();
        drop(releases);
        assert!(release.arrived >= brief.sent + LONGEST, "the lock was released early");
        // The holder has been told, although the cluster has not released the key yet.
        brief.until_lost();
        release.pass();
        scene.until_claims(&key, 0, 0);
        assert!(kept.is_valid());
        assert_eq!([is_locked(&key), is_locked(&beside)], [false, true]);
        scene.rival().claim(&key);
        assert_eq!(is_locked(&key), true);
        Some(())
    });
}

fn a_release_after_the_longest_hold_says_so_also_in_a_retry(scene: &Scene) {
    let (client, key, releases) = (scene.client(HOUR), scene.key("k"), scene.meddler.trap(RELEASE));
    client.ask("lock", json!({ "key": key, "timeout_ms": null, "max_hold_ms": 50 })).answer();
    let first = releases.next();
    drop(releases);
    first.answer(Answer::page(502));
    scene.until_claims(&key, 0, 0);
    assert_eq!(scene.post("/v1/locks/history", json!({ "key": key }))["items"][0]["overheld"], true);
}

fn a_leader_is_elected_again_and_observed(scene: &Scene) {
    let (client, other, rival, key) =
        (scene.client(SHORT), scene.client(HOUR), scene.rival(), scene.key("k"));
    let observer = other.ask("observe", json!({ "key": key })).done();
    let sees = |value: Value| drop(observer.ask("observed", json!({ "value": value })).done());
    sees(Value::Null);
    let leader = client.ask("lead", json!({ "key": key, "value": "ours" })).done();
    let leads = |times: u32| {
        assert_eq!(leader.ask("led", json!({ "times": times })).done().answer["fence"], fence(scene, &key));
        sees("ours".into());
    };
    leads(1);

    let ticket = rival.send(CAMPAIGN, json!({ "key": key, "value": "theirs", "wait_ms": 1 }));
    scene.force_release(&key, epoch(scene, &key));
    sees("theirs".into());
    scene.until_claims(&key, 1, 1);
    rival.release(ticket);
    leads(2);
    scene.evict(&client);
    leads(3);

    let late = other.ask("observe", json!({ "key": key })).done();
    late.ask("observed", json!({ "value": "ours" })).done();
    leader.ask("cancel", json!({})).done();
    sees(Value::Null);
    scene.until_claims(&key, 0, 0);
}
