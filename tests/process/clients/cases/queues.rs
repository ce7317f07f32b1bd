//! Waiters cost no connection: a session has one wait for all its claims, and callers of one key queue in the client.

use serde_json::{Value, json};

use crate::clients::driver::{Asked, Driver, Held, epoch_of};
use crate::clients::lies::falsify;
use crate::clients::meddler::{ACQUIRE, Call, EXPLAIN, Exchange, Trap, WAIT};
use crate::clients::scene::{CONNECTIONS_MAX, HOUR, Scene, Source};
use crate::support::numbers::{epoch_in, is_next};
use crate::support::shell::has;
use crate::support::until;

for_each_client!(
    uncrowded;
    shards = 1;
    many_waiters_on_one_key_are_served_in_order_and_starve_nobody,
    many_waiters_on_many_keys_share_one_wait,
    shared_waiters_all_join_the_queue_and_are_served_together,
    a_new_claim_joins_the_wait_before_that_is_answered,
    a_false_answer_to_a_wait_grants_nothing,
    status_410_for_a_wait_ends_the_session,
    a_caller_that_leaves_the_local_queue_names_the_present_holder_and_leaves_no_gap,
);

/// More than a session may hold and await.
const MANY: usize = 1100;

/// Passes waits on until one names so many claims.
fn wait_with(waits: &Trap, claims: usize) -> Call {
    loop {
        let call = waits.expect(&format!("a wait for {claims} claims"));
        if call.claims().len() == claims {
            return call;
        }
        std::thread::spawn(|| call.pass());
    }
}

fn until_on_few_connections(scene: &Scene) {
    until("it keeps few connections", || (scene.meddler.open_connections() <= CONNECTIONS_MAX).then_some(()));
}

/// Returns when a new caller is in the client's own queue. Only an explanation shows that from outside, and only for a
/// caller that holds something. So the caller first takes the key `own`, which must sort before `key`.
fn queue_locally<'a>(scene: &Scene, client: &'a Driver, own: &str, key: &str) -> Asked<'a> {
    let waiter = client.ask("lock_all", json!({ "keys": [own, key] }));
    let names_it = |seen: &Exchange| {
        seen.request.path == EXPLAIN && seen.request.body["holding"].to_string().contains(own)
    };
    until("the caller has queued", || scene.meddler.exchanges().into_iter().find(names_it));
    waiter
}

fn many_waiters_on_one_key_are_served_in_order_and_starve_nobody(scene: &Scene) {
    let (client, holder, late, key) = (scene.client(HOUR), scene.rival(), scene.rival(), scene.key("k"));
    let (_short, waits) = (scene.meddler.shorten_claims(), scene.meddler.trap(WAIT));
    let held = holder.claim(&key);
    let [one, two] = [1, 2].map(|in_the_cluster| {
        let waiter = client.wait_for(&key);
        scene.until_claims(&key, 1, in_the_cluster);
        waiter
    });
    let [three, four, five] = ["3", "4", "5"].map(|own| queue_locally(scene, &client, &scene.key(own), &key));
    let rest: Vec<Asked> = (0..MANY).map(|_| client.wait_for(&key)).collect();
    client.lock(&scene.key("other")).release();
    let wait = wait_with(&waits, 2);
    until_on_few_connections(scene);
    let queued = late.claim(&key);
    assert_eq!(scene.describe(&key)["waiting"], 3);

    holder.release(held);
    drop(waits);
    wait.pass();
    // Each grant sends another caller's claim. That claim must arrive before the next grant, because two claims that
    // are on their way together may overtake each other.
    let take_turn = |waiter: Asked, waiting| {
        let lock = waiter.done();
        scene.until_claims(&key, 1, waiting);
        lock.release();
    };
    [one, two].into_iter().for_each(|waiter| take_turn(waiter, 3));
    scene.until_held_by(&key, "rival");
    late.release(queued);
    [three, four].into_iter().for_each(|waiter| take_turn(waiter, 2));
    let (last, close) = (five.done(), client.ask("close", json!({})));
    rest.into_iter().for_each(|waiter| drop(waiter.outcome().expect_err("a wait outlasts the grace")));
    last.release_lost();
    close.done();
    scene.until_claims(&key, 0, 0);
}

