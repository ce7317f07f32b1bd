//! A leader that dies or stops, as a queued waiter and a watcher see it. Timeouts and renewals are so far away that only a
//! standby can tell the waiter of the next leader.

use std::time::Duration;

use palisade_client::{Client, ClientConfig, Happened, Selector, Session, Watch, WatchItem};
use rustix::process::Signal;

use crate::support::asking::{eventually, leader};
use crate::support::{Cluster, PATIENCE, one_cluster};

const HOUR: Duration = Duration::from_secs(3_600);

/// A client that begins at this node, and would wait there for ever.
fn patient(cluster: &Cluster, node: u16) -> Client {
    let mut config = ClientConfig::new([cluster.endpoint(node)]);
    (config.silence_timeout, config.dial_timeout, config.call_timeout) = (HOUR, HOUR, PATIENCE);
    Client::connect(config).expect("a client")
}

async fn session(client: &Client) -> Session {
    client.session().ttl(Duration::from_secs(300)).open().await.expect("a session")
}

async fn grants(watch: &mut Watch, count: usize) {
    let mut seen = 0;
    while seen < count {
        let item = watch.next().await.expect("the watch goes on");
        let is_grant = matches!(&item, WatchItem::Change { event, .. } if matches!(event.what, Happened::Granted { .. }));
        seen += usize::from(is_grant);
    }
}

async fn outlive(cluster: &Cluster, signal: Signal) {
    let first = leader(cluster).await;
    let [holder, waiter, watcher] = [(); 3].map(|()| patient(cluster, first));
    // The sessions show that the leader serves. Before that it would turn the watch away, to a follower.
    let (holding, waiting) = (session(&holder).await, session(&waiter).await);
    let mut watch = watcher.watch(Selector::prefix("k").expect("a prefix")).start();
    while !matches!(watch.next().await.expect("the watch begins"), WatchItem::Listed { .. }) {}
    let guard = holding.advisory("k").acquire().await.expect("it is free");
    let clients = [(&holder, 2), (&waiter, 2), (&watcher, 1)];

    let failover = async {
        eventually("the waiter is queued", || async {
            holder.describe("k").await.ok().filter(|answer| !answer.value.waiters.is_empty())
        })
        .await;
        // After an election that nobody asked for, the watch sits at a follower and has no standby.
        let led = eventually("all have their standbys", || async {
            let led = leader(cluster).await;
            let needed = &clients[..if led == first { 3 } else { 2 }];
            needed.iter().all(|(client, count)| client.link_counts().standbys >= *count).then_some(led)
        })
        .await;
        let handshakes = || [&holder, &waiter].map(|client| client.link_counts().handshakes);
        let before = handshakes();
        cluster.signal_node(led, signal);
        guard.release().await.expect("the session lives");
        (before, handshakes)
    };
    let wait = async { waiting.advisory("k").acquire().await.expect("the session lives") };
    let ((before, handshakes), granted, ()) = tokio::join!(failover, wait, grants(&mut watch, 2));
    assert!(granted.is_valid());
    assert_eq!(handshakes(), before);
}

fn fail_over_by(signal: Signal) {
    let _one = one_cluster();
    let cluster = Cluster::start_steady("");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let outcome = runtime.block_on(async { tokio::time::timeout(PATIENCE, outlive(&cluster, signal)).await });
    assert!(outcome.is_ok(), "{}", cluster.logs());
}

#[test]
fn waiter_and_watcher_go_on_without_a_handshake_when_the_leader_is_killed() {
    fail_over_by(Signal::KILL);
}

#[test]
fn waiter_and_watcher_go_on_when_the_leader_is_stopped() {
    fail_over_by(Signal::STOP);
}
