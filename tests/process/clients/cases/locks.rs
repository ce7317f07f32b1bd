//! Locks, pools, elections, notes and jobs, where nothing fails.

use std::time::Duration;

use palisade_types::{Fence, shard_of};
use serde_json::{Value, json};

use crate::clients::driver::{Asked, Held, epoch_of};
use crate::clients::meddler::{ACQUIRE, RELEASE, waits};
use crate::clients::scene::{HOUR, Scene, Source};
use crate::support::until;

for_each_client!(
    a_lock_is_held_until_it_is_released_and_its_fences_rise,
    a_client_stops_believing_before_it_sends_the_release,
    a_held_key_is_busy,
    a_waiter_keeps_its_place_in_the_queue,
    shared_holders_keep_an_exclusive_one_waiting,
    a_pool_gives_each_holder_a_place_and_keeps_its_size,
    a_conflict_is_shown_with_each_grant_and_logged_once,
    one_session_keeps_all_locks,
    two_waiters_of_one_client_take_turns,
    a_leader_is_seen_with_its_value_until_it_resigns,
    a_note_reaches_the_next_holder_as_it_was_written,
    a_slot_runs_until_it_is_done_or_has_had_its_tries,
    a_schedule_names_the_slot_and_a_pause_lies_between_tries,
    a_stopped_run_is_no_try_unless_there_is_only_one,
    a_pause_ends_a_wait_for_a_job_and_a_drained_pool_keeps_its_waiter,
    only_a_waiter_that_takes_its_turn_uses_a_try,
);

fn a_lock_is_held_until_it_is_released_and_its_fences_rise(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("größe \"1\" & 100%?"));
    let mut last = 0;
    for _ in 0..3 {
        let lock = client.lock(&key);
        let seen = scene.describe(&key);
        assert_eq!((&seen["holders"][0]["owner"], epoch_of(&seen)), (&json!(client.owner), lock.epoch()));
        assert_eq!(seen["resource"], format!("test://{key}"));
        let fence = lock.answer["fence"].as_str().expect("a fence");
        let read: Fence = fence.parse().expect("a fence");
        assert!(fence.is_ascii() && read.to_string() == format!("{key}@{0}/{0}", lock.epoch()), "{fence}");
        assert!(lock.epoch() > last && lock.is_valid());
        last = lock.epoch();
        lock.release();
        assert_eq!(scene.describe(&key)["holding"], 0);
    }
}

fn a_client_stops_believing_before_it_sends_the_release(scene: &Scene) {
    let client = scene.client(HOUR);
    let lock = client.lock(&scene.key("k"));
    let releases = scene.meddler.trap(RELEASE);
    let release = lock.ask("release", json!({}));
    let call = releases.next();
    drop(releases);
    assert!(!lock.is_valid());
    call.pass();
    release.done();
}

fn a_held_key_is_busy(scene: &Scene) {
    let (client, rival, key) = (scene.client_in_session(HOUR), scene.rival(), scene.key("k"));
    let ticket = rival.claim(&key);
    client.ask_lock(&key, false, Some(0)).fails("busy");
    client.ask_lock(&key, true, Some(0)).fails("busy");
    assert_eq!(scene.describe(&key)["waiting"], 0);
    rival.release(ticket);
    client.ask_lock(&key, false, Some(0)).done();
}

fn a_waiter_keeps_its_place_in_the_queue(scene: &Scene) {
    let ttl = Duration::from_secs(90);
    let (client, first, last, key) =
        (scene.client_in_session(ttl), scene.rival(), scene.rival(), scene.key("k"));
    let ticket = first.claim(&key);
    let polls = scene.meddler.trap(waits);
    let waiter = client.wait_for(&key);
    for poll in 0..3 {
        let mut call = polls.next();
        let wait = Duration::from_millis(call.request.body["wait_ms"].as_u64().expect("a wait"));
        assert!(wait <= ttl / 3, "{wait:?}");
        call.shorten_wait(Duration::from_millis(1));
        call.pass();
        if poll == 0 {
            last.claim(&key);
        }
    }
    drop(polls);
    first.release(ticket);
    let lock = waiter.done();
    scene.until_claims(&key, 1, 1);
    lock.release();
    scene.until_held_by(&key, "rival");
}

