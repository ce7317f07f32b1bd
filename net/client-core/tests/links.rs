//! Connections: finding the leader, leaving who is silent, and reads.

use std::time::Duration;

use palisade_client_core::{
    CallRequest, CoreConfig, Driven, Event, Input, LinkError, NoEndpoints, Output, Query, ReadFrom, Router,
};
use palisade_types::reply::{Consistency, NodeStatus, ReadMark};
use palisade_types::{
    ClusterId, ClusterVersion, Explain, LogIndex, NodeId, Refusal, Reply, Revision, Term, Time,
};
use palisade_wire::{HelloRefused, RefusedReason, Request, Wait};

use crate::kit::{CLUSTER, World, endpoint, key, refused};

const TTL: u64 = 30_000;

fn locks() -> Reply {
    let read = ReadMark { consistency: Consistency::Linearizable, revision: Revision(4) };
    Reply::Locks { read, rows: vec![], more: false }
}

fn page() -> Query {
    Query::ListLocks { after: None, rows: 10 }
}

fn list() -> CallRequest {
    CallRequest::Read { query: page(), from: ReadFrom::Leader }
}

fn asked(consistency: Consistency) -> Request {
    Request::Read { consistency, query: page() }
}

fn down(w: &World) -> &LinkError {
    let Some(Output::Down { error, .. }) = w.log.last() else { panic!("{:?}", w.log) };
    error
}

#[test]
fn a_client_without_endpoints_is_refused_and_one_with_nothing_to_do_does_not_connect() {
    assert!(matches!(Router::new(CoreConfig::new(vec![]), 1, Time::ZERO), Err(NoEndpoints)));
    let mut w = World::new();
    w.advance(10_000);
    assert_eq!(w.dials, []);
    assert_eq!(w.core.next_deadline(), Time::FAR);
}

#[test]
fn a_hint_is_followed_at_once() {
    let mut w = World::new();
    w.core.call(w.now, list());
    let start = w.now;
    let first = w.await_dial();
    let leader = first % 3 + 1;
    assert_eq!(w.greet(Some(leader)), first);
    assert_eq!(w.greet(Some(leader)), leader);
    assert_eq!(w.now, start);
    assert_eq!(w.request().1, asked(Consistency::Linearizable));
}

#[test]
fn without_a_leader_the_nodes_are_asked_in_turn_with_growing_pauses() {
    let mut w = World::new();
    w.core.call(w.now, list());
    let mut nodes = Vec::new();
    for _ in 0..30 {
        nodes.push(w.greet(None));
    }
    for three in nodes.chunks(3) {
        assert!([1, 2, 3].iter().all(|n| three.contains(n)), "{nodes:?}");
    }
    let pauses: Vec<Duration> = w.dials.windows(2).map(|two| two[1].0.since(two[0].0)).collect();
    // A node tells of a new leader, so the client waits there for up to four elections, before its pause.
    assert!(pauses[0] <= Duration::from_secs(1), "{pauses:?}");
    let (least, most) = (Duration::from_secs(2), Duration::from_millis(4_510));
    assert!(pauses[20..].iter().all(|p| (least..most).contains(p)), "{pauses:?}");
    assert!(pauses[20..].windows(2).any(|two| two[0] != two[1]), "no jitter: {pauses:?}");
}

#[test]
fn nodes_that_hint_at_each_other_are_not_asked_without_end() {
    let mut w = World::new();
    w.core.call(w.now, list());
    let start = w.now;
    for _ in 0..40 {
        let node = w.await_dial();
        w.greet(Some(node % 3 + 1));
    }
    assert!(w.now.since(start) > Duration::from_secs(2));
}

#[test]
fn a_hint_at_a_server_that_has_just_failed_is_not_followed_at_once() {
    let mut w = World::new();
    w.open(TTL);
    w.cut();
    // The link may merely have broken, so the leader gets one attempt.
    assert_eq!(w.await_dial(), 1);
    w.fail_dial();
    assert_ne!(w.greet(Some(1)), 1);
    let told = w.now;
    w.await_dial();
    assert!(w.now.since(told) >= Duration::from_secs(1), "{:?}", w.dials);
}

#[test]
fn the_other_nodes_are_learnt_from_the_first() {
    let mut w = World::with(CoreConfig::new(vec![endpoint(2)]));
    w.core.call(w.now, list());
    assert_eq!(w.greet(Some(3)), 2);
    assert_eq!(w.greet(Some(3)), 3);
    let mut seen = Vec::new();
    w.cut();
    for _ in 0..3 {
        seen.push(w.await_dial());
        w.fail_dial();
    }
    seen.sort_unstable();
    assert_eq!(seen, [1, 2, 3]);
}

