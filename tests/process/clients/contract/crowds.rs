//! Many callers in one client.

use serde_json::json;

use super::row::Row;
use crate::support::until;

rows!(all_readers_join_the_queue_and_give_way_to_other_keys);

fn all_readers_join_the_queue_and_give_way_to_other_keys(row: &Row) {
    let (client, writer, key) = (row.client(), row.rival(), row.key("k"));
    writer.lock(&key);
    let readers = Vec::from_iter((0..100).map(|_| client.ask_lock(&key, true, None)));
    until("all readers wait in the cluster", || (row.describe(&key)["waiting"] == 100).then_some(()));
    // With the readers' key, these are the 1,000 keys that a client may have.
    let others = Vec::from_iter((0..999).map(|n| row.key(&n.to_string())));
    let sets = Vec::from_iter(others.chunks(37).map(|keys| client.ask("lock_all", json!({ "keys": keys }))));
    let sets = Vec::from_iter(sets.into_iter().map(|set| set.done()));
    sets[..6].iter().for_each(|set| set.release());
    writer.close();
    readers.into_iter().for_each(|reader| drop(reader.done()));
}
