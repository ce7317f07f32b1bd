//! Lasting keys, and the guarded write that changes them.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::clients::driver::{Asked, Driver};
use crate::clients::http::Answer;
use crate::clients::lies::falsify;
use crate::clients::meddler::{Call, WRITE};
use crate::clients::scene::{HOUR, Scene};
use crate::clients::weather::weather;
use crate::support::shell::has;

for_each_client!(
    a_write_changes_all_its_keys_or_none_and_outlives_its_session,
    a_replaced_holder_changes_nothing,
    a_write_is_applied_once_whatever_becomes_of_its_answer,
    a_write_that_may_have_been_applied_is_never_sent_again,
    increments_are_exact_whatever_is_lost_or_repeated,
);

for_each_client!(shards = 4; a_write_stays_within_one_shard);

/// Keys of one shard.
fn tagged<const N: usize>(scene: &Scene, names: [&str; N]) -> [String; N] {
    names.map(|name| scene.key(&format!("{{tag}}{name}")))
}

fn set<'a>(client: &'a Driver, key: &str, value: &str) -> Asked<'a> {
    client.ask("write", json!({ "set": { key: value } }))
}

#[track_caller]
fn revision(write: Asked) -> String {
    write.done().answer["revision"].as_str().expect("a revision").to_owned()
}

/// The value and the revision of a key at the cluster. Both are null if the key is absent.
fn stored(scene: &Scene, key: &str) -> Value {
    let item = &scene.post("/v1/keys/get", json!({ "key": key }))["item"];
    json!([item["value"], item["modified"]])
}

/// Under how many tickets the client has tried to give a key this value.
fn tickets_of(scene: &Scene, value: &str) -> usize {
    let bodies = scene.meddler.exchanges().into_iter().map(|seen| seen.request.body);
    let writes = bodies.filter(|body| body["changes"][0]["value"] == value);
    writes.map(|body| format!("{} {}", body["session"], body["ticket"])).collect::<BTreeSet<_>>().len()
}

/// Catches the first attempt of a write.
fn caught<'a>(scene: &Scene, write: impl FnOnce() -> Asked<'a>) -> (Asked<'a>, Call) {
    let attempts = scene.meddler.trap(WRITE);
    (write(), attempts.next())
}

fn a_write_changes_all_its_keys_or_none_and_outlives_its_session(scene: &Scene) {
    let (client, [a, b, member]) = (scene.client(HOUR), tagged(scene, ["a", "b", "member"]));
    let item = |key: &str| {
        let item = client.run("item", json!({ "key": key }));
        json!([item["value"], item["modified"], item["lasting"] == true])
    };
    assert_eq!(item(&a), json!([null, "0", false]));
    let text = "größe \"1\"\r\n🔒";
    let create = json!({ "set": { &a: text, &b: "" }, "if_revision": { &a: "0" } });
    let first = revision(client.ask("write", create.clone()));
    assert_eq!([item(&a), item(&b)], [json!([text, first, true]), json!(["", first, true])]);

    client.run("put", json!({ "key": member, "value": "here" }));
    assert_eq!(item(&member)[2], false);
    let follower = client.ask("follow", json!({ "prefix": scene.key("") })).done();
    follower.ask("members", json!({ "equal": { &a: text, &b: "", &member: "here" } })).done();

    client.ask("write", create).fails("conflict");
    let swap = |of_b: &str| {
        let guards = json!({ &a: first, &b: of_b });
        client.ask("write", json!({ "set": { &a: "new" }, "delete": [b], "if_revision": guards }))
    };
    swap("0").fails("conflict");
    // A key keeps its kind, and this refusal is not a conflict that `update` could resolve.
    client.ask("write", json!({ "set": { &a: "new", &member: "lasting" } })).fails("other");
    assert_eq!([stored(scene, &a), stored(scene, &b)], [json!([text, first]), json!(["", first])]);

    let second = revision(swap(&first));
    assert!(second.parse::<u64>().expect("digits") > first.parse().expect("digits"));
    assert_eq!(item(&b), json!([null, "0", false]));
    follower.ask("members", json!({ "equal": { &a: "new", &member: "here" } })).done();
    client.run("write", json!({ "delete": [b] }));

    client.run("close", json!({}));
    assert_eq!([stored(scene, &a), stored(scene, &member)], [json!(["new", second]), json!([null, null])]);
}

fn a_replaced_holder_changes_nothing(scene: &Scene) {
    let (holder, helper, [key, data]) =
        (scene.client(HOUR), scene.client(HOUR), tagged(scene, ["k", "data"]));
    let lock = holder.lock(&key);
    let by_fence = |value: &str| json!({ "set": { &data: value }, "if_fence": lock.answer["fence"] });
    let by_name = |value: &str, name: &Value| json!({ "set": { &data: value }, "if_held": name });
    holder.run("write", by_name("by the holder", &lock.name));
    let last = revision(helper.ask("write", by_fence("for the holder")));

    // The holder knows of no loss when it sends this write.
    let (late, call) = caught(scene, || holder.ask("write", by_name("late", &lock.name)));
    scene.force_release(&key, lock.epoch());
    call.pass();
    late.fails("lost");
    let next = helper.lock(&key);
    let mut stale = by_fence("stale");
    helper.ask("write", stale.clone()).fails("lost");
    // A caller would retry after a conflict, so the loss must be reported first.
    stale["if_revision"] = json!({ &data: "0" });
    helper.ask("write", stale).fails("lost");

    next.release();
    helper.ask("write", by_name("released", &next.name)).fails("lost");
    assert_eq!(tickets_of(scene, "released"), 0);
    assert_eq!(stored(scene, &data), json!(["for the holder", last]));
}

