//! A write is applied, not applied, or unknown.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use super::relay::Fate;
use super::row::{Row, text};
use crate::clients::driver::{Asked, Driver};
use crate::clients::http::Answer;
use crate::clients::meddler::{Call, RELEASE, WRITE, all, opens};
use crate::clients::scene::HOUR;
use crate::support::shell::has;
use crate::support::until;

rows!(
    a_refused_retry_does_not_hide_an_applied_write,
    an_unanswered_update_is_not_repeated_in_a_new_session,
    an_abandoned_write_never_undoes_a_later_one,
);
rows!(
    http;
    a_refusal_that_has_not_looked_up_the_ticket_proves_nothing,
    an_abandoned_write_is_cancelled_in_its_old_session,
);

/// For scenarios that wait until a client gives its session up. They also pass if the client does so early.
const BRIEF: Duration = Duration::from_secs(3);

fn set<'a>(client: &'a Driver, key: &str, value: &str) -> Asked<'a> {
    client.ask("write", json!({ "set": { key: value } }))
}

fn until_confirmed(client: &Driver, key: &str, value: &str) {
    until("a write is confirmed", || set(client, key, value).outcome().ok());
}

#[track_caller]
fn is_applied_or_unknown(answer: &Value) {
    if answer["error"].is_string() {
        assert_eq!(answer["unknown"], true, "{answer}");
        has(&text(&answer["message"]), "may have been applied");
    }
}

/// Returns when the write has stored this value. The client gets no reply until the relay is healed.
fn unanswered<'a>(row: &Row, key: &str, value: &'static str, write: impl FnOnce() -> Asked<'a>) -> Asked<'a> {
    let is_sent = AtomicBool::new(false);
    row.relay.inject(move |chunk| match is_sent.fetch_or(chunk.find(value).is_some(), Ordering::Relaxed) {
        true if chunk.is_reply => Fate::Lose,
        _ => Fate::Pass,
    });
    let asked = write();
    until("the write is applied", || (row.stored(key) == value).then_some(()));
    asked
}

fn a_refused_retry_does_not_hide_an_applied_write(row: &Row) {
    const NO_WRITES: &str =
        r#"allow = [{ who = ["anonymous"], may = ["lock", "read", "access"], keys = [""] }]"#;
    let row = &row.at_its_own_node();
    let (client, key) = (row.client(), row.key("k"));
    let write = unanswered(row, &key, "applied", || set(&client, &key, "applied"));
    row.operate(&format!("echo '{NO_WRITES}' > access.toml; palisade access apply access.toml"));
    row.relay.heal();
    is_applied_or_unknown(&write.answer());

    // Only a write that had a single attempt is certainly refused, and a broken connection can cost a second attempt.
    let refusal = until("a definite refusal", || {
        Some(set(&client, &key, "refused").answer()).filter(|it| it["unknown"] != true)
    });
    assert_eq!(refusal["error"], "not_allowed", "{refusal}");
    assert_eq!(row.stored(&key), "applied");
}

fn an_unanswered_update_is_not_repeated_in_a_new_session(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    set(&client, &key, "1987654320").done();
    let update =
        unanswered(row, &key, "1987654321", || client.ask("increment", json!({ "key": key, "times": 1 })));
    row.evict(&client);
    row.relay.heal();
    is_applied_or_unknown(&update.answer());
    assert_eq!(row.stored(&key), "1987654321");
}

fn an_abandoned_write_never_undoes_a_later_one(row: &Row) {
    let (client, key) = (row.client_with(BRIEF), row.key("k"));
    until_confirmed(&client, &key, "start");
    row.relay.inject(|chunk| match chunk.is_reply {
        false if chunk.find("abandoned").is_some() => Fate::Keep,
        false if chunk.find("/v1/sessions/renew").is_some() => Fate::Pass,
        _ => Fate::Lose,
    });
    assert!(set(&client, &key, "abandoned").outcome().is_err());
    row.relay.heal();
    until_confirmed(&client, &key, "confirmed");
    row.relay.deliver();
    assert_eq!(row.stored(&key), "confirmed");
}

/// The cluster keeps the session for an hour here, so only a release can stop the write.
fn an_abandoned_write_is_cancelled_in_its_old_session(row: &Row) {
    let ((meddler, client), key) = (row.meddled(BRIEF), row.key("k"));
    let _long_lived = meddler.rule(opens, |mut call: Call| {
        let asked = std::mem::replace(&mut call.request.body["ttl_ms"], json!(HOUR.as_millis() as u64));
        let mut answer = call.forward();
        answer.body["ttl_ms"] = asked;
        call.answer(answer);
    });
    let lock = client.lock(&key);
    let no_release = meddler.rule(RELEASE, drop);
    let writes = meddler.trap(WRITE);
    let write = set(&client, &key, "abandoned");
    let late = writes.next();
    let outage = meddler.rule(all, drop);
    lock.until_lost();
    assert_eq!(write.answer()["unknown"], true);
    drop((writes, no_release, outage));
    meddler.hang_up();
    until_confirmed(&client, &key, "confirmed");
    late.pass();
    assert_eq!(row.stored(&key), "confirmed");
    assert!(row.is_held(&key), "the old session was closed, although its work may still be stopping");
}

fn a_refusal_that_has_not_looked_up_the_ticket_proves_nothing(row: &Row) {
    let (meddler, client) = row.meddled(HOUR);
    for (first, later) in [
        ((503, "unavailable"), (401, "unauthenticated")),
        ((503, "unavailable"), (403, "not_allowed")),
        ((503, "unavailable"), (410, "session_ended")),
    ] {
        let (key, writes) = (row.key(&format!("{}-{}", first.0, later.0)), meddler.trap(WRITE));
        let update = client.ask("increment", json!({ "key": key, "times": 1 }));
        let mut call = writes.next();
        drop(writes);
        assert_eq!(call.forward().status, 200);
        let body = call.request.body.clone();
        let is_retry = move |call: &Call| call.request.body == body;
        let _refusals =
            meddler.rule(is_retry, move |call| call.answer_itself(Answer::problem(later.0, later.1)));
        if later.0 == 410 {
            row.post("/v1/sessions/close", json!({ "session": call.request.body["session"] }));
        }
        call.answer_itself(Answer::problem(first.0, first.1));
        let answer = update.answer();
        eprintln!("{first:?}, then {later:?}: {answer}");
        is_applied_or_unknown(&answer);
        assert_eq!(row.stored(&key), "1");
    }
}
