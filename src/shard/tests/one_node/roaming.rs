//! Sessions that are kept by their tokens, through any connection.

use super::*;

const PROXIES: [ConnId; 3] = [ConnId(11), ConnId(12), ConnId(13)];
const AWAITER: ConnId = ConnId(14);

fn with_token(token: u128, request: Request) -> Request {
    Request::WithToken { token: SessionToken(token), request: Box::new(request) }
}

fn renew(sessions: &[(u128, SessionId)]) -> Request {
    Request::RenewWithTokens { sessions: sessions.iter().map(|&(n, id)| (SessionToken(n), id)).collect() }
}

/// With token 2.
fn await_of(session: SessionId, tickets: impl IntoIterator<Item = u64>) -> Request {
    with_token(2, Request::Await { session, tickets: tickets.into_iter().map(Ticket).collect() })
}

fn operate(act: OperatorAct) -> Request {
    let by = Name::new("ann").expect("a valid test value");
    Request::Operate { reason: by.clone(), by, act }
}

fn force(key: &str, epoch: u64) -> Request {
    operate(OperatorAct::ForceRelease {
        key: Key::new(key).expect("a valid test value"),
        epoch: Epoch(epoch),
    })
}

impl Node {
    pub(crate) fn open_roaming(&mut self, conn: ConnId, token: u128, ttl_ms: u32) -> SessionId {
        let open =
            Request::OpenSession { token: SessionToken(token), ttl_ms, owner: None, incarnation: None };
        match self.ask_on(conn, with_token(token, open)) {
            Reply::Opened { session, .. } => session,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn the_right_token_does_what_an_attachment_does_and_a_wrong_one_nothing() {
    let ((mut node, session), (mut attached, _)) = (tokens::with_everything(), tokens::with_everything());
    let unknown = Reply::Refused(Refusal::SessionEnded { session, cause: Cause::Forgotten });
    for request in tokens::all(session).into_iter().filter(|request| request.kind().goes_with_token()) {
        let before = node.shard.applied();
        assert_eq!(node.ask_on(PROXIES[0], with_token(2, request.clone())), unknown, "{request:?}");
        assert_eq!((node.shard.applied(), node.shard.conn_of(session)), (before, Some(CONN)));
        assert_eq!(node.ask_on(PROXIES[0], with_token(1, request.clone())), attached.ask(request));
    }
    let again = node.ask_on(PROXIES[1], with_token(1, Request::CloseSession { session }));
    assert_eq!(again, Reply::Refused(Refusal::SessionEnded { session, cause: Cause::Closed }));
}

#[test]
fn an_open_attaches_nothing_and_its_connection_counts_as_one_that_keeps_sessions() {
    let mut node = Node::start();
    let (attached, roaming) = (node.open(1, 0), node.open_roaming(PROXIES[0], 2, 0));
    assert_eq!(node.open_roaming(PROXIES[0], 1, 0), attached);
    assert_eq!([attached, roaming].map(|session| node.shard.conn_of(session)), [Some(CONN), None]);
    node.ask_on(PROXIES[1], renew(&[(2, roaming)]));
    node.ask_on(PROXIES[2], renew(&[(3, roaming)]));
    assert_eq!(PROXIES.map(|conn| node.shard.has_sessions(conn)), [true, true, false]);
    node.input(Some(Input::ConnClosed { conn: PROXIES[0] }));
    assert!(!node.shard.has_sessions(PROXIES[0]));
    let open = Request::OpenSession { token: SessionToken(4), ttl_ms: 0, owner: None, incarnation: None };
    assert!(matches!(node.ask(with_token(5, open)), Reply::Refused(Refusal::BadRequest { .. })));
}

#[test]
fn every_end_of_a_wait_is_pushed_to_the_connection_that_last_asked_and_to_the_one_that_awaits_all() {
    for end in ["grant", "timeout", "release", "cancel", "close", "slot over"] {
        let mut node = Node::start();
        let (holder, session, ticket) = (node.open(1, 0), node.open_roaming(PROXIES[0], 2, 0), Ticket(1));
        let claim = |session| {
            let mut once = once::once(session, 1, "mon");
            if let Request::OnceOnOffer { wait, .. } = &mut once {
                *wait = Wait::Millis(1_000);
            }
            once
        };
        node.ask(claim(holder));
        for conn in &PROXIES[..2] {
            assert!(matches!(node.ask_on(*conn, with_token(2, claim(session))), Reply::Queued { .. }));
        }
        assert_eq!(node.ask_on(AWAITER, await_of(session, [1])), Reply::Awaiting { ask_again: vec![] });
        match end {
            "grant" => drop(node.ask(Request::Release { session: holder, ticket })),
            "slot over" => drop(node.ask(once::finish(holder, 2, 1, 0))),
            "timeout" => node.pass(Duration::from_millis(1_100)),
            "release" => drop(node.ask_on(PROXIES[2], with_token(2, Request::Release { session, ticket }))),
            "cancel" => drop(node.ask_on(PROXIES[1], with_token(2, Request::Cancel { session, ticket }))),
            _ => drop(node.ask_on(PROXIES[2], with_token(2, Request::CloseSession { session }))),
        }
        let awaited =
            node.pushes.iter().position(|(conn, _)| *conn == AWAITER).map(|at| node.pushes.remove(at).1);
        let [(conn, push)] = &node.pushes[..] else { panic!("{end}: {:?}", node.pushes) };
        assert_eq!(awaited.as_ref(), Some(push), "{end}");
        let fits = match push {
            Push::Offered { .. } => end == "grant",
            Push::SlotOver { .. } => end == "slot over",
            Push::Finished { outcome: Outcome::TimedOut, .. } => end == "timeout",
            Push::Finished { outcome: Outcome::Cancelled, .. } => end == "release" || end == "cancel",
            Push::SessionEnded { .. } => end == "close",
            _ => false,
        };
        assert!(fits && *conn == PROXIES[1], "{end}: {push:?} to {conn}");
    }
}

#[test]
fn an_attached_connection_gets_the_end_of_a_wait_only_if_it_asked_last() {
    for last in [CONN, PROXIES[0]] {
        let mut node = Node::start();
        let (holder, session) = (node.open(1, 0), node.open(2, 0));
        node.epoch(holder, 1, "k");
        for conn in [CONN, PROXIES[0], last] {
            let wait = acquire(session, 1, "k", Wait::Forever);
            node.ask_on(conn, if conn == CONN { wait } else { with_token(2, wait) });
        }
        node.ask(Request::Release { session: holder, ticket: Ticket(1) });
        assert!(matches!(node.pushes[..], [(conn, Push::Granted { .. })] if conn == last));
    }
}

#[test]
fn renewals_keep_a_session_only_with_its_token() {
    let mut node = Node::start();
    let [kept, dead] = [1, 2].map(|token| node.open_roaming(PROXIES[0], token, 1_000));
    for n in 0..10 {
        let reply = node.ask_on(PROXIES[n % 3], renew(&[(1, kept), (1, dead)]));
        let Reply::RenewedWithTokens { refused, .. } = reply else { panic!("{reply:?}") };
        assert!(matches!(refused[..], [(session, Refusal::SessionEnded { .. })] if session == dead));
        node.pass(Duration::from_millis(300));
    }
    assert_eq!([kept, dead].map(|session| node.shard.machine().session(session).is_some()), [true, false]);
}

#[test]
fn every_renewal_names_a_lost_claim_until_it_is_released() {
    let mut node = Node::start();
    let session = node.open(1, 0);
    let lost = |node: &mut Node, token| match node.ask_on(PROXIES[0], renew(&[(token, session)])) {
        Reply::RenewedWithTokens { lost, .. } => lost,
        other => panic!("{other:?}"),
    };
    let epoch = node.epoch(session, 1, "k");
    assert_eq!(lost(&mut node, 1), []);
    node.ask(force("k", epoch));
    assert_eq!([1, 2].map(|token| lost(&mut node, token)), [vec![(session, Ticket(1))], vec![]]);
    node.restart();
    assert_eq!(lost(&mut node, 1), [(session, Ticket(1))]);
    node.ask_on(PROXIES[1], with_token(1, Request::Release { session, ticket: Ticket(1) }));
    assert_eq!(lost(&mut node, 1), []);
}

#[test]
fn an_answer_has_all_lost_claims_of_a_session_or_refuses_it_for_now() {
    let mut node = Node::start();
    let sessions = [1, 2, 3, 4].map(|token| (token, node.open(token, 0)));
    for (token, session) in &sessions[..3] {
        let key = |n| format!("{token}/{n}");
        for request in (1..=1_000).flat_map(|n| [acquire(*session, n, &key(n), Wait::No), force(&key(n), 1)])
        {
            let input = Input::Request { conn: CONN, id: RequestId(0), request };
            node.shard.handle(node.now, input, &mut Actions::default());
        }
        node.pass(Duration::from_millis(100));
    }
    let mut answer = |sessions| match node.ask(renew(sessions)) {
        Reply::RenewedWithTokens { refused, lost } => (refused, lost.len()),
        other => panic!("{other:?}"),
    };
    assert_eq!(answer(&sessions), (vec![(sessions[2].1, Refusal::Busy { retry_after_ms: 20 })], 2_000));
    assert_eq!(answer(&sessions[2..]), (vec![], 1_000));
}

#[test]
fn an_await_makes_up_for_the_ends_that_it_has_missed_and_costs_no_entry() {
    let mut node = Node::start();
    let (holder, session) = (node.open(1, 0), node.open_roaming(PROXIES[0], 2, 0));
    for (ticket, key) in [(1, "waits"), (2, "granted"), (3, "forced")] {
        node.epoch(holder, ticket, key);
        node.ask_on(PROXIES[0], with_token(2, acquire(session, ticket, key, Wait::Forever)));
    }
    node.ask(pools::on_offer(holder, 4, "mon"));
    node.ask_on(PROXIES[0], with_token(2, pools::on_offer(session, 4, "mon")));
    (2..=4).for_each(|ticket| _ = node.ask(Request::Release { session: holder, ticket: Ticket(ticket) }));
    node.ask(force("forced", 2));
    node.pushes.clear();

    let before = node.shard.applied();
    let reply = node.ask_on(AWAITER, await_of(session, 1..=5));
    // The job's turn is only an offer, and the last ticket was never used.
    assert_eq!(reply, Reply::Awaiting { ask_again: [3, 4, 5].map(Ticket).into() });
    assert!(
        matches!(node.pushes[..], [(AWAITER, Push::Granted { ticket: Ticket(2), .. })]),
        "{:?}",
        node.pushes
    );
    assert_eq!(node.shard.applied(), before);
}

#[test]
fn a_later_await_replaces_that_of_another_connection_but_not_with_a_wrong_token() {
    let mut node = Node::start();
    let (holder, session) = (node.open(1, 0), node.open_roaming(PROXIES[0], 2, 0));
    node.epoch(holder, 1, "k");
    node.ask_on(PROXIES[0], with_token(2, acquire(session, 1, "k", Wait::Forever)));
    node.ask_on(PROXIES[1], await_of(session, [1]));
    node.ask_on(PROXIES[1], await_of(session, [1]));
    node.ask_on(PROXIES[2], with_token(3, Request::Await { session, tickets: vec![Ticket(1)] }));
    assert_eq!(node.pushes, []);
    node.ask_on(PROXIES[0], await_of(session, [1]));
    assert_eq!(std::mem::take(&mut node.pushes), [(PROXIES[1], Push::AwaitedElsewhere { session })]);
    node.ask(Request::Release { session: holder, ticket: Ticket(1) });
    assert!(matches!(node.pushes[..], [(conn, Push::Granted { .. })] if conn == PROXIES[0]));
}
