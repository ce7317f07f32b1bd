//! Endpoints that are not the nodes' own addresses: mapped ports, a load balancer, other names. What the nodes call each
//! other may be out of reach.

use std::time::Duration;

use palisade_client_core::{CallRequest, CoreConfig, Event, Input, Query, ReadFrom, Router};
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::{NodeId, Refusal, Reply, Revision, Term};
use palisade_wire::{HelloRefused, Push, RefusedReason, Request};

use crate::kit::{World, endpoint, renewed, session_id};

/// The port that leads to a node.
fn port(node: u32) -> String {
    format!("port{node}:4915{node}")
}

fn ports() -> Vec<String> {
    (1..=3).map(port).collect()
}

fn given(endpoints: Vec<String>, seed: u64) -> World {
    let mut w = World::new();
    w.core = Router::new(CoreConfig::new(endpoints), seed, w.now).unwrap();
    w.core.call(w.now, read());
    w
}

fn read() -> CallRequest {
    CallRequest::Read { query: Query::ListLocks { after: None, rows: 10 }, from: ReadFrom::Leader }
}

/// What becomes of packets to the addresses of the nodes.
#[derive(Clone, Copy, Debug)]
enum Inner {
    Dropped,
    Refused,
}

/// Greets at given endpoints until the client is connected to the leader. `reached` says where a connection leads.
fn find(w: &mut World, leader: u32, inner: Inner, mut reached: impl FnMut(u32) -> u32) -> Duration {
    let start = w.now;
    loop {
        let number = w.await_dial();
        let (link, address) = w.dialed.clone().unwrap();
        match (address.starts_with("node"), inner) {
            (true, Inner::Refused) => w.fail_dial(),
            (true, Inner::Dropped) => {
                while w.dialed.as_ref().is_some_and(|(dialed, _)| *dialed == link) {
                    w.advance(5);
                }
            }
            (false, _) => {
                w.accept();
                let node = reached(number);
                w.welcome(node, Some(leader));
                if node == leader {
                    let took = w.now.since(start);
                    let (id, _) = w.request();
                    let read = ReadMark { consistency: Consistency::Linearizable, revision: Revision(4) };
                    w.reply(id, Reply::Locks { read, rows: vec![], more: false });
                    w.core.call(w.now, self::read());
                    w.input(Input::Tick);
                    return took;
                }
            }
        }
    }
}

#[test]
fn behind_mapped_ports_the_leader_is_found_in_a_moment_whichever_node_it_is() {
    for inner in [Inner::Dropped, Inner::Refused] {
        for (leader, seed) in (1..=3).flat_map(|leader| (0..20).map(move |seed| (leader, seed))) {
            let mut w = given(ports(), seed);
            let took = find(&mut w, leader, inner, |port| port);
            assert!(took < Duration::from_millis(600), "{inner:?}, {leader} leads: {took:?} {:?}", w.dials);
        }
    }
}

#[test]
fn who_was_met_behind_a_port_is_sought_there_again() {
    let mut w = given(ports(), 1);
    find(&mut w, 2, Inner::Dropped, |port| port);
    // All are known, once each has led.
    for leader in [1, 3, 2, 1, 3] {
        w.push(Push::LeaderChanged { leader: Some(NodeId(leader)), term: Term(0) });
        find(&mut w, leader, Inner::Dropped, |port| port);
    }
    let dials = w.dials.len();
    w.push(Push::LeaderChanged { leader: Some(NodeId(2)), term: Term(0) });
    assert_eq!(find(&mut w, 2, Inner::Dropped, |port| port), Duration::ZERO);
    assert_eq!(w.dials.len(), dials + 1, "{:?}", w.dials);
}