#[test]
fn a_silent_server_is_left_while_it_owes_an_answer_and_only_then() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    w.advance(9_000);
    assert!(w.link.is_some(), "it owes nothing");
    w.acquire(handle, Wait::Forever);
    w.acquire_request();
    w.advance(1_999);
    assert!(w.link.is_some());
    w.advance(1);
    assert_eq!(*down(&w), LinkError::Silent);
    w.connect(2);
    w.reattach(session, 30_000);
    w.acquire_request();
}

#[test]
fn a_server_has_more_time_when_this_process_was_held_up_itself_but_not_for_ever() {
    let mut w = World::new();
    w.core.call(w.now, list());
    w.await_dial();
    w.accept();
    let mut late = 0;
    while w.link.is_some() {
        // The greeting may lie unread.
        w.now = w.core.next_deadline() + Duration::from_millis(400);
        w.input(Input::Tick);
        late += 1;
    }
    assert_eq!((down(&w), late), (&LinkError::Timeout, 4));
}

#[test]
fn a_server_that_answers_others_but_never_one_is_left_in_the_end() {
    let mut w = World::new();
    w.core.call(w.now, list());
    w.connect(1);
    w.request();
    for _ in 0..9 {
        w.advance(1_000);
        let query = Query::Describe { key: key("k") };
        w.core.call(w.now, CallRequest::Read { query, from: ReadFrom::Leader });
        let (id, _) = w.request();
        w.reply(id, refused(Refusal::BadRequest { reason: "no".into() }));
    }
    assert!(w.link.is_some());
    w.advance(1_000);
    assert_eq!(*down(&w), LinkError::Silent);
}

#[test]
fn a_connection_that_is_not_made_or_not_greeted_in_time_is_given_up() {
    let mut w = World::new();
    w.core.call(w.now, list());
    w.await_dial();
    w.advance(1_000);
    assert_eq!(*down(&w), LinkError::Timeout);
    w.await_dial();
    w.accept();
    assert_eq!(w.greetings.len(), 1);
    w.advance(1_000);
    assert_eq!(*down(&w), LinkError::Timeout);
    assert_eq!(w.log.len(), 2);
}

#[test]
fn a_server_that_will_not_talk_is_reported_and_the_next_one_asked() {
    let mut w = World::new();
    w.core.call(w.now, list());
    let first = w.await_dial();
    w.accept();
    let (reason, text) = (RefusedReason::Version, "this node speaks protocol versions 1 to 11");
    let mut bytes = Vec::new();
    HelloRefused { reason, text: text.into() }.encode(&mut bytes);
    w.bytes(&bytes);
    let text = text.hint("that node is too old, so upgrade it to 0.2.0 first");
    assert_eq!(*down(&w), LinkError::Refused { reason, text });
    assert_ne!(w.await_dial(), first);
}

#[test]
fn another_cluster_is_not_mistaken_for_the_one_meant_or_the_one_seen_first() {
    let mut config = CoreConfig::new(vec![endpoint(1)]);
    config.cluster = Some(ClusterId(5));
    let mut w = World::with(config);
    w.core.call(w.now, list());
    w.greet(Some(1));
    assert_eq!(*down(&w), LinkError::OtherCluster);
    assert_eq!(w.greetings[0].cluster, Some(ClusterId(5)));

    let mut w = World::new();
    w.open(TTL);
    w.cut();
    let node = w.await_dial();
    w.accept();
    assert_eq!(w.greetings.last().unwrap().cluster, Some(CLUSTER));
    let mut hello = World::hello(node, Some(node));
    hello.cluster = ClusterId(6);
    let mut bytes = Vec::new();
    hello.encode(&mut bytes);
    w.bytes(&bytes);
    assert_eq!(*down(&w), LinkError::OtherCluster);
}

#[test]
fn what_is_not_the_protocol_ends_the_connection() {
    for garbage in [&b"HTTP/1.1 400 Bad Request\r\n"[..], &[0xff; 64]] {
        let mut w = World::new();
        w.core.call(w.now, list());
        w.await_dial();
        w.accept();
        w.bytes(garbage);
        assert!(matches!(down(&w), LinkError::Protocol(_)));
    }
    let mut w = World::new();
    w.core.call(w.now, list());
    w.connect(1);
    let (id, _) = w.request();
    w.reply(id, crate::kit::renewed());
    assert!(matches!(down(&w), LinkError::Protocol(_)), "an answer to another question");
    w.connect(1);
    let (id, _) = w.request();
    w.reply(id, locks());
    w.reply(id, locks());
    assert!(matches!(down(&w), LinkError::Protocol(_)), "two answers to one question");
}

