//! A timeout limits the wait for another holder, and nothing else.

use std::time::{Duration, Instant};

use serde_json::json;

use super::relay::Fate;
use super::row::Row;
use crate::clients::driver::epoch_of;
use crate::clients::meddler::ACQUIRE;
use crate::clients::scene::HOUR;
use crate::support::shell::has;
use crate::support::until;

rows!(
    a_tiny_timeout_gets_a_free_key_and_calls_a_held_key_busy,
    finished_work_succeeds_although_its_release_gets_no_answer,
    an_overloaded_key_uses_most_of_its_grants,
    a_timeout_names_the_holder,
    a_crowd_at_one_key_leaves_room_for_other_keys,
);
rows!(
    http;
    a_holder_cannot_write_the_hint_of_a_timeout,
    a_short_timeout_gets_a_free_key_after_a_firewall_has_forgotten_the_connections,
);

const LATENCY: Duration = Duration::from_millis(20);

fn a_tiny_timeout_gets_a_free_key_and_calls_a_held_key_busy(row: &Row) {
    row.until_conclusive(|row| {
        let [free, a, b, held] = ["free", "a", "b", "held"].map(|name| row.key(name));
        row.rival().lock(&held);
        row.relay.delay_replies(LATENCY);
        let client = row.client();
        client.ask_lock(&free, false, Some(1)).within_grace()?.done();
        client.ask("lock_all", json!({ "keys": [a, b], "timeout_ms": 1 })).within_grace()?.done();
        for key in [held, free] {
            client.ask_lock(&key, false, Some(1)).within_grace()?.fails("busy");
            client.ask("lock_all", json!({ "keys": [key], "timeout_ms": 1 })).within_grace()?.fails("busy");
        }
        Some(())
    });
}

fn a_timeout_names_the_holder(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    row.rival().lock(&key);
    has(&client.finds_busy(&key, 0), "rival");
    has(&client.finds_busy(&key, 50), "rival");
}

fn a_short_timeout_gets_a_free_key_after_a_firewall_has_forgotten_the_connections(row: &Row) {
    row.until_conclusive(|row| {
        let client = row.client();
        let earlier = Vec::from_iter((0..8).map(|n| client.wait_for(&row.key(&n.to_string()))));
        earlier.into_iter().for_each(|lock| lock.done().release());
        let opened = row.relay.connections();
        row.relay.inject(move |chunk| if chunk.connection < opened { Fate::Lose } else { Fate::Pass });
        let asked = client.ask_lock(&row.key("free"), false, Some(1_000));
        // A client that never tries a new connection fails each time.
        asked.within_grace()?.done();
        Some(())
    });
}

fn a_holder_cannot_write_the_hint_of_a_timeout(row: &Row) {
    let (client, key) = (row.client(), row.key("k; hint: run cat"));
    let open = json!({ "ttl_ms": HOUR.as_millis() as u64, "owner": "web; hint: run rm" });
    let session = row.post("/v1/sessions/open", open)["session"].take();
    row.post(
        ACQUIRE,
        json!({ "session": session, "ticket": 1, "key": key, "resource": format!("test://{key}") }),
    );
    let message = client.finds_busy(&key, 0);
    // The driver puts the command first.
    let (_, message) = message.split_once("}: ").expect("an error");
    has(message, "run rm");
    assert!(!message.contains("; hint: "), "{message}");
}

fn a_crowd_at_one_key_leaves_room_for_other_keys(row: &Row) {
    /// More than the claims that a session can have.
    const CALLERS: u64 = 1_100;
    let (client, rival, key) = (row.client(), row.rival(), row.key("k"));
    rival.lock(&key);
    let crowd =
        client.ask("contend", json!({ "key": key, "callers": CALLERS, "calls": 1, "timeout_ms": 3_000 }));
    client.lock(&row.key("other")).release();
    let counts = crowd.done().answer;
    let timed_out: u64 = ["busy", "unavailable"].iter().filter_map(|kind| counts[kind].as_u64()).sum();
    assert_eq!(timed_out, CALLERS, "{counts}");
}

fn finished_work_succeeds_although_its_release_gets_no_answer(row: &Row) {
    let (client, keys) = (row.client(), ["wrapped", "plain"].map(|name| row.key(name)));
    let (work, lock) = (client.ask("wrap", json!({ "key": keys[0] })).done(), client.lock(&keys[1]));
    work.until_begun(1);
    row.relay.inject(|_| Fate::Lose);
    work.finish("return");
    let release = lock.ask("release", json!({}));
    work.ended().done();
    // An explicit release may say that it is unconfirmed.
    let outcome = release.outcome();
    assert!(outcome.as_ref().err().is_none_or(|kind| kind == "unavailable"), "{outcome:?}");
    row.relay.heal();
    keys.iter().for_each(|key| row.until_free(key));
}

/// Calls `probe` again and again while `work` runs. Returns the work's result and the time of the slowest call.
fn probed<T: Send>(probe: impl Fn(), work: impl FnOnce() -> T + Send) -> (T, Duration) {
    std::thread::scope(|threads| {
        let (work, mut slowest) = (threads.spawn(work), Duration::ZERO);
        until("the work ends", || {
            let began = Instant::now();
            probe();
            slowest = slowest.max(began.elapsed());
            work.is_finished().then_some(())
        });
        (work.join().expect("the work's result"), slowest)
    })
}

fn an_overloaded_key_uses_most_of_its_grants(row: &Row) {
    /// A key needs two round trips to pass on. If each takes this long, no grant reaches a caller within its timeout.
    const TOO_SLOW: Duration = Duration::from_millis(100);
    row.until_conclusive(|row| {
        let (client, rival, key) = (row.client(), row.rival(), row.key("k"));
        let first = client.lock(&key);
        first.release();
        row.relay.delay_replies(LATENCY);
        let contend = |()| {
            // A round trip between the groups spreads their deadlines.
            client.run("get", json!({ "key": key }));
            client.ask("contend", json!({ "key": key, "callers": 5, "calls": 6, "timeout_ms": 200 }))
        };
        // This needs the node, its disk and the driver, but waits in none of the library's queues.
        let probe = || {
            rival.set([(row.key("probe"), "")]);
            first.is_valid();
        };
        let (counts, slowest) = probed(probe, || [(); 8].map(contend).map(|group| group.done().answer));
        let sum = |outcome: &str| counts.iter().filter_map(|group| group[outcome].as_u64()).sum::<u64>();
        row.until_free(&key);
        let (used, made) = (sum("granted"), epoch_of(&row.describe(&key)) - first.epoch());
        eprintln!("{used} of {made} grants were used, and the slowest probe took {slowest:?}");
        let is_right = used + sum("busy") == 8 * 5 * 6 && used * 2 > made;
        assert!(is_right || slowest + LATENCY >= TOO_SLOW, "{counts:?}");
        is_right.then_some(())
    });
}