fn shared_holders_keep_an_exclusive_one_waiting(scene: &Scene) {
    let (clients, key) = ([(); 3].map(|()| scene.client(HOUR)), scene.key("k"));
    let readers = [0, 1].map(|n| clients[n].ask_lock(&key, true, None).done());
    let writer = clients[2].wait_for(&key);
    scene.until_claims(&key, 2, 1);
    readers[0].release();
    scene.until_claims(&key, 1, 1);
    assert!(readers[1].is_valid());
    readers[1].release();
    assert!(writer.done().epoch() > readers[1].epoch());
}

fn a_pool_gives_each_holder_a_place_and_keeps_its_size(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    let ask = |of: u16, timeout_ms: Option<u64>| {
        client.ask("lock", json!({ "key": key, "of": of, "timeout_ms": timeout_ms }))
    };
    let held = [2, 5].map(|of| ask(of, None).done());
    for (place, lock) in held.iter().enumerate() {
        let fence: Fence = lock.answer["fence"].as_str().expect("a fence").parse().expect("a fence");
        assert_eq!(
            (&lock.answer["place"], fence.key().as_str()),
            (&json!(place), &*format!("{key}#{place}"))
        );
    }
    client.until_logged("size");
    ask(5, Some(0)).fails("busy");
    client.ask_lock(&key, false, Some(0)).fails("other");
    let waiter = ask(2, None);
    scene.until_claims(&key, 2, 1);
    let pools = scene.post("/v1/pools/list", json!({ "prefix": key }));
    assert_eq!(pools["items"], json!([{ "key": key, "size": 2, "held": 2, "waiting": 1 }]));
    held[1].ask("set_note", json!({ "value": "warm" })).done();
    held[1].release();
    let next = waiter.done();
    assert_eq!(json!([next.answer["place"], next.answer["note"]]), json!([1, "warm"]));
    assert!(next.epoch() > held[1].epoch() && held[0].is_valid());
    next.release();
    let other = scene.post(ACQUIRE, json!({ "key": key, "resource": format!("test://{key}"), "of": 9 }));
    assert_eq!(json!([other["place"], other["of"]]), json!([1, 2]));
    assert_eq!(client.lock(&scene.key("plain#0")).answer["place"], Value::Null);
}

fn a_conflict_is_shown_with_each_grant_and_logged_once(scene: &Scene) {
    const HINT: &str = "use one key for each resource";
    // With both keys in the shard of the resource, the first response already has the conflict.
    let shard = |name: &str| shard_of(name, scene.stage.shards);
    let mut keys = (0..).map(|n| scene.key(&format!("k{n}")));
    let key = keys.find(|key| shard(key) == shard(&format!("test://{key}"))).expect("a key");
    let (resource, other) = (format!("test://{key}"), scene.key_in(shard(&key).0, "other"));
    let client = scene.client(HOUR);
    let conflict_of = |lock: Held<'_>| {
        let conflict = lock.ask("grant", json!({})).done().answer["result"]["conflict"].clone();
        lock.release();
        conflict
    };
    assert_eq!(conflict_of(client.lock(&key)), Value::Null);
    scene.rival().send(ACQUIRE, json!({ "key": other, "resource": resource }));

    // Only the response that has queued the claim names the conflict.
    let (asked, call, mut answer) = scene.catch_grant(&client, &key, Source::SharedWait);
    answer.body["granted"][0].as_object_mut().expect("a grant").remove("conflict");
    call.answer(answer);
    assert_eq!(conflict_of(asked.done())["other"], other);
    client.until_logged(HINT);
    for _ in 0..3 {
        assert_eq!(conflict_of(client.lock(&key))["other"], other);
    }
    let log = client.log();
    assert!(log.matches(HINT).count() == 1 && log.contains(&other) && log.contains(&resource), "{log}");
}

