//! A client that reaches the followers, and not the leader, while the cluster is well: a follower relays it.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use palisade_client::{ClientConfig, Credentials, blocking};
use palisade_tls::issue::{Subject, Validity};
use palisade_types::{NodeId, RequestId};
use palisade_wire::{ClientHello, Errand, HelloRefused, Kind, RefusedReason, Request, ServerHello, VERSION};
use serde_json::json;

use crate::proxy::kit::Proxy;
use crate::support::network::{NODES, Network, enter};
use crate::support::tls_kit::{FILES, Link, authority, certify, certify_client, connect, frame, settings};
use crate::support::{CALM, Cluster, PATIENCE, one_cluster, until};

const TTL: Duration = Duration::from_secs(10);

/// Runs a story at the first client's host.
fn at_first_host(story: impl FnOnce(&Network) + Send) {
    let _one = one_cluster();
    let Some(network) = Network::make() else { return };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            enter(network.first.name());
            story(&network);
        });
    });
}

fn client(cluster: &Cluster, credentials: Option<Credentials>) -> blocking::Client {
    let mut config = ClientConfig::new(cluster.endpoints());
    (config.call_timeout, config.credentials) = (PATIENCE, credentials);
    blocking::Client::connect(config).expect("a client")
}

fn leader_port(cluster: &Cluster, client: &blocking::Client) -> u16 {
    let leader = until("a leader", || client.status().expect("a status").leader);
    cluster.port(leader.0.try_into().expect("one of three"))
}

#[test]
fn a_rust_client_with_tls_whose_packets_from_the_leader_vanish_keeps_releases_and_takes_locks() {
    at_first_host(|network| {
        let mut cluster =
            Cluster::format_within(&network.nodes, NODES, &format!("tls = \"require\"\n{FILES}"));
        let authority = authority(&cluster, "ca");
        for node in 1..=3 {
            let subject = Subject::node(Some(NodeId(node.into())), &[NODES]).unwrap();
            authority.issue(&subject, Validity::days(90), &cluster.node_dir(node).join("tls")).unwrap();
        }
        certify_client(&cluster, &authority, "worker", 86_400);
        cluster.start_all();
        let client = client(&cluster, Some(Credentials::from_dir(cluster.path("worker")).unwrap()));
        let session = client.session().ttl(TTL).open().unwrap();
        let held = session.advisory("held").acquire().unwrap();
        network.drop_port(leader_port(&cluster, &client));

        // Nothing but renewals finds the way.
        assert_eq!(held.lost_within(TTL), None);
        held.release().unwrap();
        let _next = session.advisory("held").acquire().unwrap();
        // This is more than a relay buffers, in both directions.
        let value = vec![7; 16_384];
        (0..60).for_each(|n| session.put(&format!("big/{n}"), &value).unwrap());
        assert_eq!(client.list("big/").unwrap().len(), 60);
        let caller = client.wait_for(async |client| client.whoami().await).unwrap().value.caller;
        assert!(caller.name().as_str().ends_with("worker"), "{caller}");
    });
}

#[test]
fn a_proxy_that_the_leader_refuses_renews_and_releases_for_its_callers() {
    at_first_host(|network| {
        let cluster = Cluster::start_within(&network.nodes, NODES);
        let proxy = Proxy::start(&cluster, "proxy", "");
        until("the proxy serves", || (proxy.post("/v1/locks/list", &json!({})).status == 200).then_some(()));
        let session = proxy.holder("k");
        network.refuse_port(leader_port(&cluster, &client(&cluster, None)));
        for (path, body) in [
            ("/v1/sessions/renew", json!({"session": session})),
            ("/v1/release", json!({"session": session, "ticket": 1})),
        ] {
            until(path, || (proxy.post(path, &body).status == 200).then_some(()));
        }
        proxy.holder("k");
    });
}

fn relay_hello(leader: u16, out: &mut Vec<u8>) {
    let hello =
        ClientHello { version_min: VERSION, version_max: VERSION, cluster: None, credentials: vec![] };
    hello.encode_for(Some(Errand::Relay { leader: NodeId(leader.into()) }), out);
}

/// Sends these bytes, and returns the node that greets or the reason of the refusal.
fn greeting(socket: &mut TcpStream, encode: impl FnOnce(&mut Vec<u8>)) -> Result<NodeId, RefusedReason> {
    let mut bytes = Vec::new();
    encode(&mut bytes);
    socket.write_all(&bytes).expect("a hello");
    let answer = frame(socket, |frame| match frame.kind {
        Kind::ServerHello => Ok(ServerHello::decode(frame).expect("a hello").node),
        _ => Err(HelloRefused::decode(frame).expect("a refusal").reason),
    });
    answer.expect("a frame").expect("an answer")
}

#[test]
fn only_a_follower_relays_only_to_its_leader_and_only_while_it_has_room() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(1, &format!("{CALM}\nconnections_max = 8"));
    cluster.start_all();
    (1..=3).for_each(|node| cluster.until_listening(node));
    let leader = cluster.leader_of("k");
    let (follower, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let relay = |at: u16, to: u16| {
        let mut socket = connect(&cluster.endpoint(at));
        greeting(&mut socket, |out| relay_hello(to, out)).map(|_| {
            let greeter = greeting(&mut socket, |out| crate::support::tls_kit::hello("", out));
            assert_eq!(greeter, Ok(NodeId(to.into())));
            socket
        })
    };
    let mut first = until("the follower knows its leader", || relay(follower, leader).ok());
    for (at, to) in
        [(follower, other), (follower, follower), (follower, 9), (leader, leader), (leader, other)]
    {
        assert_eq!(relay(at, to).err(), Some(RefusedReason::Stopping), "at {at} to {to}");
    }
    let second = relay(follower, leader).unwrap();
    assert_eq!(relay(follower, leader).err(), Some(RefusedReason::Full));
    drop(second);
    until("the place is free", || (cluster.metric(follower, "palisade_relays") == 1).then_some(()));

    let mut bytes = Vec::new();
    Request::Status.encode(RequestId(1), &mut bytes);
    first.write_all(&bytes).unwrap();
    assert_eq!(frame(&mut first, |frame| frame.kind).unwrap(), Some(Kind::StatusIs));
    cluster.kill_node(leader);
    assert_eq!(frame(&mut first, |frame| frame.kind).unwrap(), None, "it ends with the leader");
}

#[test]
fn a_client_that_a_node_does_not_let_in_gets_no_relay() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(1, &format!("tls = \"require\"\n{FILES}"));
    let authority = authority(&cluster, "ca");
    certify(&cluster, &authority, 1, 90);
    cluster.start_node(1);
    cluster.until_listening(1);
    let address = cluster.endpoint(1);
    assert_eq!(greeting(&mut connect(&address), |out| relay_hello(2, out)), Err(RefusedReason::NeedsTls));
    let mut nameless = Link::open(&address, &settings(&cluster.path("ca")));
    nameless.queue(|out| relay_hello(2, out));
    let refusal = frame(&mut nameless.tls, |frame| HelloRefused::decode(frame).unwrap().reason);
    assert_eq!(refusal.unwrap(), Some(RefusedReason::Credentials));
}
