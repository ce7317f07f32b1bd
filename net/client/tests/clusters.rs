//! A client without a cluster ID checks that its endpoints belong to one cluster.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use palisade_client::{CallError, Client, Selector, WatchError};
use palisade_types::{ClusterId, ClusterIdentity, NodeId};
use palisade_wire::{Member, Request, ServerHello};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::kit::{config, hello, serve_as};

/// Each client draws the endpoint at which it begins.
const ROUNDS: usize = 12;
const OTHER: ClusterIdentity = ClusterIdentity(6);

/// A scripted node whose hello can change.
struct Node {
    endpoint: String,
    /// With `None`, the node closes each connection.
    hello: Arc<Mutex<Option<ServerHello>>>,
    connections: Arc<AtomicUsize>,
    requests: mpsc::UnboundedReceiver<Request>,
}

impl Node {
    async fn start(change: impl FnOnce(&mut ServerHello)) -> Node {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let endpoint = listener.local_addr().expect("an address").to_string();
        let (seen, requests) = mpsc::unbounded_channel();
        let node = Node { endpoint, hello: Arc::default(), connections: Arc::default(), requests };
        node.answer_with(change);
        let (hello, connections) = (node.hello.clone(), node.connections.clone());
        tokio::spawn(async move {
            let mut idle = Vec::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.fetch_add(1, Ordering::Relaxed);
                let Some(hello) = hello.lock().expect("no panic").clone() else { continue };
                let (sender, orders) = mpsc::unbounded_channel();
                idle.push(sender);
                tokio::spawn(serve_as(stream, hello, seen.clone(), orders));
            }
        });
        node
    }

    fn answer_with(&self, change: impl FnOnce(&mut ServerHello)) {
        let mut hello = hello(&self.endpoint);
        change(&mut hello);
        *self.hello.lock().expect("no panic") = Some(hello);
    }

    fn stop(&self) {
        *self.hello.lock().expect("no panic") = None;
    }
}

fn ours(_: &mut ServerHello) {}

fn foreign(hello: &mut ServerHello) {
    (hello.cluster, hello.identity) = (ClusterId(6), Some(OTHER));
}

fn client(nodes: &[&Node]) -> Client {
    Client::connect(config(nodes.iter().map(|node| &node.endpoint))).expect("a client")
}

async fn watch(client: &Client) -> Result<(), WatchError> {
    client.watch(Selector::key("k").expect("a key")).start().next().await.map(drop)
}

#[tokio::test]
async fn calls_sessions_and_watches_fail_and_send_nothing_to_two_clusters() {
    let mut one = Node::start(ours).await;
    let members = hello(&one.endpoint).members;
    let others = [
        (Node::start(foreign).await, OTHER.to_string()),
        // Formatted alike, so it lists the first node's address as its own.
        (Node::start(|it| (it.identity, it.members) = (Some(OTHER), members)).await, OTHER.to_string()),
        // Not formed yet.
        (
            Node::start(|it| (it.cluster, it.identity, it.leader) = (ClusterId(6), None, None)).await,
            ClusterId(6).to_string(),
        ),
    ];
    for (mut other, id) in others {
        for round in 0..ROUNDS {
            let client = client(&if round % 2 == 0 { [&one, &other] } else { [&other, &one] });
            let Err(CallError::Config(why)) = client.session().open().await else {
                panic!("a session in {id}")
            };
            for word in [&one.endpoint, &other.endpoint, &crate::kit::CLUSTER.to_string(), &id] {
                assert!(why.message().contains(word), "{word}: {why}");
            }
            assert_eq!(client.describe("k").await.err(), Some(CallError::Config(why.clone())));
            assert_eq!(watch(&client).await, Err(WatchError::Config(why)));
        }
        assert!(one.requests.try_recv().is_err() && other.requests.try_recv().is_err());
    }
}

#[tokio::test]
async fn the_next_call_checks_again() {
    let (one, other) = (Node::start(ours).await, Node::start(foreign).await);
    let client = client(&[&one, &other]);
    assert!(matches!(client.session().open().await, Err(CallError::Config(_))));
    other.stop();
    // A check that began before the stop can still fail one call.
    assert!(client.session().open().await.is_ok() || client.session().open().await.is_ok());
}

#[tokio::test]
async fn a_node_that_is_not_formed_yet_belongs_to_the_cluster_with_its_format_id() {
    let one = Node::start(ours).await;
    let forming = Node::start(|it| it.identity = None).await;
    for _ in 0..ROUNDS {
        client(&[&one, &forming]).shards().await.expect("one cluster");
    }
}

#[tokio::test]
async fn a_list_of_members_costs_no_further_connection() {
    let nodes = [Node::start(ours).await, Node::start(ours).await];
    let member = |(node, id): (&Node, u32)| Member { node: NodeId(id), address: node.endpoint.clone() };
    let members: Vec<Member> = nodes.iter().zip(1..).map(member).collect();
    nodes.iter().for_each(|node| node.answer_with(|it| it.members.clone_from(&members)));
    let client = client(&nodes.each_ref());
    client.shards().await.expect("one cluster");
    let connections: usize = nodes.iter().map(|node| node.connections.load(Ordering::Relaxed)).sum();
    assert!(connections as u64 <= client.link_counts().dials);
}

#[tokio::test]
async fn a_cluster_that_starts_late_gets_no_watch_of_a_running_client() {
    let (one, mut late) = (Node::start(ours).await, Node::start(foreign).await);
    late.stop();
    let client = client(&[&one, &late]);
    client.shards().await.expect("one cluster");
    late.answer_with(foreign);
    for _ in 0..ROUNDS {
        assert!(matches!(watch(&client).await, Ok(()) | Err(WatchError::Config(_))));
    }
    one.stop();
    let before = late.connections.load(Ordering::Relaxed);
    let watching = tokio::spawn(async move { watch(&client).await });
    while late.connections.load(Ordering::Relaxed) < before + 2 && !watching.is_finished() {
        tokio::task::yield_now().await;
    }
    assert!(late.requests.try_recv().is_err());
}

#[tokio::test]
async fn a_node_that_a_restore_has_not_reached_yet_fails_no_running_client() {
    let (restored, old) = (Node::start(ours).await, Node::start(ours).await);
    let client = client(&[&restored, &old]);
    client.shards().await.expect("one cluster");
    restored.answer_with(foreign);
    old.answer_with(|it| it.leader = None);
    for _ in 0..ROUNDS {
        watch(&client).await.expect("the restored cluster");
    }
}
