//! Lists, views and watches show one moment, or say that they do not.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use serde_json::{Value, json};

use super::relay::Fate;
use super::row::{Row, text};
use crate::clients::driver::{Driver, Held};
use crate::clients::http::Answer;
use crate::clients::meddler::{Call, WATCH};
use crate::clients::scene::HOUR;

rows!(
    a_list_of_several_pages_shows_one_moment,
    a_view_shows_no_part_of_a_write_after_a_broken_link,
    a_watch_skips_nothing_after_a_broken_link,
    an_event_has_the_revision_for_compare_and_set,
);
rows!(http; a_list_warns_if_it_may_not_show_one_moment);

/// Their values fill more than one page.
const FILLERS: usize = 18;

/// Stores a long list. The returned function gives its first and its last key one new value.
fn long_list(row: &Row) -> impl Fn() + Send + Sync + use<> {
    let (rival, ends, count) = (row.rival(), [row.key("a"), row.key("z")], AtomicU32::new(0));
    for n in 0..FILLERS {
        rival.set([(row.key(&format!("filler/{n}")), "x".repeat(16_000))]);
    }
    rival.send("/v1/keys/put", json!({ "key": row.key("member"), "value": "here" }));
    // A watch also shows this lock, but a list must not.
    rival.lock(&row.key("lock"));
    move || {
        let value = count.fetch_add(1, Ordering::Relaxed).to_string();
        rival.set(ends.iter().map(|key| (key, &value)));
    }
}

fn whole_list(row: &Row, client: &Driver) -> Vec<Value> {
    let answer = client.run("read", json!({ "what": "list", "key": row.key("") }));
    let items = answer["result"].as_array().expect("a list");
    let keys: Vec<String> = items.iter().map(|item| text(&item["key"])).collect();
    assert!(keys.is_sorted() && keys.len() == FILLERS + 3, "{keys:?}");
    items.clone()
}

fn a_list_of_several_pages_shows_one_moment(row: &Row) {
    let (client, change, prefix) = (row.client(), long_list(row), row.key(""));
    row.relay.inject(move |chunk| {
        if !chunk.is_reply && chunk.find(&prefix).is_some() {
            change();
        }
        Fate::Pass
    });
    let items = whole_list(row, &client);
    let [first, .., member, last] = &items[..] else { unreachable!() };
    assert_eq!([&first["value"], &first["modified"]], [&last["value"], &last["modified"]]);
    for listed in [&items[1], member] {
        assert_eq!(*listed, client.run("read", json!({ "what": "item", "key": listed["key"] }))["result"]);
    }
}

fn a_list_warns_if_it_may_not_show_one_moment(row: &Row) {
    let ((meddler, client), change) = (row.meddled(HOUR), long_list(row));
    let _changes = meddler.rule("/v1/keys/list", move |call: Call| {
        change();
        call.pass();
    });
    for refusal in [Answer::problem(403, "not_allowed"), Answer::page(403)] {
        let _refusals = meddler.rule(WATCH, move |call| call.answer_itself(refusal.clone()));
        whole_list(row, &client);
        client.until_logged("moment");
    }
}

/// Gives four keys values that begin with this version, in one write. Returns the new view.
fn write_version(row: &Row, version: &str) -> Value {
    let pairs = [0, 1, 2, 3].map(|n| (row.key(&n.to_string()), format!("{version} {n};").repeat(730)));
    row.rival().set(pairs.clone());
    pairs.into_iter().collect()
}

fn until_whole(follower: &Held, view: &Value) {
    follower.ask("members", json!({ "equal": view })).done();
    for view in follower.ask("views", json!({})).done().answer["views"].as_array().expect("views") {
        let values = view.as_object().expect("a view").values();
        let versions: Vec<_> = values.filter_map(|value| value.as_str()?.split(' ').next()).collect();
        assert!(versions.len() == 4 && BTreeSet::from_iter(&versions).len() == 1, "a view has {versions:?}");
    }
}

fn a_view_shows_no_part_of_a_write_after_a_broken_link(row: &Row) {
    let (client, old) = (row.client(), write_version(row, "old"));
    let follower = client.ask("follow", json!({ "prefix": row.key("") })).done();
    until_whole(&follower, &old);
    // The two writes exceed one push of the node, so the second is divided when the watch resumes.
    row.relay.cut_off();
    let [_, new] = ["mid", "new"].map(|version| write_version(row, version));
    let was_cut = Arc::new(AtomicBool::new(false));
    let cut = Arc::clone(&was_cut);
    row.relay.inject(move |chunk| match chunk.find("new 3;") {
        Some(at) if !cut.swap(true, Ordering::Relaxed) => Fate::CutAfter(at),
        _ => Fate::Pass,
    });
    until_whole(&follower, &new);
    assert!(was_cut.load(Ordering::Relaxed));
}

fn a_watch_skips_nothing_after_a_broken_link(row: &Row) {
    const STATES: [&str; 5] = ["new", "running", "failed", "retried", "done"];
    let (client, rival, key) = (row.client(), row.rival(), row.key("k"));
    let values = |events: &[Value]| events.iter().map(|event| text(&event["value"])).collect::<Vec<_>>();
    rival.set([(&key, STATES[0])]);
    let watch = client.ask("watch", json!({ "prefix": key })).done();
    watch.events(1);
    row.relay.cut_off();
    STATES[1..].iter().for_each(|state| rival.set([(&key, state)]));
    row.relay.heal();
    let events = watch.events(5);
    assert_eq!(values(&events), STATES);
    assert!(events.iter().all(|event| event["coalesced"] != true), "{events:?}");

    let resumed = client.ask("watch", json!({ "prefix": key, "cursor": events[2]["cursor"] })).done();
    assert_eq!(values(&resumed.events(2)), STATES[3..]);
}

fn an_event_has_the_revision_for_compare_and_set(row: &Row) {
    let (client, rival, key) = (row.client(), row.rival(), row.key("k"));
    rival.set([(&key, "listed")]);
    rival.set([(row.key("other"), "raises the revision of the listing")]);
    let watch = client.ask("watch", json!({ "prefix": key })).done();
    // The first event is a row, and the second is a change.
    for n in 0..2 {
        let modified = text(&watch.events(n + 1)[n]["modified"]);
        client.run("write", json!({ "set": { &key: n.to_string() }, "if_revision": { &key: modified } }));
    }
}