#[test]
fn behind_a_load_balancer_new_connections_find_the_leader() {
    for inner in [Inner::Dropped, Inner::Refused] {
        for (leader, seed) in (1..=3).flat_map(|leader| (0..20).map(move |seed| (leader, seed))) {
            let mut w = given(vec![port(0)], seed);
            // The same node may come twice in a row.
            let mut connections = seed as u32;
            let took = find(&mut w, leader, inner, |_| {
                connections += 1;
                1 + connections / 2 % 3
            });
            assert!(took < Duration::from_millis(1_200), "{inner:?}, {leader} leads: {took:?} {:?}", w.dials);
        }
    }
}

#[test]
fn where_the_nodes_can_be_reached_one_other_name_is_enough() {
    let mut w = given(vec![port(1)], 1);
    assert_eq!(w.greet(Some(3)), 1);
    let start = w.now;
    assert_eq!(w.greet(Some(3)), 3);
    assert_eq!((w.now, &w.dials.last().unwrap().1), (start, &endpoint(3)));
    // All that were learnt have their turn when this one is gone, and the given one too.
    let (id, _) = w.request();
    w.reply(id, Reply::Refused(Refusal::BadRequest { reason: "rows".into() }));
    w.core.call(w.now, read());
    let before = w.dials.len();
    w.cut();
    for _ in 0..5 {
        w.await_dial();
        w.fail_dial();
    }
    let mut seen: Vec<String> = w.dials[before..].iter().map(|(_, address)| address.clone()).collect();
    seen.sort_unstable();
    seen.dedup();
    assert_eq!(seen, [endpoint(1), endpoint(2), endpoint(3), port(1)]);
}

#[test]
fn nodes_that_were_learnt_are_all_tried_when_no_given_one_answers_any_more() {
    let mut w = given(vec![port(1)], 1);
    assert_eq!(w.greet(Some(1)), 1);
    w.cut();
    let before = w.dials.len();
    for _ in 0..8 {
        w.await_dial();
        while w.dialed.is_some() {
            w.advance(5);
        }
    }
    for node in 1..=3 {
        let dialed = w.dials[before..].iter().any(|(_, address)| *address == endpoint(node));
        assert!(dialed, "node {node}: {:?}", w.dials);
    }
}

#[test]
fn a_restored_cluster_is_noticed_behind_mapped_ports_too() {
    let mut w = given(ports(), 1);
    find(&mut w, 1, Inner::Dropped, |port| port);
    w.take_events();
    w.cut();
    for _ in 0..30 {
        w.await_dial();
        if w.dialed.as_ref().unwrap().1.starts_with("node") {
            w.fail_dial();
            continue;
        }
        w.accept();
        let (reason, text) = (RefusedReason::Cluster, "this is another cluster".into());
        let mut bytes = Vec::new();
        HelloRefused { reason, text }.encode(&mut bytes);
        w.bytes(&bytes);
        if let [Event::CallDone { result: Err(Refusal::ClusterReset), .. }] = w.take_events()[..] {
            return;
        }
    }
    panic!("the client goes on seeking the old cluster: {:?}", w.dials);
}

/// What becomes of the port by which the leader was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    Refuses,
    Drops,
    /// It accepts connections, and passes nothing on.
    Freezes,
}

/// The second port of node 1, and an endpoint that drops all packets.
const SPARE: &str = "port1:8080";
const DEAD: &str = "port9:8080";

/// Sessions that were opened through the port of node 1, which leads.
fn behind_the_port(endpoints: &[String], ttl_ms: u64) -> Vec<World> {
    let open = |seed: u64| {
        let mut w = World::new();
        w.core = Router::new(CoreConfig::new(endpoints.to_vec()), seed, w.now).unwrap();
        w.begin_open(ttl_ms);
        w.await_dial();
        w.dialed.as_ref().filter(|(_, address)| *address == port(1))?;
        w.greet(Some(1));
        let (id, _) = w.request();
        w.opened(id, session_id(5), ttl_ms as u32);
        w.take_events();
        w.advance(seed * ttl_ms / 400);
        Some(w)
    };
    let worlds: Vec<World> = (0..120).filter_map(open).collect();
    assert!(worlds.len() >= 10, "{endpoints:?}");
    worlds
}