fn one_session_keeps_all_locks(scene: &Scene) {
    let client = scene.client(HOUR);
    let asked: Vec<Asked> = (0..20).map(|n| client.wait_for(&scene.key(&n.to_string()))).collect();
    let locks: Vec<Held> = asked.into_iter().map(Asked::done).collect();
    client.run("put", json!({ "key": scene.key("k"), "value": "v" }));
    let session = scene.only_session_of(&client);
    assert_eq!((&session["held"], &session["values"]), (&json!(20), &json!(1)));
    assert_eq!(session["ttl_ms"], HOUR.as_millis() as u64);
    locks[1..].iter().for_each(Held::release);
    assert!(locks[0].is_valid());
    assert_eq!(scene.only_session_of(&client)["held"], 1);
}

fn two_waiters_of_one_client_take_turns(scene: &Scene) {
    let (client, rival, key) = (scene.client(HOUR), scene.rival(), scene.key("k"));
    let ticket = rival.claim(&key);
    let first = client.wait_for(&key);
    scene.until_claims(&key, 1, 1);
    let second = client.wait_for(&key);
    scene.until_claims(&key, 1, 2);
    rival.release(ticket);
    let first = first.done();
    scene.until_claims(&key, 1, 1);
    first.release();
    let second = second.done();
    assert!(second.epoch() > first.epoch() && second.is_valid());
}

fn a_leader_is_seen_with_its_value_until_it_resigns(scene: &Scene) {
    let (one, other, key) = (scene.client(HOUR), scene.client(HOUR), scene.key("k"));
    let leader = || other.run("leader", json!({ "key": key }))["value"].clone();
    assert_eq!(leader(), Value::Null);
    let first = one.ask("elect", json!({ "key": key, "value": "one" })).done();
    let second = other.ask("elect", json!({ "key": key, "value": "other" }));
    scene.until_claims(&key, 1, 1);
    assert_eq!(leader(), "one");
    first.ask("proclaim", json!({ "value": "moved" })).done();
    assert_eq!(leader(), "moved");
    first.release();
    let second = second.done();
    assert!(second.epoch() > first.epoch());
    assert_eq!(leader(), "other");
    second.release();
    assert_eq!(leader(), Value::Null);
}

fn a_note_reaches_the_next_holder_as_it_was_written(scene: &Scene) {
    let (one, other, key) = (scene.client(HOUR), scene.client(HOUR), scene.key("k"));
    let text = "line \"1\"\r\n\\ \u{2028} 🔒 \0 ";
    let first = one.lock(&key);
    assert_eq!(first.answer["note"], Value::Null);
    first.ask("set_note", json!({ "value": text })).done();
    first.release();
    let second = other.lock(&key);
    assert_eq!(second.answer["note"], text);
    second.ask("set_note", json!({ "value": "" })).done();
    second.release();
    assert_eq!(one.lock(&key).answer["note"], Value::Null);
}

fn a_slot_runs_until_it_is_done_or_has_had_its_tries(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    let once = |slot, fails| client.ask("once", json!({ "key": key, "slot": slot, "fail": fails }));
    let ran = |slot, fails| once(slot, fails).done().answer["ran"] == true;
    let newest = || {
        let run = &scene.post("/v1/jobs/runs", json!({ "key": key }))["items"][0];
        json!([run["slot"], run["state"], run["tries"]])
    };
    assert_eq!([ran("a", false), ran("a", false)], [true, false]);
    assert_eq!(newest(), json!(["a", "done", 1]));
    assert_eq!([ran("b", true), ran("b", false), ran("b", false)], [true, true, false]);
    assert_eq!(newest(), json!(["b", "done", 2]));
    assert_eq!([ran("c", true), ran("c", true)], [true, true]);
    // A client may report a slot that was given up as an error.
    match once("c", false).outcome() {
        Ok(answer) => assert_eq!(answer["ran"], false),
        Err(kind) => assert_eq!(kind, "other"),
    }
    assert_eq!(newest(), json!(["c", "failed", 2]));
    assert_eq!(scene.describe(&key)["holding"], 0);
}

