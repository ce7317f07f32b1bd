//! A mistake gets an error, and does not silently do something else.

use serde_json::json;

use super::row::Row;
use crate::support::shell::has;

rows!(http; a_slot_that_was_meant_to_change_is_refused);

fn a_slot_that_was_meant_to_change_is_refused(row: &Row) {
    let (client, key) = (row.client(), row.key("job"));
    for slot in ["daily", "$DATE", "0 4 * * *", "undefined"] {
        let message = client.ask("once", json!({ "key": key, "slot": slot })).fails("other");
        has(&message, "once and never again");
    }
    assert_eq!(client.run("once", json!({ "key": key, "slot": "day" }))["ran"], true);
}