fn many_waiters_on_many_keys_share_one_wait(scene: &Scene) {
    const KEYS: usize = 100;
    let (client, rival) = (scene.client(HOUR), scene.rival());
    let keys: Vec<String> = (0..KEYS).map(|n| scene.key(&n.to_string())).collect();
    let held: Vec<Value> = keys.iter().map(|key| rival.claim(key)).collect();
    let epochs: Vec<u64> = keys.iter().map(|key| epoch_of(&scene.describe(key))).collect();
    let (_short, waits) = (scene.meddler.shorten_claims(), scene.meddler.trap(WAIT));
    let first: Vec<Asked> = keys.iter().map(|key| client.wait_for(key)).collect();
    let _unanswered = wait_with(&waits, KEYS);
    let _rest: Vec<Asked> = keys.iter().cycle().take(MANY).map(|key| client.wait_for(key)).collect();
    // Each key gets only a second claim.
    let wait = wait_with(&waits, 2 * KEYS);
    client.lock(&scene.key("other")).release();
    until_on_few_connections(scene);
    assert_eq!(scene.only_session_of(&client)["waiting"], 2 * KEYS);

    // No claim is answered any more, so the grants come from the wait.
    let _claims = scene.meddler.trap(ACQUIRE);
    scene.post("/v1/sessions/close", json!({ "session": held[0]["session"] }));
    drop(waits);
    wait.pass();
    for ((one, key), before) in first.into_iter().zip(keys).zip(epochs) {
        let fence = one.done().answer["fence"].to_string();
        assert!(is_next(before, epoch_in(&fence, &key)), "{fence} after {before}");
    }
}

fn shared_waiters_all_join_the_queue_and_are_served_together(scene: &Scene) {
    let (client, rival, key) = (scene.client(HOUR), scene.rival(), scene.key("k"));
    let held = rival.claim(&key);
    let readers: Vec<Asked> = (0..40).map(|_| client.ask_lock(&key, true, None)).collect();
    scene.until_claims(&key, 1, 40);
    rival.release(held);
    let locks: Vec<Held> = readers.into_iter().map(Asked::done).collect();
    assert_eq!(scene.describe(&key)["holding"], locks.len());
}

fn a_new_claim_joins_the_wait_before_that_is_answered(scene: &Scene) {
    let (client, rival) = (scene.client(HOUR), scene.rival());
    let (_short, waits) = (scene.meddler.shorten_claims(), scene.meddler.trap(WAIT));
    // No wait is answered, or even reaches a proxy, before the next claim is in one.
    let [first, second, third] = [1, 2, 3].map(|count| {
        let key = scene.key(&count.to_string());
        let (held, waiter, wait) = (rival.claim(&key), client.wait_for(&key), waits.next());
        assert_eq!(wait.claims().len(), count);
        (held, waiter, wait)
    });
    // The older of the two open waits brings a grant, and then the newer brings it again.
    rival.release(second.0);
    second.2.pass();
    let lock = second.1.done();
    rival.release(third.0);
    drop(waits);
    third.2.pass();
    third.1.done();
    rival.release(first.0);
    first.1.done();
    assert!(lock.is_valid());
    assert_eq!(scene.only_session_of(&client)["held"], 3);
}

fn a_false_answer_to_a_wait_grants_nothing(scene: &Scene) {
    let client = scene.client(HOUR);
    let (waiter, wait, real) = scene.catch_grant(&client, &scene.key("k"), Source::SharedWait);
    let changes: [fn(&mut Value); _] = [
        |body| *body = body["granted"][0].take(),
        |body| body["ask_again"] = Value::Null,
        |body| body["ask_again"] = json!([99]),
        |body| body["granted"][0]["ticket"] = json!(99),
        |body| body["granted"][0]["key"] = json!("another"),
        |body| body["granted"][0]["fence"] = Value::Null,
        |body| body["granted"][0]["state"] = json!("queued"),
    ];
    falsify(wait, scene.meddler.trap(WAIT), &changes);
    assert_eq!(waiter.done().answer["fence"], real.grant()["fence"]);
}

fn status_410_for_a_wait_ends_the_session(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    let idle = client.lock(&scene.key("idle"));
    scene.rival().claim(&key);
    let (_short, waits) = (scene.meddler.shorten_claims(), scene.meddler.trap(WAIT));
    let _waiter = client.wait_for(&key);
    let wait = waits.next();
    scene.close_session_of(&key);
    wait.pass();
    idle.until_lost();
}

fn a_caller_that_leaves_the_local_queue_names_the_present_holder_and_leaves_no_gap(scene: &Scene) {
    let (client, earlier, rival, key) =
        (scene.client(HOUR), scene.client(HOUR), scene.rival(), scene.key("k"));
    let (lock, held) = (earlier.lock(&key), rival.claim(&key));
    let in_the_cluster = [2, 3].map(|waiting| {
        let waiter = client.wait_for(&key);
        scene.until_claims(&key, 1, waiting);
        waiter
    });
    // The answers to those claims have named the earlier holder.
    lock.release();
    scene.until_held_by(&key, "rival");
    let cancelled = client.wait_for(&key);
    // Some clients ask who holds the key shortly before the timeout, and need time for the answer.
    [2_000, 0].into_iter().for_each(|ms| has(&client.finds_busy(&key, ms), "rival"));
    let last = client.wait_for(&key);
    cancelled.cancel();
    assert_eq!(scene.describe(&key)["waiting"], 2);
    rival.release(held);
    in_the_cluster.into_iter().chain([last]).for_each(|waiter| waiter.done().release());
    scene.until_claims(&key, 0, 0);
}
