//! A registration keeps its key through whatever removes it, until it is released or an operator ends it.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::time::Duration;

use palisade_client::{CallError, Cause, Client, ClientConfig, LostReason, Refusal, blocking};

use super::features::with_session;
use crate::support::asking::eventually;
use crate::support::{Cluster, one_cluster, until};

const TTL: Duration = Duration::from_secs(3);

async fn value(client: &Client) -> Option<Vec<u8>> {
    client.get("k").await.unwrap().value.map(|row| row.value.to_vec())
}

async fn until_value(client: &Client, expected: &str) {
    eventually("the value", || async { value(client).await.filter(|it| it == expected.as_bytes()) }).await;
}

#[test]
fn a_replaced_key_returns_with_its_latest_value_only_when_the_key_is_free() {
    with_session(async |client, _| {
        let first = client.session().ttl(TTL).register("k", "first").await.unwrap();
        let second = client.register("k", "second").await.unwrap();
        let refused = first.set("latest").await.unwrap_err();
        assert!(matches!(refused, CallError::Refused(Refusal::OwnedByOther { .. })), "{refused}");
        assert_eq!(value(&client).await.unwrap(), b"second");
        assert!(first.remaining().is_zero() && !second.remaining().is_zero());
        second.release().await.unwrap();
        until_value(&client, "latest").await;

        let _third = client.register("k", "third").await.unwrap();
        first.release().await.unwrap();
        assert_eq!(value(&client).await.unwrap(), b"third");
    });
}

#[test]
fn a_deleted_key_returns_and_a_lasting_key_is_not_replaced() {
    with_session(async |client, session| {
        session.write().set("lasting", "v").commit().await.unwrap();
        assert!(matches!(client.register("lasting", "w").await, Err(CallError::Refused(_))));

        let registration = client.register("k", "v").await.unwrap();
        let modified = client.get("k").await.unwrap().value.unwrap().modified;
        session.write().if_revision("k", modified).delete("k").commit().await.unwrap();
        until_value(&client, "v").await;
        drop(registration);
        eventually("the key is gone", || async { value(&client).await.is_none().then_some(()) }).await;
    });
}

#[test]
fn an_eviction_and_a_close_end_a_registration() {
    with_session(async |client, _| {
        let evicted = client.register("k", "v").await.unwrap();
        client.operator("test").unwrap().evict(evicted.session(), "drill").await.unwrap();
        let reason = evicted.lost().await;
        assert!(matches!(reason, LostReason::Ended(Cause::Evicted { .. })), "{reason}");
        assert_eq!(evicted.set("w").await, Err(CallError::SessionLost(reason)));
        assert_eq!(value(&client).await, None);

        let closed = client.register("k", "v").await.unwrap();
        client.close().await.unwrap();
        assert_eq!((closed.lost().await, value(&client).await), (LostReason::Closed, None));
    });
}

#[test]
fn a_value_that_is_set_during_an_outage_is_put_in_a_new_session() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = TTL;
    let client = blocking::Client::connect(config).unwrap();
    let registration = until("a leader", || client.session().ttl(TTL).register("k", "old").ok());
    let first = registration.session();
    cluster.kill_all();
    until("the lease ends", || registration.remaining().is_zero().then_some(()));
    assert!(matches!(registration.set("new"), Err(CallError::Unavailable { .. })));
    cluster.start_all();
    let row = until("the new value", || client.get("k").ok()?.value.filter(|row| *row.value == *b"new"));
    assert_ne!(row.session, first);
    assert_eq!(registration.lost_within(Duration::ZERO), None);
    registration.release().unwrap();
    assert_eq!(client.get("k").unwrap().value, None);
}

#[test]
fn registrations_and_the_members_of_an_enlarged_pool_return_after_a_restore() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let client = blocking::Client::connect(ClientConfig::new(cluster.endpoints())).unwrap();
    // No lease runs out, so only the restore ends the sessions.
    let registration =
        until("a leader", || client.session().ttl(Duration::from_secs(300)).register("k", "old").ok());
    let mut put = cluster.spawn("palisade put --ttl 5m served here -- sh -c 'echo up; exec sleep 600'");
    assert_eq!(put.line(), "up");
    let old = registration.cluster();
    let mut member =
        cluster.spawn("palisade share p --of 1 --advisory --ttl 3s -- sh -c 'echo up; exec sleep 600'");
    assert_eq!(member.line(), "up");
    cluster.prints("palisade backup saved");
    cluster.prints("palisade pool resize p 2");
    assert_eq!(member.line(), "up");
    registration.set("new").unwrap();
    cluster.kill_all();
    let peers = [1, 2, 3].map(|peer| format!("{peer}={}", cluster.endpoint(peer))).join(",");
    for node in 1..=3 {
        let options = format!("--no-wait --keep-old --cluster test --node {node} --peers {peers}");
        cluster.prints(&format!("palisade restore {options} saved node-{node}"));
    }
    cluster.start_all();
    for (key, value) in [("k", "new"), ("served", "here")] {
        until(key, || {
            client.get(key).ok()?.value.filter(|row| !row.ending && *row.value == *value.as_bytes())
        });
    }
    until("the registration knows its new cluster", || (registration.cluster() != old).then_some(()));
    assert_eq!(registration.lost_within(Duration::ZERO), None);
    assert_eq!(member.line(), "up");
    assert!(put.ended().is_none(), "{}", put.stderr());
}