fn a_schedule_names_the_slot_and_a_pause_lies_between_tries(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    let once = |zone: &str, pause_ms: u64, fails: bool| {
        let job = json!({ "key": key, "schedule": "0 0 29 2 *", "zone": zone, "retry_after_ms": pause_ms, "fail": fails });
        client.ask("once", job)
    };
    once("Asia/Tokio", 0, false).fails("other");
    assert_eq!(once("Asia/Tokyo", 0, true).done().answer["ran"], true);
    // This pause ends after the wait.
    match once("Asia/Tokyo", 7_200_000, false).outcome() {
        Ok(answer) => assert_eq!(answer["ran"], false),
        Err(kind) => assert_eq!(kind, "other"),
    }
    assert_eq!(once("Asia/Tokyo", 500, false).done().answer["ran"], true);
    let run = &scene.post("/v1/jobs/runs", json!({ "key": key }))["items"][0];
    assert!(run["slot"].as_str().is_some_and(|slot| slot.ends_with("-02-28T15:00Z")), "{run}");
    assert_eq!(json!([run["state"], run["tries"]]), json!(["done", 2]));
    let stored = json!({ "expression": "0 0 29 2 *", "zone": "Asia/Tokyo", "declared": false });
    let report = || scene.post("/v1/jobs/reports", json!({ "prefix": key }));
    until("the schedule is stored", || (report()["items"][0]["schedule"] == stored).then_some(()));
}

fn newest_run(scene: &Scene, key: &str) -> Value {
    let run = &scene.post("/v1/jobs/runs", json!({ "key": key }))["items"][0];
    json!([run["state"], run["tries"]])
}

fn a_stopped_run_is_no_try_unless_there_is_only_one(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    let once = |slot: &str, tries: u16, stop: bool| {
        let answer = client.run("once", json!({ "key": key, "slot": slot, "tries": tries, "stop": stop }));
        assert_eq!(answer["ran"], true);
        // A caller that was told to stop need not wait for the cluster.
        until("the run is over", || Some(newest_run(scene, &key)).filter(|run| run[0] != "running"))
    };
    for _ in 0..3 {
        assert_eq!(once("a", 2, true), json!(["failed", 0]));
    }
    assert_eq!(once("a", 2, false), json!(["done", 1]));
    assert_eq!(once("b", 1, true), json!(["failed", 1]));
}

fn a_pause_ends_a_wait_for_a_job_and_a_drained_pool_keeps_its_waiter(scene: &Scene) {
    let (client, job, pool) = (scene.client(HOUR), scene.key("k"), scene.key("pool"));
    scene.post("/v1/jobs/once", json!({ "key": job, "slot": "a" }));
    let waiter = client.ask("once", json!({ "key": job, "slot": "b" }));
    scene.until_claims(&job, 1, 1);
    scene.operate(&["job", "pause", &job, "--by", "ann"]);
    let message = waiter.fails("other");
    assert!(message.contains("the job is paused by ann: a test"), "{message}");
    assert_eq!(newest_run(scene, &job), json!(["running", 1]));

    let ask = |timeout_ms: Option<u64>| {
        client.ask("lock", json!({ "key": pool, "of": 1, "timeout_ms": timeout_ms }))
    };
    ask(None).done().release();
    scene.operate(&["pool", "drain", &pool, "0"]);
    let message = ask(Some(0)).fails("busy");
    assert!(message.contains("are drained"), "{message}");
    let waiter = ask(None);
    scene.until_claims(&pool, 0, 1);
    scene.operate(&["pool", "undrain", &pool, "0"]);
    assert_eq!(waiter.done().answer["place"], 0);
}

fn only_a_waiter_that_takes_its_turn_uses_a_try(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    let [runner, gone] =
        [(); 2].map(|()| scene.post("/v1/jobs/once", json!({ "key": key, "slot": "a", "wait_ms": 1 })));
    assert_eq!(json!([runner["state"], gone["state"]]), json!(["granted", "queued"]));
    let waiter = client.ask("once", json!({ "key": key, "slot": "a" }));
    scene.until_claims(&key, 1, 2);
    scene.post(
        "/v1/jobs/finish",
        json!({ "session": runner["session"], "ticket": 2, "holds": 1, "status": 1 }),
    );
    scene.post("/v1/sessions/close", json!({ "session": gone["session"] }));
    assert_eq!(waiter.done().answer["ran"], true);
    assert_eq!(newest_run(scene, &key), json!(["done", 2]));
}
