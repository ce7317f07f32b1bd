//! Many callers in one client.

use std::collections::BTreeSet;

use serde_json::json;

use super::row::Row;
use crate::clients::scene::HOUR;
use crate::support::shell::has;
use crate::support::until;

rows!(a_grant_reaches_the_last_of_more_than_a_thousand_waiters, a_call_past_the_cap_fails_immediately);
rows!(http; tickets_leave_no_gaps);

fn a_grant_reaches_the_last_of_more_than_a_thousand_waiters(row: &Row) {
    let (client, [writer, holder], [read, last]) =
        (row.client(), [(); 2].map(|()| row.rival()), ["read", "last"].map(|name| row.key(name)));
    writer.lock(&read);
    holder.lock(&last);
    let readers = Vec::from_iter((0..1_050).map(|_| client.ask_lock(&read, true, None)));
    until("all readers wait in the cluster", || (row.describe(&read)["waiting"] == 1_050).then_some(()));
    let waiter = client.wait_for(&last);
    row.until_waiting(&last);
    holder.close();
    waiter.done();
    writer.close();
    readers.into_iter().for_each(|reader| drop(reader.done()));
}

/// The cluster keeps finished tickets as a limited number of ranges, so gaps would end a busy session.
fn tickets_leave_no_gaps(row: &Row) {
    let ((meddler, client), key) = (row.meddled(HOUR), row.key("k"));
    for _ in 0..2 {
        client.lock(&key).release();
    }
    for _ in 0..2 {
        client.ask("put", json!({ "key": key, "value": "v" })).done().release();
    }
    let calls = meddler.exchanges().into_iter().flat_map(|seen| seen.request.calls());
    let tickets = BTreeSet::from_iter(calls.filter_map(|call| call.body["ticket"].as_u64()));
    assert!(tickets.len() >= 4 && tickets.last() == Some(&(tickets.len() as u64)), "{tickets:?}");
}

/// The cap is the cluster's, so a library must not assume its value.
fn a_call_past_the_cap_fails_immediately(row: &Row) {
    let row = row.at_its_own_node();
    row.operate("palisade limits set keys-per-session=20");
    let (client, [read, pool, other]) = (row.client(), ["read", "pool", "other"].map(|name| row.key(name)));
    let calls =
        [json!({ "key": read, "shared": true }), json!({ "key": pool, "of": 100 }), json!({ "key": other })];
    let mut held = Vec::from_iter((0..20).map(|n| client.ask("lock", calls[n % 2].clone()).done()));
    let refused = Vec::from_iter((0..60).map(|n| client.ask("lock", calls[n % 3].clone())));
    for call in refused.into_iter().chain([client.ask("lock_all", json!({ "keys": [other] }))]) {
        has(&call.fails("other"), "session is full");
    }
    assert!(held.iter().all(|lock| lock.is_valid()));
    held.pop().expect("a lock").release();
    client.lock(&other);
}
