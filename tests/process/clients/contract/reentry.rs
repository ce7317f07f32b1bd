//! A grant has counted levels, and only its holder adds one.

use serde_json::{Value, json};

use super::row::Row;
use crate::clients::driver::{Asked, Driver};

rows!(
    a_key_is_held_until_its_last_level_ends,
    only_the_holder_re_enters,
    a_set_re_enters_and_is_re_entered,
    a_pool_is_re_entered_at_the_same_place,
    every_level_is_told_of_a_loss,
    the_longest_hold_of_an_inner_level_is_ignored,
);
rows!([python_sync PythonSync, python_aio PythonAio, java Java]; a_wait_for_oneself_is_reported);

/// A re-entrant call of the caller `ann`, with further fields.
fn enter<'a>(client: &'a Driver, key: &str, mut command: Value) -> Asked<'a> {
    (command["key"], command["caller"], command["timeout_ms"]) = (key.into(), "ann".into(), 0.into());
    client.ask("lock", command)
}

fn enter_all<'a>(client: &'a Driver, keys: &[&String]) -> Asked<'a> {
    client.ask("lock_all", json!({ "keys": keys, "caller": "ann", "timeout_ms": 0 }))
}

fn a_key_is_held_until_its_last_level_ends(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    for [first, second, last] in [[0, 1, 2], [2, 1, 0], [0, 2, 1]] {
        let levels =
            [false, false, true].map(|shared| enter(&client, &key, json!({ "shared": shared })).done());
        assert!(levels.iter().all(|level| level.answer["fence"] == levels[0].answer["fence"]));
        for ended in [first, second] {
            levels[ended].release();
            // A library may refuse a second release, but must not count it.
            levels[ended].ask("release", json!({})).answer();
            assert!(!levels[ended].is_valid(), "level {ended} is valid after its release");
            assert!(levels[last].is_valid() && row.is_held(&key), "level {ended} has ended level {last}");
        }
        levels[last].release();
        row.until_free(&key);
    }
}

fn only_the_holder_re_enters(row: &Row) {
    let (client, key, shared) = (row.client(), row.key("k"), row.key("shared"));
    let held = enter(&client, &key, json!({})).done();
    client.ask("lock", json!({ "key": key, "caller": "bob", "timeout_ms": 0 })).fails("busy");
    client.ask("lock_all", json!({ "keys": [key], "caller": "bob", "timeout_ms": 0 })).fails("busy");
    client.ask_lock(&key, false, Some(0)).fails("busy");
    assert!(enter(&client, &key, json!({ "reentrant": false })).outcome().is_err());

    let reader = enter(&client, &shared, json!({ "shared": true })).done();
    assert!(enter(&client, &shared, json!({})).outcome().is_err(), "a reader has become a writer");
    assert!(enter_all(&client, &[&shared]).outcome().is_err(), "a reader has become a writer");
    assert!(held.is_valid() && reader.is_valid());
}

fn a_set_re_enters_and_is_re_entered(row: &Row) {
    let (client, [a, b, c, taken]) = (row.client(), ["a", "b", "c", "taken"].map(|name| row.key(name)));
    let outer = enter(&client, &a, json!({})).done();
    row.rival().lock(&taken);
    enter_all(&client, &[&a, &taken]).fails("busy");
    let set = enter_all(&client, &[&a, &b, &c]).done();
    let inner = enter(&client, &b, json!({})).done();
    assert_eq!(set.answer["fences"][&a], outer.answer["fence"]);
    assert_eq!(set.answer["fences"][&b], inner.answer["fence"]);
    set.release();
    row.until_free(&c);
    for (level, key) in [(outer, a), (inner, b)] {
        assert!(level.is_valid() && row.is_held(&key), "the set has released {key}");
        level.release();
        row.until_free(&key);
    }
}

fn a_pool_is_re_entered_at_the_same_place(row: &Row) {
    let (client, key) = (row.client(), row.key("pool"));
    let stranger = |timeout_ms: Option<u64>| {
        client.ask("lock", json!({ "key": key, "of": 2, "timeout_ms": timeout_ms }))
    };
    let [outer, inner] = [(); 2].map(|()| enter(&client, &key, json!({ "of": 2 })).done());
    assert_eq!(inner.answer["fence"], outer.answer["fence"]);
    assert_eq!(inner.answer["place"], outer.answer["place"]);
    outer.release();
    stranger(Some(0)).done();
    stranger(Some(0)).fails("busy");
    inner.release();
    assert_eq!(stranger(None).done().answer["place"], inner.answer["place"]);
}

fn every_level_is_told_of_a_loss(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    let [outer, middle, inner] =
        [(); 3].map(|()| enter(&client, &key, json!({ "on_lost": "return" })).done());
    outer.release();
    row.lose(&client);
    for level in [inner, middle] {
        level.until_told();
        level.until_lost();
        level.release_lost();
    }
    row.until_free(&key);
    assert!(enter(&client, &key, json!({})).done().epoch() > outer.epoch());
}

fn the_longest_hold_of_an_inner_level_is_ignored(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    let levels = [json!({}), json!({ "max_hold_ms": 1 })].map(|limit| enter(&client, &key, limit).done());
    client.ask("lock", json!({ "key": row.key("later"), "max_hold_ms": 50 })).answer();
    row.until_free(&row.key("later"));
    assert!(levels.iter().all(|level| level.is_valid()) && row.is_held(&key));
}

fn a_wait_for_oneself_is_reported(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    client.ask("nest", json!({ "keys": [key, key] })).fails("other");
    row.until_free(&key);
}
