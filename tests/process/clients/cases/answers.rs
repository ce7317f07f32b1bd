//! Only a proxy's answer to the very attempt counts.

use serde_json::{Value, json};

use crate::clients::driver::allowed;
use crate::clients::http::Answer;
use crate::clients::lies::{altered, disbelieves, foreign, in_turn};
use crate::clients::meddler::{ACQUIRE, Call, NOTE, RELEASE, RENEW, WATCH, opens};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::support::shell::has;

for_each_client!(
    a_foreign_or_replayed_answer_completes_no_request,
    an_answer_about_something_else_completes_no_request,
    a_foreign_or_replayed_answer_renews_no_lease,
    no_watch_begins_with_a_foreign_answer,
);

for_each_client!(uncrowded; an_answer_without_its_header_fails_with_the_remedy);

/// A cache has kept the answer to the first attempt, and the refusal of another request. A gateway drops their header.
fn foreign_and_replayed(real: &Answer) -> Vec<Answer> {
    let refusal = Answer::problem(410, "session_ended").with("palisade-answer", "0123456789abcdef");
    let replayed = [real.clone(), refusal];
    [foreign(), replayed.to_vec(), replayed.map(|lie| lie.without("palisade-answer")).to_vec()].concat()
}

fn a_foreign_or_replayed_answer_completes_no_request(scene: &Scene) {
    let (client, meddler) = (scene.client(HOUR), &scene.meddler);
    // From now on the client knows that its URLs are right.
    client.run("get", json!({ "key": scene.key("k") }));
    let first = disbelieves(
        meddler,
        opens,
        || client.wait_for(&scene.key_beside_k("first")),
        Call::answer,
        foreign_and_replayed,
    );
    let lock = disbelieves(
        meddler,
        ACQUIRE,
        || client.wait_for(&scene.key("k")),
        Call::answer,
        foreign_and_replayed,
    );
    disbelieves(
        meddler,
        NOTE,
        || lock.ask("set_note", json!({ "value": "v" })),
        Call::answer,
        foreign_and_replayed,
    );
    disbelieves(meddler, RELEASE, || lock.ask("release", json!({})), Call::answer, foreign_and_replayed);
    assert!(first.is_valid(), "a foreign 410 has ended the session");
    assert_eq!(scene.only_session_of(&client)["held"], 1);
}

fn an_answer_about_something_else_completes_no_request(scene: &Scene) {
    let (client, meddler, key) = (scene.client(HOUR), &scene.meddler, scene.key("k"));
    client.run("get", json!({ "key": key }));
    let empty = || Answer::new(200, json!({}));
    let open = || client.wait_for(&scene.key_beside_k("first"));
    let first = disbelieves(meddler, opens, open, Call::answer_itself, |real| {
        let other = format!("0-1.{}", "5".repeat(32));
        vec![empty(), altered(real, "session", other.into()), altered(real, "ttl_ms", Value::Null)]
    });
    let acquire = || client.wait_for(&key);
    let lock = disbelieves(meddler, ACQUIRE, acquire, Call::answer_itself, |real| {
        let wrong = [
            ("ticket", json!(99)),
            ("key", json!("another")),
            ("fence", Value::Null),
            ("state", json!("done")),
        ];
        let mut lies = wrong.map(|(field, value)| altered(real, field, value)).to_vec();
        lies.push(Answer::new(202, real.body.clone()));
        lies
    });
    let renewed = || Answer::new(200, json!({ "lost_tickets": [] }));
    disbelieves(
        meddler,
        RELEASE,
        || lock.ask("release", json!({})),
        Call::answer_itself,
        |_| vec![empty(), renewed()],
    );
    assert!(first.is_valid());
}

fn a_foreign_or_replayed_answer_renews_no_lease(scene: &Scene) {
    let renewals = scene.meddler.trap(RENEW);
    let client = scene.client(SHORT);
    let lock = client.lock(&scene.key("k"));
    let mut first = renewals.next();
    let real = first.forward();
    let wrong = [json!({}), json!({ "lost_tickets": null }), json!({ "lost_tickets": "none" })];
    let ok = foreign().into_iter().filter(|lie| lie.status == 200);
    let lies = [real.clone(), real.without("palisade-answer")].into_iter().chain(ok).collect();
    let _liar = scene.meddler.rule(RENEW, in_turn(Call::answer, lies));
    let _malformed = scene.meddler.rule(
        |call: &Call| call.request.path == RENEW && call.door == 1,
        in_turn(Call::answer_itself, wrong.map(|body| Answer::new(200, body)).to_vec()),
    );
    drop((renewals, first));
    lock.until_given_up_by(allowed(scene.meddler.opened(), SHORT));
}

fn no_watch_begins_with_a_foreign_answer(scene: &Scene) {
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    client.run("put", json!({ "key": key, "value": "v" }));
    let watches = scene.meddler.trap(WATCH);
    let follower = client.ask("follow", json!({ "prefix": key })).done();
    let refusal = json!({ "status": 403, "code": "not_allowed", "title": "no", "detail": "no" });
    let replayed = Answer::new(200, format!("event: error\ndata: {refusal}\n\n").into())
        .with("content-type", "text/event-stream")
        .with("palisade-answer", "0123456789abcdef");
    let unnamed = replayed.clone().without("palisade-answer");
    foreign().into_iter().chain([replayed, unnamed]).for_each(|lie| watches.next().answer(lie));
    drop(watches);
    follower.ask("members", json!({ "equal": { key: "v" } })).done();
}

fn an_answer_without_its_header_fails_with_the_remedy(scene: &Scene) {
    let _gateway = scene.meddler.rule(
        |_: &Call| true,
        |mut call| {
            let answer = call.forward().without("palisade-answer");
            call.answer(answer);
        },
    );
    let (client, key) = (scene.client(HOUR), scene.key("k"));
    for asked in [client.wait_for(&key), client.ask("get", json!({ "key": key }))] {
        let (_, message) = asked.end().err().expect("an error");
        has(&message, "the response is not from a proxy of 0.1.5 or later");
        has(&message, "; hint: upgrade the proxy, or let the gateway pass the header Palisade-Answer");
    }
}
