//! A registration belongs to its client, which puts the key again whenever the key has disappeared.

use std::time::Duration;

use serde_json::json;

use super::row::Row;
use crate::support::until;

rows!(a_registration_replaces_an_earlier_one_which_returns_afterwards, a_registration_outlives_its_session);

const TTL: Duration = Duration::from_secs(4);

fn a_registration_replaces_an_earlier_one_which_returns_afterwards(row: &Row) {
    // No renewal is due during the scenario.
    let (clients, key) = ([row.client(), row.client(), row.client()], row.key("k"));
    let register = |at: usize| clients[at].ask("put", json!({ "key": key, "value": at.to_string() })).done();
    let (first, second) = (register(0), register(1));
    assert_eq!(row.stored(&key), "1");
    second.release();
    until("the first key returns", || (row.stored(&key) == "0").then_some(()));
    let _third = register(2);
    first.release();
    assert_eq!(row.stored(&key), "2", "a release has deleted the key of another instance");
}

fn a_registration_outlives_its_session(row: &Row) {
    let (client, key) = (row.client_with(TTL), row.key("k"));
    let registration = client.ask("put", json!({ "key": key, "value": "v" })).done();
    row.relay.cut_off();
    until("the session expires", || row.stored(&key).is_null().then_some(()));
    row.relay.heal();
    until("the key returns", || (row.stored(&key) == "v").then_some(()));
    registration.release();
    assert!(row.stored(&key).is_null());
}
