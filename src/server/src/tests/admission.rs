//! Who gets in when many come at once, when the node is full, and what those who are in are told.

use palisade_types::Term;
use palisade_wire::{Errand, Push};

use super::*;

const VISIT: Option<Errand> = Some(Errand::Visit);
const KEEP: Option<Errand> = Some(Errand::Keep { within_ms: 5_000 });
const OPERATE: Option<Errand> = Some(Errand::Operate);

/// Connects and says what it comes for.
fn comes(node: &Node, errand: Option<Errand>) -> Link {
    let mut link = node.connect();
    link.stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    link.send(|out| client_hello().encode_for(errand, out));
    link
}

/// The same, and is let in.
fn enters(node: &Node, errand: Option<Errand>) -> Link {
    let mut link = comes(node, errand);
    assert_eq!(link.frame().unwrap().0, Kind::ServerHello);
    link
}

/// It is told that the node is full, and when to come again.
fn turned_away(mut link: Link) -> Option<u32> {
    let (_, _, bytes) = link.frame().unwrap();
    let (refused, until) =
        HelloRefused::decode_until(&Frames::new(&bytes).next_frame().unwrap().unwrap()).unwrap();
    assert_eq!(refused.reason, RefusedReason::Full);
    assert!(link.frame().is_none(), "closed after a refusal");
    until
}

fn opens_a_session(link: &mut Link, token: u128) {
    let token = SessionToken(token);
    let open = Request::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None };
    link.send(|out| open.encode(RequestId(1), out));
    while link.frame().unwrap().0 != Kind::Opened {}
}

#[test]
fn a_crowd_that_comes_at_once_is_let_in_and_nobody_is_closed() {
    const CROWD: usize = 2_000;
    /// Who has waited so long in the admission queue is told to come again, which happens on a slow host.
    const PATIENCE: Duration = Duration::from_millis(500);
    if sys::raise_limit(sys::Limit::Files).unwrap() < 2 * CROWD as u64 + 500 {
        return writeln!(std::io::stderr(), "SKIPPED: a crowd needs 4,500 open files").unwrap();
    }
    let node = node_with(1, 40, |c| c.base.connections_max = CROWD);
    let arrives = || (palisade_os::clock::now(), comes(&node, KEEP));
    let mut crowd: Vec<_> = (0..CROWD).map(|_| arrives()).collect();
    let mut turned_away = 0;
    for client in &mut crowd {
        while client.1.frame().unwrap().0 != Kind::ServerHello {
            assert!(palisade_os::clock::now() >= client.0 + PATIENCE, "turned away without having waited");
            *client = arrives();
            turned_away += 1;
        }
    }
    let metrics = &node.view.metrics;
    assert_eq!((metrics.accepted.get(), metrics.shed.get()), (CROWD as u64 + turned_away, turned_away));
}

#[test]
fn silent_connections_keep_nobody_out() {
    let node =
        node_with(1, 4, |c| (c.base.hello_timeout, c.base.connections_max) = (Duration::from_secs(600), 1));
    // They take the place of the only client as well.
    let mut silent: Vec<Link> = (0..5).map(|_| node.connect()).collect();
    enters(&node, VISIT);
    assert!(silent[0].frame().is_none(), "who was silent for longest has made room");
}

#[test]
fn a_full_node_turns_clients_away_and_lets_in_operators_and_peers() {
    let node = node_with(2, 1_024, |c| c.base.connections_max = 2);
    let kept = [enters(&node, KEEP), enters(&node, None)];
    assert!(turned_away(comes(&node, VISIT)).unwrap() > 0);
    assert!(turned_away(comes(&node, KEEP)).unwrap() > 0);
    assert!(turned_away(comes(&node, None)).unwrap() > 0);
    assert_eq!(node.view.metrics.told_to_come_again.get(), 3);
    enters(&node, OPERATE);
    let mut peer = node.connect();
    peer.send(|out| peer_hello(&node).encode(out));
    assert_eq!(peer.frame().unwrap().0, Kind::PeerHello);
    drop(kept);
    // Their ends are noticed in some turn soon.
    while comes(&node, VISIT).frame().unwrap().0 != Kind::ServerHello {}
}

#[test]
fn a_full_node_says_so_in_its_health() {
    let node = node(|c| c.connections_max = 2);
    node.serving();
    let warns = |link: &mut Link| {
        let (consistency, query) = (palisade_types::reply::Consistency::Stale, palisade_wire::Query::Health);
        link.send(|out| Request::Read { consistency, query }.encode(RequestId(1), out));
        let (.., bytes) = std::iter::from_fn(|| link.frame()).find(|frame| frame.1 == RequestId(1)).unwrap();
        String::from_utf8_lossy(&bytes).contains("connection limit")
    };
    let mut first = enters(&node, KEEP);
    assert!(!warns(&mut first));
    assert!(warns(&mut enters(&node, KEEP)));
}

