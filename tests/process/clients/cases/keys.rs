//! Ephemeral keys, and following them across broken streams.

use serde_json::{Value, json};

use crate::clients::driver::Held;
use crate::clients::meddler::{Call, WATCH};
use crate::clients::scene::{HOUR, Scene};

for_each_client!(a_follower_sees_keys_come_and_go,);

for_each_client!(
    uncrowded;
    a_follower_misses_nothing_when_its_stream_is_cut,
    a_follower_leaves_a_silent_stream,
    a_follower_reads_events_with_any_end_of_line,
);

#[track_caller]
fn until_members(scene: &Scene, follower: &Held, members: &[(&str, &str)]) {
    let equal: Value = members.iter().map(|(name, value)| (scene.key(name), *value)).collect();
    follower.ask("members", json!({ "equal": equal })).done();
}

fn has_cursor(call: &Call) -> bool {
    call.request.body["cursor"].is_string() || call.request.header("last-event-id").is_some()
}

fn a_follower_sees_keys_come_and_go(scene: &Scene) {
    let (client, member) = (scene.client(HOUR), scene.client(HOUR));
    let put = |name, value| member.ask("put", json!({ "key": scene.key(name), "value": value })).done();
    let get = |name| client.run("get", json!({ "key": scene.key(name) }))["value"].clone();
    let first = put("a", "1");
    // A lock of the same name is no member.
    client.lock(&scene.key("a"));
    let follower = client.ask("follow", json!({ "prefix": scene.key("") })).done();
    until_members(scene, &follower, &[("a", "1")]);
    put("b", "data: 2\n\n");
    until_members(scene, &follower, &[("a", "1"), ("b", "data: 2\n\n")]);
    first.release();
    assert_eq!([get("a"), get("b")], [Value::Null, json!("data: 2\n\n")]);
    until_members(scene, &follower, &[("b", "data: 2\n\n")]);
    scene.evict(&member);
    until_members(scene, &follower, &[]);
}

fn a_follower_misses_nothing_when_its_stream_is_cut(scene: &Scene) {
    let (client, rival) = (scene.client(HOUR), scene.rival());
    rival.put(&scene.key("a"), "gone");
    rival.put(&scene.key("b"), "größe");
    scene.until_all_have_applied();
    let watches = scene.meddler.trap(WATCH);
    let follow = client.ask("follow", json!({ "prefix": scene.key("") }));
    let mut stream = watches.next().stream();
    stream.pass_through("größe");
    rival.delete(&scene.key("a"));
    scene.until_all_have_applied();
    drop(stream);

    let call = watches.next();
    assert!(!has_cursor(&call), "a listing that is not whole begins anew");
    let mut stream = call.stream();
    stream.pass_through("listed");
    stream.pass_through("\n\n");
    let follower = follow.done();
    until_members(scene, &follower, &[("b", "größe")]);
    rival.put(&scene.key("c"), "cut within");
    stream.pass_through("cut ");
    rival.delete(&scene.key("b"));
    drop(stream);

    let call = watches.next();
    assert!(has_cursor(&call), "a stream resumes");
    std::thread::spawn(|| call.pass());
    until_members(scene, &follower, &[("c", "cut within")]);
}

fn a_follower_leaves_a_silent_stream(scene: &Scene) {
    let (client, rival) = (scene.client(HOUR), scene.rival());
    let watches = scene.meddler.trap(WATCH);
    let follow = client.ask("follow", json!({ "prefix": scene.key("") }));
    let mut silent = watches.next().stream();
    drop(watches);
    silent.pass_through("listed");
    silent.pass_through("\n\n");
    rival.put(&scene.key("a"), "1");
    until_members(scene, &follow.done(), &[("a", "1")]);
}

fn a_follower_reads_events_with_any_end_of_line(scene: &Scene) {
    let (client, rival) = (scene.client(HOUR), scene.rival());
    for end in ["\r", "\r\n"] {
        let _ends =
            scene.meddler.rule(WATCH, move |call: Call| call.stream().pass_with_line_ends(end.as_bytes()));
        let follower = client.ask("follow", json!({ "prefix": scene.key("") })).done();
        rival.put(&scene.key("a"), end);
        until_members(scene, &follower, &[("a", end)]);
    }
}
