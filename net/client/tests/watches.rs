//! Watches and observers as streams, their failures, and the limit on unread items.

use std::time::Duration;

use futures_util::StreamExt;
use palisade_client::{
    Client, ClusterIdentity, Cursor, Event, Happened, ObserveError, Revision, Selector, ShardId, WatchError,
    WatchItem,
};
use palisade_wire::{Push, Request};

use crate::kit::{CLUSTER, Order, SESSION, Server, config};

fn is_watch(request: &Request) -> bool {
    matches!(request, Request::Watch { .. })
}

#[tokio::test]
async fn a_stream_ends_after_its_error_and_leaves_the_other_streams_alone() {
    let server = Server::start().await;
    let client = server.client();
    let observer = client.observe("election").unwrap().every_change().start();
    assert!(format!("{observer:?}").contains("election"));
    let foreign = Cursor::new(ClusterIdentity(99), ShardId(0), Revision(3));
    let failing = || client.watch(Selector::Keys).after(foreign.clone()).start();
    assert_eq!(failing().await.unwrap_err(), WatchError::ClusterReset);
    assert_eq!(failing().collect::<Vec<_>>().await, [Err(WatchError::ClusterReset)]);
    let of_a_lock: Vec<_> = client.observe("k").unwrap().start().collect().await;
    assert!(matches!(of_a_lock[..], [Err(ObserveError::NotAnElection(_))]));
    assert_eq!(observer.take(3).map(|seen| seen.unwrap().epoch.0).collect::<Vec<_>>().await, [1, 2, 2]);
}

#[tokio::test]
async fn a_watch_waits_for_capacity_and_its_start_says_why() {
    let mut server = Server::start().await;
    let mut config = config([&server.endpoint]);
    (config.call_timeout, config.backoff_max) = (Duration::from_millis(1), config.backoff_min);
    let mut watch = Client::connect(config).unwrap().watch(Selector::prefix("full").unwrap()).start();
    for _ in 0..3 {
        server.sees(is_watch).await;
    }
    let error = watch.started().await.unwrap_err();
    assert!(!error.is_final() && error.to_string().contains("watches"), "{error}");
}

#[tokio::test]
async fn a_full_watch_unsubscribes_and_resumes_after_the_last_change_that_was_read() {
    let mut server = Server::start().await;
    let client = server.client();
    let start = async || client.watch(Selector::Keys).from_now().start().await.unwrap();
    let (mut slow, _other) = (start().await, start().await);
    let Request::Watch { watch, .. } = server.sees(is_watch).await else { unreachable!() };
    for upto in (13..200).map(Revision) {
        let what = Happened::Put { created: upto, value: [0; 16_000].into() };
        let key = palisade_types::Name::new("k").ok();
        let events =
            [Event { revision: upto, key, session: SESSION, owner: None, what }].into_iter().collect();
        server.order(Order::Push(Push::Events {
            watch,
            present: false,
            coalesced: false,
            continued: false,
            upto,
            events,
        }));
    }
    server.sees(|request| *request == Request::Unwatch { watch }).await;
    assert!(matches!(slow.next().await, Ok(WatchItem::Progress { .. })));
    let mut last = Revision(0);
    while let WatchItem::Change { event, .. } = slow.next().await.unwrap() {
        last = event.revision;
    }
    assert!((70..90).contains(&last.0), "about 1 MiB was kept: {last}");
    let Request::Watch { cursor, .. } = server.sees(is_watch).await else { unreachable!() };
    assert_eq!(cursor, Some(Cursor::new(CLUSTER, ShardId(0), last)));
}
