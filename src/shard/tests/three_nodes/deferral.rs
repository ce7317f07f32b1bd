//! Requests that wait at a full leader.

use palisade_types::ClusterVersion;

use super::*;

/// A leader with room for one command, which has got so many acquires. Nothing is delivered yet.
fn flooded(acquires: u64) -> (Cluster, usize, SessionId, Vec<RequestId>) {
    let mut c = Cluster::new(|config| (config.in_hand_max, config.deferred_per_connection) = (1, 8));
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    let ids = (1..=acquires).map(|ticket| c.send(leader, acquire(session, ticket))).collect();
    (c, leader, session, ids)
}

fn hang_disks(c: &mut Cluster) {
    c.nodes.iter_mut().for_each(|node| node.hung = Some(Vec::new()));
}

fn answered(c: &Cluster, at: usize) -> Vec<RequestId> {
    c.nodes[at].replies.iter().map(|(id, _)| *id).collect()
}

#[test]
fn releases_go_first_and_then_connections_keep_their_order() {
    let (mut c, leader, session, acquires) = flooded(6);
    let releases = [1, 7, 8].map(|n| c.send(leader, Request::Release { session, ticket: Ticket(n) }));
    c.pass(Duration::from_millis(200));
    assert_eq!(answered(&c, leader), [&acquires[..1], &releases, &acquires[1..]].concat());
    let counters = c.nodes[leader].shard.counters();
    assert_eq!((counters.deferred, counters.turned_away), (7, 0));
}

#[test]
fn an_acquire_that_its_own_release_overtakes_holds_nothing() {
    let (mut c, leader, session, _) = flooded(2);
    for ticket in [1, 2].map(Ticket) {
        c.send(leader, Request::Release { session, ticket });
    }
    c.pass(Duration::from_millis(200));
    assert!(matches!(c.ask(leader, acquire(session, 3)), Reply::Granted { .. }));
}

#[test]
fn too_many_and_too_old_requests_are_refused_while_renewals_pass() {
    let (mut c, leader, session, acquires) = flooded(9);
    hang_disks(&mut c);
    c.pass(Duration::from_secs(1));
    let busy = |retry_after_ms| Reply::Refused(Refusal::Busy { retry_after_ms });
    assert_eq!(c.ask(leader, acquire(session, 10)), busy(1_000));
    assert_eq!(c.ask(leader, Request::Renew { sessions: vec![session] }), Reply::Renewed { refused: vec![] });
    assert_eq!(answered(&c, leader), []);
    c.pass(Duration::from_millis(600));
    assert!(acquires[1..].iter().all(|id| c.take(leader, *id) == Some(busy(100))));
}

#[test]
fn the_requests_of_a_closed_connection_are_dropped() {
    let (mut c, leader, _, acquires) = flooded(4);
    c.turn(leader, Some(Input::ConnClosed { conn: CONN }));
    c.pass(Duration::from_secs(2));
    assert_eq!(answered(&c, leader), acquires[..1]);
}

#[test]
fn a_leader_that_steps_down_redirects_deferred_acquires_and_releases() {
    for is_planned in [true, false] {
        let (mut c, leader, session, acquires) = flooded(4);
        let releases = [1, 2, 3, 4].map(|n| c.send(leader, Request::Release { session, ticket: Ticket(n) }));
        assert_eq!(c.nodes[leader].shard.counters().deferred, 6);
        if is_planned {
            c.turn(leader, Some(Input::HandOver));
        } else {
            c.isolate(leader);
        }
        c.pass_until(|c| !c.nodes[leader].shard.raft().leads());
        c.pass(Duration::from_millis(200));
        for id in acquires[1..].iter().chain(&releases[1..]) {
            match c.take(leader, *id) {
                Some(Reply::Refused(Refusal::NotLeader { .. })) => {}
                Some(Reply::Refused(Refusal::Busy { .. })) if !is_planned => {}
                other => panic!("{other:?}"),
            }
        }
    }
}

