//! Many watches of one client, and readers that fall behind.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::collections::BTreeSet;

use palisade_client::testing::TestCluster;
use palisade_client::{Client, Listing, Observed, Selector, Session, Watch, WatchItem};

use crate::support::asking::run;
use crate::support::{PATIENCE, one_cluster, our_program};

/// So many large values fill a watch's queue three times.
const LARGE: usize = 200;

fn with_session(test: impl AsyncFnOnce(Client, Session)) {
    let _one = one_cluster();
    let cluster = TestCluster::start_program(our_program()).unwrap();
    run(async {
        let client = Client::connect(cluster.config()).unwrap();
        let session = client.session().open().await.unwrap();
        tokio::time::timeout(PATIENCE, test(client, session)).await.expect("the test ends");
    });
}

fn prefix(text: &str) -> Selector {
    Selector::prefix(text).unwrap()
}

async fn changed_key(watch: &mut Watch) -> String {
    loop {
        match watch.next().await.unwrap() {
            WatchItem::Change { event, .. } => return event.key.unwrap().to_string(),
            WatchItem::Progress { .. } => {}
            other => panic!("{other:?}"),
        }
    }
}

/// Reads a complete listing, and returns the reason for each attempt and the number of rows.
async fn listing(watch: &mut Watch) -> (Vec<Listing>, usize) {
    let (mut reasons, mut keys) = (Vec::new(), BTreeSet::new());
    loop {
        match watch.next().await.unwrap() {
            WatchItem::Listing(why) => {
                reasons.push(why);
                keys.clear();
            }
            WatchItem::Row(event) => assert!(keys.insert(event.key)),
            WatchItem::Listed { .. } => return (reasons, keys.len()),
            other => panic!("{other:?}"),
        }
    }
}

fn share_connections(count: u64) {
    with_session(async |client, session| {
        let before = client.link_counts().dials;
        let mut observer = client.observe("leader").unwrap().every_change().start().await.unwrap();
        let mut watches: Vec<_> =
            (1..count).map(|n| client.watch(prefix(&format!("{}/", n % 10))).from_now().start()).collect();
        for watch in &mut watches {
            watch.started().await.unwrap();
        }
        for n in 0..10 {
            session.put(&format!("{n}/key"), "value").await.unwrap();
        }
        let _leadership = session.campaign("leader", "me").lead().await.unwrap();
        for (n, watch) in (1..).zip(&mut watches) {
            assert_eq!(changed_key(watch).await, format!("{}/key", n % 10));
        }
        assert!(observer.next().await.unwrap().leader.is_none());
        assert!(observer.next().await.unwrap().leader.is_some());
        // A busy machine can make the client dial again, and a cluster can have several shards.
        assert!(client.link_counts().dials - before < count / 50, "{:?}", client.link_counts());
    });
}

#[test]
fn watches_share_connections_and_miss_no_write_after_their_start() {
    share_connections(2_500);
}

#[test]
#[ignore = "keeps a CPU busy for some seconds"]
fn fifty_thousand_watches_of_one_client_work() {
    share_connections(50_000);
}

#[test]
fn an_unread_watch_delays_no_other_and_later_yields_each_change_once() {
    with_session(async |client, session| {
        let start = async || client.watch(prefix("{k}")).from_now().start().await.unwrap();
        let (mut slow, mut fast) = (start().await, start().await);
        let keys = |n| [format!("{{k}}{n}/a"), format!("{{k}}{n}/b")];
        for [first, second] in (0..LARGE).map(keys) {
            session.write().set(&first, [0; 16_000]).set(&second, "").commit().await.unwrap();
            assert_eq!([changed_key(&mut fast).await, changed_key(&mut fast).await], [first, second]);
        }
        for key in (0..LARGE).flat_map(keys) {
            assert_eq!(changed_key(&mut slow).await, key);
        }
    });
}

#[test]
fn a_listing_that_exceeds_the_queue_arrives_whole_with_or_without_other_watches() {
    with_session(async |client, session| {
        for n in 0..LARGE {
            session.put(&format!("k/{n}"), [0; 16_000]).await.unwrap();
        }
        let start = async || client.watch(prefix("k/")).start().await.unwrap();
        assert_eq!(listing(&mut start().await).await, (vec![Listing::Asked], LARGE));

        let mut half_read = start().await;
        assert_eq!(half_read.next().await.unwrap(), WatchItem::Listing(Listing::Asked));
        let (mut unread, mut eager) = (start().await, start().await);
        assert_eq!(listing(&mut eager).await.1, LARGE);
        assert_eq!(listing(&mut unread).await, (vec![Listing::Asked], LARGE));
        assert_eq!(listing(&mut half_read).await.1, LARGE);
        // The first change also moves the watches back to the shared connections.
        for key in ["k/first", "k/second"] {
            session.put(key, "").await.unwrap();
            for watch in [&mut half_read, &mut unread, &mut eager] {
                assert_eq!(changed_key(watch).await, key);
            }
        }
    });
}

/// Small values fit in the observer's queue, and large values overflow it.
#[test]
fn a_slow_observer_gets_the_newest_leader() {
    with_session(async |client, session| {
        let leadership = session.campaign("leader", [0]).lead().await.unwrap();
        let start = || client.observe("leader").unwrap().start();
        let value = |seen: Observed| seen.leader.map(|leader| leader.value[0]);
        let (mut slow, mut fast) = (start().await.unwrap(), start().await.unwrap());
        for size in [1, 16_000, 1] {
            for n in 1..=LARGE as u8 + 1 {
                leadership.proclaim(vec![n; size]).await.unwrap();
                while value(fast.next().await.unwrap()) != Some(n) {}
            }
            // The observers share a connection, but either can get the last change first.
            let seen = slow.next().await.unwrap();
            assert!(seen.coalesced || seen.present == Some(Listing::Lagged), "{seen:?}");
            assert!(value(seen) >= Some(LARGE as u8));
        }
    });
}