/// The port is broken for so long, and node 1 leads throughout. Returns whether the session is renewed.
fn outlives_its_port(w: &mut World, broken: Broken, time: Duration, nodes_are_reached: bool) -> bool {
    if broken == Broken::Refuses {
        w.cut();
    }
    let (mended, mut is_served) = (w.now + time, false);
    loop {
        w.advance(5);
        if let Some((_, address)) = w.dialed.clone() {
            let is_broken = address == port(1) && w.now < mended;
            is_served = !is_broken && address != DEAD && (nodes_are_reached || !address.starts_with("node"));
            match broken {
                _ if is_served => _ = w.greet(Some(1)),
                Broken::Refuses if is_broken => w.fail_dial(),
                Broken::Freezes if is_broken => w.accept(),
                _ => {}
            }
        }
        while let Some((id, request)) = w.requests.pop_front().filter(|_| is_served) {
            match request {
                Request::Attach { session, .. } => w.reply(id, Reply::Attached { session, ttl_ms: 30_000 }),
                Request::Renew { .. } => w.reply(id, renewed()),
                other => panic!("{other:?}"),
            }
        }
        for event in w.take_events() {
            if matches!(event, Event::Renewed { .. } | Event::SessionLost { .. }) {
                return matches!(event, Event::Renewed { .. });
            }
        }
    }
}

fn ports_and(more: &[&str]) -> Vec<String> {
    ports().into_iter().chain(more.iter().map(|address| address.to_string())).collect()
}

#[test]
fn a_session_outlives_the_port_to_its_leader_if_there_is_another_way() {
    let ways = [
        (vec![port(1)], true),
        (vec![port(1), endpoint(2), endpoint(3)], true),
        (vec![port(1), endpoint(2), endpoint(3), endpoint(1)], true),
        (ports_and(&[DEAD]), true),
        (ports_and(&[SPARE]), false),
    ];
    for (endpoints, nodes_are_reached) in ways {
        for broken in [Broken::Refuses, Broken::Drops, Broken::Freezes] {
            for mut w in behind_the_port(&endpoints, 30_000) {
                let is_kept = outlives_its_port(&mut w, broken, Duration::from_secs(99), nodes_are_reached);
                assert!(is_kept, "{endpoints:?}, {broken:?}: {:?}", w.dials);
            }
        }
    }
}

#[test]
fn ways_that_lead_nowhere_do_not_keep_a_session_from_a_port_that_comes_back() {
    for (ttl_ms, outage_ms) in [(3_000, 300), (5_000, 500), (10_000, 1_000), (30_000, 10_000)] {
        for mut w in behind_the_port(&ports_and(&[DEAD]), ttl_ms) {
            let is_kept = outlives_its_port(&mut w, Broken::Refuses, Duration::from_millis(outage_ms), false);
            let is_nowhere = |(_, address): &&(_, String)| address == DEAD || address.starts_with("node");
            let between = w.dials.split(|(_, address)| *address == port(1));
            let most = between.map(|dials| dials.iter().filter(is_nowhere).count()).max();
            // One stands in for the port, and one may be the next in turn.
            assert!(is_kept && most <= Some(2), "a TTL of {ttl_ms} ms: {:?}", w.dials);
        }
    }
}

#[test]
fn the_port_to_the_leader_is_tried_again_when_all_other_ways_lead_to_followers() {
    let mut w = given(ports(), 1);
    find(&mut w, 1, Inner::Dropped, |port| port);
    w.cut();
    w.await_dial();
    w.fail_dial();
    for connections in 0..20 {
        w.await_dial();
        if w.dialed.as_ref().unwrap().1 == port(1) {
            return;
        }
        w.accept();
        w.welcome(2 + connections % 2, Some(1));
    }
    panic!("the port is given up: {:?}", w.dials);
}