#[test]
fn frames_may_arrive_byte_by_byte() {
    let mut w = World::new();
    let call = w.core.call(w.now, list());
    let node = w.await_dial();
    w.accept();
    let mut bytes = Vec::new();
    World::hello(node, Some(node)).encode(&mut bytes);
    bytes.iter().for_each(|byte| w.bytes(&[*byte]));
    let (id, _) = w.request();
    let mut bytes = Vec::new();
    palisade_wire::encode_reply(&locks(), id, &mut bytes);
    bytes.iter().for_each(|byte| w.bytes(&[*byte]));
    assert_eq!(w.take_events(), [Event::CallDone { call, result: Ok(Box::new(locks())) }]);
}

#[test]
fn a_read_is_repeated_while_it_is_refused_for_now_and_reported_when_it_is_refused_for_good() {
    let mut w = World::new();
    let call = w.core.call(w.now, list());
    w.connect(1);
    let (id, _) = w.request();
    w.reply(id, refused(Refusal::Busy { retry_after_ms: 100 }));
    w.advance(99);
    w.no_request();
    w.advance(102);
    let (id, _) = w.request();
    w.reply(id, refused(Refusal::NotLeader { leader: Some(NodeId(2)) }));
    assert_eq!(w.greet(Some(2)), 2);
    let (id, _) = w.request();
    w.cut();
    w.connect(3);
    let (again, _) = w.request();
    assert_ne!(id, again);
    let bad = Refusal::BadRequest { reason: "rows".into() };
    w.reply(again, refused(bad.clone()));
    assert_eq!(w.take_events(), [Event::CallDone { call, result: Err(bad) }]);
    assert!(w.core.is_idle());
}

#[test]
fn a_call_that_there_is_no_room_for_is_reported_and_not_mistaken_for_an_outage() {
    let mut w = World::new();
    let call = w.core.call(w.now, list());
    w.connect(1);
    let (id, _) = w.request();
    let full = Refusal::QuotaExceeded { what: "the log".to_string(), limit: 1 };
    w.reply(id, refused(full.clone()));
    assert_eq!(w.take_events(), [Event::CallDone { call, result: Err(full) }]);
    assert!(w.core.is_idle());
}

#[test]
fn a_dropped_read_is_not_reported() {
    let mut w = World::new();
    let call = w.core.call(w.now, list());
    w.connect(1);
    let (id, _) = w.request();
    w.core.drop_call(call);
    assert!(w.core.is_idle());
    w.reply(id, locks());
    w.no_event();
    w.no_request();
}

#[test]
fn any_node_answers_for_its_own_status_and_the_rest_waits_for_the_leader() {
    let mut w = World::new();
    let call = w.core.call(w.now, CallRequest::Status);
    let first = w.await_dial();
    let leader = first % 3 + 1;
    w.greet(Some(leader));
    w.core.call(w.now, list());
    let (id, request) = w.request();
    assert_eq!(request, Request::Status);
    w.no_request();
    let status = NodeStatus {
        node: NodeId(first),
        role: "follower".to_string(),
        term: Term(1),
        leader: Some(NodeId(leader)),
        last: LogIndex(1),
        durable: LogIndex(1),
        commit: LogIndex(1),
        applied: LogIndex(1),
        sessions: 0,
        keys: 0,
        log_bytes: 0,
        snapshot: LogIndex(0),
        boot: 1,
        cluster: None,
        version: ClusterVersion::FIRST,
        supports: ClusterVersion::FIRST,
    };
    let status = Reply::Status(Box::new(status));
    w.reply(id, status.clone());
    assert_eq!(w.take_events(), [Event::CallDone { call, result: Ok(Box::new(status)) }]);
    assert_eq!(w.greet(Some(leader)), leader);
    assert_eq!(w.request().1, asked(Consistency::Linearizable));
}

/// U17: a crowd whose leader died does not come back in step.
#[test]
fn clients_of_a_leader_that_died_spread_their_retries() {
    let clients = 300;
    let mut retries: Vec<Vec<Duration>> = vec![Vec::new(); 12];
    for seed in 0..clients {
        let mut w = World::new();
        w.core = Router::new(CoreConfig::new((1..=3).map(endpoint).collect()), seed, w.now).unwrap();
        w.core.call(w.now, list());
        w.connect(1);
        let died = w.now;
        w.cut();
        for nth in &mut retries {
            w.greet(None);
            nth.push(w.dials.last().unwrap().0.since(died));
        }
    }
    for (nth, times) in retries.iter_mut().enumerate().skip(3) {
        times.sort();
        let in_step = |from: &Duration| {
            times.iter().filter(|t| (*from..*from + Duration::from_millis(5)).contains(*t)).count()
        };
        let busiest = times.iter().map(in_step).max().unwrap();
        assert!(busiest < clients as usize / 4, "retry {nth}: {busiest} of {clients} within 5 ms");
    }
}

