//! Requests that carry their session's token, at leaders that are new, deposed or not yet upgraded, and under names.

use palisade_types::Cause;
use palisade_types::access::Limit;

use super::access::{all_for, is_not_allowed};
use super::roll::{change_leader, risen};
use super::*;

const TOKEN: SessionToken = SessionToken(1);

pub(crate) fn with_token(request: Request) -> Request {
    let token = match request {
        Request::OpenSession { token, .. } | Request::OpenSessionFor { token, .. } => token,
        _ => TOKEN,
    };
    Request::WithToken { token, request: Box::new(request) }
}

fn renew(session: SessionId) -> Request {
    Request::RenewWithTokens { sessions: vec![(TOKEN, session)] }
}

const RENEWED: Reply = Reply::RenewedWithTokens { refused: Vec::new(), lost: Vec::new() };

impl Cluster {
    /// Delivers the next message.
    fn step(&mut self) {
        let (from, to, message) = self.wire.pop_front().expect("a message");
        self.turn(to, Some(Input::Peer { from: NodeId(from as u32 + 1), message }));
    }
}

#[test]
fn a_lock_cycle_is_two_entries_and_no_round() {
    let mut c = risen(|_| ());
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    let spent = |c: &Cluster| (c.nodes[leader].shard.applied().0, c.nodes[leader].shard.counters().rounds);
    let (entries, rounds) = spent(&c);
    c.conn = ConnId(2);
    assert!(matches!(c.ask(leader, with_token(acquire(session, 1))), Reply::Granted { .. }));
    c.ask(leader, with_token(Request::Release { session, ticket: Ticket(1) }));
    assert_eq!(spent(&c), (entries + 2, rounds));
    assert_eq!((c.ask(leader, renew(session)), spent(&c)), (RENEWED, (entries + 2, rounds + 1)));
}

#[test]
fn a_new_leader_that_has_not_applied_an_open_serves_that_session() {
    let mut c = risen(|_| ());
    let old = c.leader().expect("a leader");
    let id = c.send(
        old,
        with_token(Request::OpenSession { token: TOKEN, ttl_ms: 0, owner: None, incarnation: None }),
    );
    let session = loop {
        match c.take(old, id) {
            Some(Reply::Opened { session, .. }) => break session,
            _ => c.step(),
        }
    };
    c.wire.clear();
    c.isolate(old);
    let elected =
        |c: &Cluster| (0..3).find(|n| *n != old && c.nodes[*n].shard.leader() == Some(NodeId(*n as u32 + 1)));
    while elected(&c).is_none() {
        c.wire.retain(|(from, to, _)| *from != old && *to != old);
        if c.wire.is_empty() {
            c.now = c.now + Duration::from_millis(10);
            (0..3).for_each(|at| c.turn(at, None));
        } else {
            c.step();
        }
    }
    let new = elected(&c).expect("a leader");
    assert!(c.nodes[new].shard.machine().session(session).is_none());
    let ids = [c.send(new, with_token(acquire(session, 1))), c.send(new, renew(session))];
    c.pass(Duration::from_millis(100));
    assert!(matches!(c.take(new, ids[0]), Some(Reply::Granted { .. })));
    assert_eq!(c.take(new, ids[1]), Some(RENEWED));
}

#[test]
fn a_deposed_leader_neither_renews_a_session_nor_calls_one_ended() {
    let mut c = risen(|_| ());
    let (known, old) = (c.open(), c.leader().expect("a leader"));
    let unknown = SessionId { opened: Revision(1_000), ..known };
    c.isolate(old);
    let ids =
        [renew(known), renew(unknown), with_token(acquire(unknown, 1))].map(|request| c.send(old, request));
    c.pass(Duration::from_secs(3));
    for id in ids {
        assert!(matches!(c.take(old, id), Some(Reply::Refused(Refusal::NotLeader { .. }))));
    }
}