#[test]
fn on_a_full_node_a_client_with_a_session_takes_the_place_of_a_visitor() {
    let node = node(|c| c.connections_max = 2);
    node.serving();
    let mut owner = enters(&node, VISIT);
    opens_a_session(&mut owner, 7);
    let mut visitor = enters(&node, VISIT);
    let mut keeper = enters(&node, KEEP);
    while visitor.frame().is_some() {}
    assert!(turned_away(comes(&node, KEEP)).is_some(), "all that are in have sessions by now");
    for link in [&mut owner, &mut keeper] {
        link.send(|out| Request::Status.encode(RequestId(2), out));
        while link.frame().unwrap().0 != Kind::StatusIs {}
    }
}

#[test]
fn what_a_client_has_sent_behind_its_hello_is_answered() {
    let node = node(|_| ());
    let mut link = node.connect();
    link.send(|out| {
        client_hello().encode(out);
        Request::Status.encode(RequestId(1), out);
        Request::Status.encode(RequestId(2), out);
    });
    let kinds = [0; 3].map(|_| link.frame().unwrap().0);
    assert_eq!(kinds, [Kind::ServerHello, Kind::StatusIs, Kind::StatusIs]);
}

#[test]
fn clients_are_told_of_a_new_leader() {
    let node = node_of(2, |_| ());
    let mut peer = node.connect();
    peer.send(|out| peer_hello(&node).encode(out));
    assert_eq!(peer.frame().unwrap().0, Kind::PeerHello);
    let mut client = enters(&node, VISIT);
    // The other node says that it leads, until this one has come to life and believes it.
    let append = |term| palisade_raft::Append {
        term: Term(term),
        prev_term: Term(0),
        prev_index: palisade_types::LogIndex(0),
        commit: palisade_types::LogIndex(0),
        leader_commit: palisade_types::LogIndex(0),
        promise: Duration::ZERO,
        round: 0,
        blocks: Vec::new(),
    };
    let mut leads = |term| {
        let mut body = Vec::new();
        palisade_shard::peer_codec::encode(
            ShardId(0),
            &palisade_raft::Message::Append(append(term)),
            &mut body,
        );
        peer.send(|out| palisade_wire::encode_peer(out, &[&body]));
    };
    let pushed = loop {
        leads(1_000);
        client.send(|out| Request::Status.encode(RequestId(1), out));
        let (kind, _, bytes) = client.frame().unwrap();
        if kind == Kind::PushLeaderChanged {
            break Push::decode(&Frames::new(&bytes).next_frame().unwrap().unwrap()).unwrap();
        }
        assert_eq!(kind, Kind::StatusIs);
    };
    assert_eq!(pushed, Push::LeaderChanged { leader: Some(NodeId(2)), term: Term(1_000) });
}

/// Sends a request, and returns the kind of its answer.
fn asks(link: &mut Link, request: &Request) -> Kind {
    link.send(|out| request.encode(RequestId(2), out));
    loop {
        let kind = link.frame().unwrap().0;
        if kind.group() == palisade_wire::Group::Reply {
            return kind;
        }
    }
}

#[test]
fn standbys_make_room_for_clients_and_are_counted_apart() {
    let node = node_with(1, 40, |c| c.base.connections_max = 2);
    let [mut first, mut second] = [(); 2].map(|()| enters(&node, Some(Errand::StandBy)));
    assert_eq!(turned_away(comes(&node, Some(Errand::StandBy))), Some(30_000));
    // The second is used, and the first is used and stands by again.
    for link in [&mut first, &mut second] {
        asks(link, &Request::Unwatch { watch: 1 });
    }
    assert_eq!(turned_away(comes(&node, VISIT)), Some(1_000));
    assert_eq!(asks(&mut first, &Request::StandBy), Kind::LeaderIs);
    assert_eq!(asks(&mut first, &Request::Status), Kind::StatusIs);
    let _visitor = enters(&node, VISIT);
    let (_, _, last) = std::iter::from_fn(|| first.frame()).last().unwrap();
    let last = Push::decode(&Frames::new(&last).next_frame().unwrap().unwrap()).unwrap();
    assert_eq!(last, Push::Dismissed { retry_after_ms: 30_000 });
    let m = &node.view.metrics;
    let counts = [&m.client_handshakes, &m.standbys_shed, &m.told_to_come_again, &m.shed];
    assert_eq!(counts.map(|metric| metric.get()), [5, 2, 1, 1]);
}