#[test]
fn a_reconnect_goes_to_the_same_node_at_once_and_keeps_the_session_and_its_wait() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    let (_, ticket) = w.queued(handle, session, Wait::Forever);
    let (old, (_, leader)) = (w.link.unwrap(), w.dials.last().cloned().unwrap());
    // The second is about a connection that is gone.
    for _ in 0..2 {
        w.core.reconnect(w.now, old);
        w.run();
    }
    assert_eq!(w.dials.last(), Some(&(w.now, leader)));
    let node = w.await_dial();
    w.greet(Some(node));
    w.reattach(session, TTL as u32);
    assert_eq!(w.acquire_request().1, ticket);
}

#[test]
fn a_token_is_shown_in_one_hello_only() {
    let mut w = World::new();
    w.core.call(w.now, list());
    w.core.show_token(b"secret");
    w.greet(None);
    w.greet(None);
    assert_eq!(w.greetings[0].credentials, b"secret");
    assert_eq!(w.greetings[1].credentials, b"");
}

#[test]
fn a_node_that_has_made_a_handshake_gets_longer_to_greet_but_not_for_ever() {
    let mut w = World::new();
    w.core.call(w.now, list());
    w.await_dial();
    w.accept();
    w.core.secured(w.now, w.link.unwrap());
    w.advance(3_999);
    assert_eq!(w.log, []);
    w.advance(1);
    assert_eq!(down(&w), &LinkError::Timeout);
}

#[test]
fn a_client_with_a_session_stays_in_a_queue_until_a_sign_of_life_is_overdue_and_keeps_half_of_its_lease() {
    let all = [200, 2_000, 6_000];
    for (ttl_ms, signs, leaves_ms) in [
        (None, 1, 1_000..=1_000),
        (Some(600_000), 1, 3_600..=3_600),
        (Some(600_000), 2, 9_000..=9_000),
        (Some(600_000), 3, 21_000..=21_000),
        (Some(20_000), 3, 12_000..=13_000),
    ] {
        let mut w = World::new();
        if let Some(ttl_ms) = ttl_ms {
            w.open(ttl_ms);
            w.cut();
        }
        w.core.call(w.now, list());
        w.await_dial();
        w.accept();
        let (link, mut ms) = (w.link.unwrap(), 0);
        while w.link == Some(link) {
            if all[..signs].contains(&ms) {
                w.core.queued(w.now, link);
            }
            w.advance(100);
            ms += 100;
        }
        assert!(leaves_ms.contains(&ms), "{ms} ms with {ttl_ms:?} and {signs} signs");
    }
}

/// The next node that is dialed, apart from node 1, which refuses connections.
fn next_but_the_dead(w: &mut World) -> u32 {
    loop {
        match w.await_dial() {
            1 => w.fail_dial(),
            node => return node,
        }
    }
}

#[test]
fn a_node_that_was_too_busy_to_greet_is_dialed_at_once_when_it_has_become_the_leader_but_not_twice() {
    let mut w = World::new();
    w.open(30_000);
    w.cut();
    let busy = next_but_the_dead(&mut w);
    w.accept();
    assert_ne!(next_but_the_dead(&mut w), busy);
    let told_at = w.now;
    w.greet(Some(busy));
    assert_eq!((w.await_dial(), w.now), (busy, told_at));

    // Now it has failed as the leader, so its successor is awaited.
    w.fail_dial();
    assert_ne!(w.await_dial(), busy);
    w.greet(Some(busy));
    w.advance(500);
    assert!(w.link.is_some() && w.dialed.is_none());
}

#[test]
fn an_attempt_that_one_lease_cut_short_is_repeated_for_the_next_lease() {
    let mut repeated = 0;
    for ttl_ms in (2_000..4_000).step_by(97) {
        let mut w = World::new();
        w.open(ttl_ms);
        w.begin_open(60_000);
        let (id, _) = w.request();
        w.opened(id, crate::kit::session_id(999), 60_000);
        w.cut();
        let mut before = None;
        while !w.take_events().iter().any(|event| matches!(event, Event::SessionLost { .. })) {
            before = w.dialed.clone();
            w.advance(1);
        }
        let Some((link, address)) = w.dialed.clone().filter(|_| w.dialed == before) else { continue };
        w.advance(100);
        assert!(w.dialed.is_some_and(|next| next.0 != link && next.1 == address), "{ttl_ms}");
        repeated += 1;
    }
    assert!(repeated > 0);
}