#[test]
fn a_flood_of_releases_does_not_starve_an_acquire() {
    for in_hand_min in [2, 32] {
        let mut c = Cluster::new(|config| (config.in_hand_min, config.in_hand_max) = (in_hand_min, 2));
        let (session, leader) = (c.open(), c.leader().expect("a leader"));
        for ticket in (2..60).map(Ticket) {
            c.send(leader, Request::Release { session, ticket });
        }
        let id = c.send(leader, acquire(session, 1));
        c.pass(Duration::from_secs(1));
        // Four releases were in hand, and eight may overtake.
        assert_eq!(answered(&c, leader).iter().position(|other| *other == id), Some(12));
    }
}

#[test]
fn a_retry_displaces_a_later_connection_from_a_full_queue_and_both_are_answered() {
    let mut c = Cluster::new(|config| (config.in_hand_max, config.deferred_bytes_max) = (1, 1_000));
    let leader = c.leader().expect("a leader");
    let open = |c: &mut Cluster, n: u64| {
        c.conn = ConnId(n);
        let token = SessionToken(n.into());
        c.send(leader, Request::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None })
    };
    let mut ids = Vec::from_iter((1..=20).map(|n| open(&mut c, n)));
    c.pass(Duration::from_millis(200));
    assert!(matches!(c.take(leader, ids.remove(19)), Some(Reply::Refused(Refusal::Busy { .. }))));
    ids.extend((21..=40).map(|n| open(&mut c, n)));
    let retry = open(&mut c, 20);
    c.pass(Duration::from_millis(200));
    assert!(matches!(c.take(leader, retry), Some(Reply::Opened { .. })));
    assert!(ids.iter().all(|id| c.take(leader, *id).is_some()));
}

/// A leader whose raise of the cluster version waits for the disks, and a request that depends on the version.
fn raising(version: ClusterVersion) -> (Cluster, usize, RequestId) {
    let mut c =
        Cluster::new(|config| (config.serves_from, config.begins_at) = (versions::OLD, versions::OLD));
    let leader = c.leader().expect("a leader");
    c.connect(&["cn:admin"]);
    hang_disks(&mut c);
    (0..3).for_each(|node| c.say(node, Some(version)));
    let id = c.send(leader, versions::new_request());
    c.pass(Duration::from_millis(500));
    assert_eq!(c.take(leader, id), None);
    (c, leader, id)
}

#[test]
fn a_request_that_comes_before_the_version_has_risen_waits_for_the_disks() {
    // The first raise is a command of its own, and the second comes with a leap.
    for version in [ClusterVersion::ACCOUNTS, ClusterVersion::LEAPS] {
        let (mut c, leader, id) = raising(version);
        (0..3).for_each(|node| c.unhang(node));
        c.pass(Duration::from_millis(50));
        assert!(matches!(c.take(leader, id), Some(Reply::OperatorDone { .. })));
    }
}

#[test]
fn such_a_request_is_refused_before_its_client_takes_the_leader_for_silent() {
    let (mut c, leader, id) = raising(ClusterVersion::NEWEST);
    c.pass(Duration::from_millis(1_100));
    assert!(matches!(c.take(leader, id), Some(Reply::Refused(Refusal::Busy { .. }))));
}

#[test]
fn a_session_attaches_with_new_credentials_although_the_leader_is_full() {
    let (mut c, leader, session, _) = flooded(0);
    hang_disks(&mut c);
    (1..5).for_each(|n| _ = c.send(leader, Request::Release { session, ticket: Ticket(n) }));
    c.connect(&["cn:worker"]);
    let id = c.send(leader, Request::Attach { token: SessionToken(1), session });
    c.pass(Duration::from_millis(50));
    (0..3).for_each(|node| c.unhang(node));
    c.pass(Duration::from_millis(50));
    assert!(matches!(c.take(leader, id), Some(Reply::Attached { .. })));
}