fn a_write_is_applied_once_whatever_becomes_of_its_answer(scene: &Scene) {
    let (client, rival, key) = (scene.client_in_session(HOUR), scene.rival(), scene.key("k"));
    let (asked, mut call) = caught(scene, || set(&client, &key, "unanswered"));
    let lost = call.forward();
    rival.change(json!({ "key": key, "value": "newer" }));
    drop(call);
    assert_eq!(revision(asked), lost.body["revision"]);
    assert_eq!(stored(scene, &key)[0], "newer");

    // The retry learns only that the first attempt has changed nothing.
    let create = json!({ "set": { &key: "refused" }, "if_revision": { &key: "0" } });
    let (asked, mut call) = caught(scene, || client.ask("write", create));
    assert_eq!(call.forward().body["code"], "guard_failed");
    rival.change(json!({ "key": key, "delete": true }));
    drop(call);
    assert_eq!(json!(["refused", revision(asked)]), stored(scene, &key));

    let attempts = scene.meddler.trap(WRITE);
    let asked = set(&client, &key, "lied about");
    let lies: [fn(&mut Value); 3] = [
        |body| *body = json!({}),
        |body| body["revision"] = 7.into(),
        |body| body["revision"] = "soon".into(),
    ];
    falsify(attempts.next(), attempts, &lies);
    assert_eq!(json!(["lied about", revision(asked)]), stored(scene, &key));
    assert_eq!(["unanswered", "refused", "lied about"].map(|value| tickets_of(scene, value)), [1, 2, 1]);
}

fn a_write_that_may_have_been_applied_is_never_sent_again(scene: &Scene) {
    let (client, key) = (scene.client_in_session(HOUR), scene.key("k"));
    let (asked, mut call) = caught(scene, || set(&client, &key, "forgotten"));
    call.forward();
    let mut forgotten = Answer::problem(409, "ticket_finished");
    forgotten.body["ticket"] = call.request.body["ticket"].clone();
    forgotten.body["outcome"] = "unknown".into();
    call.answer_itself(forgotten);
    has(&asked.fails("unavailable"), "may have been applied");

    let (asked, mut call) = caught(scene, || set(&client, &key, "orphaned"));
    call.forward();
    scene.post("/v1/sessions/close", json!({ "session": call.request.body["session"] }));
    let ended = call.forward();
    assert_eq!(ended.status, 410);
    call.answer(ended);
    has(&asked.fails("unavailable"), "may have been applied");

    assert_eq!(
        json!(["in a new session", revision(set(&client, &key, "in a new session"))]),
        stored(scene, &key)
    );
    assert_eq!(["forgotten", "orphaned"].map(|value| tickets_of(scene, value)), [1, 1]);
}

fn increments_are_exact_whatever_is_lost_or_repeated(scene: &Scene) {
    const TIMES: usize = 6;
    let (clients, key) = ([(); 2].map(|()| scene.client_in_session(HOUR)), scene.key("k"));
    let _weather = scene.meddler.rule(|_: &Call| true, weather(1, 4));
    let callers = [0, 1, 0].map(|n| clients[n].ask("increment", json!({ "key": key, "times": TIMES })));
    let lasts = callers.map(|caller| caller.done().answer["value"].clone());
    let total = json!((lasts.len() * TIMES).to_string());
    assert_eq!(stored(scene, &key)[0], total);
    assert_eq!(lasts.iter().filter(|last| **last == total).count(), 1, "{lasts:?}");
}

fn a_write_stays_within_one_shard(scene: &Scene) {
    let (client, keys) = (scene.client(HOUR), [0, 1, 2, 3].map(|shard| scene.key_in(shard, "k")));
    for key in &keys {
        assert_eq!(json!(["alone", revision(set(&client, key, "alone"))]), stored(scene, key));
    }
    let [key, a, b] = tagged(scene, ["k", "a", "b"]);
    let guarded = json!({ "set": { &a: "1", &b: "2" }, "if_held": client.lock(&key).name });
    let written = revision(client.ask("write", guarded));
    assert_eq!([stored(scene, &a), stored(scene, &b)], [json!(["1", written]), json!(["2", written])]);

    for apart in [
        json!({ "set": { &keys[1]: "apart" }, "delete": [keys[2]] }),
        json!({ "set": { &keys[1]: "apart" }, "if_revision": { &keys[2]: stored(scene, &keys[2])[1] } }),
        json!({ "set": { &keys[1]: "apart" }, "if_held": client.lock(&keys[3]).name }),
    ] {
        has(&client.ask("write", apart).fails("other"), "shard");
    }
    assert!(keys.iter().all(|key| stored(scene, key)[0] == "alone"));
}