#[test]
fn only_the_first_renewal_under_each_leadership_is_logged() {
    let mut c = risen(|_| ());
    let session = c.open();
    for _ in 0..2 {
        let leader = change_leader(&mut c);
        c.pass(Duration::from_millis(100));
        assert!(!c.nodes[leader].shard.machine().is_heard(session));
        let before = c.nodes[leader].shard.applied();
        for _ in 0..2 {
            assert_eq!(c.ask(leader, renew(session)), RENEWED);
            assert!(c.nodes[leader].shard.machine().is_heard(session));
            assert_eq!(c.nodes[leader].shard.applied(), before.next());
        }
    }
}

#[test]
fn a_session_whose_end_is_appended_is_not_renewed() {
    let mut c = risen(|_| ());
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    let before = c.send(leader, renew(session));
    c.send(leader, with_token(Request::CloseSession { session }));
    let behind = c.send(leader, renew(session));
    c.pass(Duration::from_millis(20));
    for id in [before, behind] {
        let Some(Reply::RenewedWithTokens { refused, .. }) = c.take(leader, id) else { panic!("no answer") };
        assert!(matches!(
            refused[..],
            [(_, Refusal::Busy { .. } | Refusal::SessionEnded { cause: Cause::Closed, .. })]
        ));
    }
}

#[test]
fn a_named_caller_takes_an_anonymous_session_over_and_others_are_then_refused() {
    for by_renewal in [false, true] {
        let mut c = risen(|_| ());
        let (session, leader) = (c.open(), c.leader().expect("a leader"));
        c.apply(vec![all_for("cn:a"), all_for("cn:b")], vec![]);
        c.connect(&["cn:a"]);
        match by_renewal {
            true => assert_eq!(c.ask(leader, renew(session)), RENEWED),
            false => assert!(matches!(c.ask(leader, with_token(acquire(session, 1))), Reply::Granted { .. })),
        }
        let shard = &c.nodes[leader].shard;
        assert_eq!(shard.machine().owner_of(session).expect("an owner").name().as_str(), "cn:a");
        assert_eq!(shard.conn_of(session), Some(CONN));
        for conn in [CONN, c.connect(&["cn:b"])] {
            c.conn = conn;
            assert!(is_not_allowed(&c.ask(leader, with_token(Request::CloseSession { session }))));
            let Reply::RenewedWithTokens { refused, .. } = c.ask(leader, renew(session)) else { panic!() };
            assert!(matches!(&refused[..], [(of, refusal)] if *of == session && refusal.is_not_allowed()));
        }
    }
}

#[test]
fn callers_whose_certificates_differ_in_other_names_do_not_keep_each_other_out() {
    let mut c = risen(|_| ());
    let conns = [c.connect(&["cn:a", "dns:one"]), c.connect(&["cn:a", "dns:two"]), c.connect(&["cn:a"])];
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    let ids = conns.map(|conn| {
        c.conn = conn;
        c.send(leader, with_token(acquire(session, 1)))
    });
    c.pass(Duration::from_millis(20));
    assert!(ids.into_iter().all(|id| matches!(c.take(leader, id), Some(Reply::Granted { .. }))));
}

#[test]
fn a_rate_counts_commands_and_stops_no_renewal_or_release() {
    let (mut c, mut limit) = (risen(|_| ()), Limit::default());
    (limit.who, limit.bounds.requests_per_second) = (vec!["*".to_owned()], Some(2));
    let (_, session) = (c.connect(&["cn:a"]), c.open());
    c.apply(vec![all_for("cn:a")], vec![limit]);
    c.connect(&["cn:a"]);
    let is_busy = |reply| matches!(reply, Reply::Refused(Refusal::Busy { .. }));
    assert_eq!(
        [1, 2, 3].map(|n| is_busy(c.ask_leader(with_token(acquire(session, n))))),
        [false, false, true]
    );
    assert_eq!(c.ask_leader(renew(session)), RENEWED);
    assert!(!is_busy(c.ask_leader(with_token(Request::Release { session, ticket: Ticket(1) }))));
}
