//! Who has not shown the token of a session can do nothing to it or in its name: the numbers of sessions and tickets are
//! small, and anybody can guess them.

use palisade_types::write::{Change, Write};

use super::*;

/// The session in whose name a request acts. Without a rest: a new request does not compile before it has its place here
/// and, if it has one, in the table below.
fn acts_for(request: &Request) -> Option<SessionId> {
    match request {
        Request::Renew { sessions } => sessions.first().copied(),
        Request::CloseSession { session }
        | Request::Acquire { session, .. }
        | Request::Release { session, .. }
        | Request::ReleaseOverheld { session, .. }
        | Request::Cancel { session, .. }
        | Request::Await { session, .. }
        | Request::ExplainWait { session, .. }
        | Request::Downgrade { session, .. }
        | Request::Campaign { session, .. }
        | Request::Proclaim { session, .. }
        | Request::SetNote { session, .. }
        | Request::OnceOnOffer { session, .. }
        | Request::FinishRun { session, .. }
        | Request::StopRun { session, .. }
        | Request::AcquirePlace { session, .. }
        | Request::JoinPool { session, .. }
        | Request::Share { session, .. }
        | Request::Register { session, .. }
        | Request::AcquireStep { session, .. }
        | Request::Reserve { session, .. }
        | Request::Put { session, .. }
        | Request::Write { session, .. }
        | Request::Delete { session, .. } => Some(*session),
        // The token itself; what belongs to no session; and operators, who act on those of others and are put on record.
        Request::OpenSession { .. }
        | Request::Attach { .. }
        | Request::Read { .. }
        | Request::Status
        | Request::OpenSessionFor { .. }
        | Request::WithToken { .. }
        | Request::RenewWithTokens { .. }
        | Request::SetAccess { .. }
        | Request::SetLimits { .. }
        | Request::ResizePool { .. }
        | Request::SetService(_)
        | Request::ChangeReservation(_)
        | Request::UpdateJob(_)
        | Request::StandBy
        | Request::Unreached { .. }
        | Request::Operate { .. }
        | Request::OperateForced { .. }
        | Request::ClaimResource { .. }
        | Request::Watch { .. }
        | Request::Unwatch { .. } => None,
    }
}

/// Each request that acts for a session, such as would do something to what it has: it holds `held` under ticket 1, leads
/// `led` under 2, and has put `put` under 3.
pub(crate) fn all(session: SessionId) -> Vec<Request> {
    let key = |text| Key::new(text).expect("a valid test value");
    let value = || b"another".to_vec().into();
    let write = Write::new(&[], &[Change::Delete { key: "put" }]).expect("a valid test value");
    let new = palisade_types::reservation::NewReservation {
        key: key("reserved"),
        id: key("id"),
        by: key("me"),
        reason: key("why"),
        for_ms: None,
    };
    vec![
        acquire(session, 4, "free", Wait::No),
        Request::Campaign { session, ticket: Ticket(5), key: key("new"), value: value(), wait: Wait::No },
        Request::Proclaim { session, ticket: Ticket(6), leads: Ticket(2), value: value() },
        Request::Put { session, ticket: Ticket(7), key: key("put"), value: value() },
        Request::Delete { session, ticket: Ticket(8), key: key("put") },
        once::set_note(session, 11, 1, b"another", false),
        once::once(session, 12, "mon"),
        once::finish(session, 13, 12, 0),
        pools::on_offer(session, 14, "tue"),
        pools::stop(session, 15, 14),
        pools::place(session, 16, Class::Advisory, Wait::No),
        Request::Write { session, ticket: Ticket(17), write },
        shares::join(session, 18),
        shares::ask(session, 18),
        shares::register(session, 19, 7),
        acquire(session, 20, "reserved", Wait::No),
        Request::Reserve { session, holds: Ticket(20), new: Box::new(new) },
        Request::AcquireStep {
            session,
            ticket: Ticket(21),
            key: key("reserved"),
            class: Class::Advisory,
            resource: None,
            mode: Mode::Exclusive,
            wait: Wait::No,
            on_death: OnDeath::Release,
            reservation: key("id").into(),
        },
        Request::Downgrade { session, ticket: Ticket(9), holds: Ticket(1) },
        Request::Cancel { session, ticket: Ticket(10) },
        Request::Release { session, ticket: Ticket(2) },
        Request::ReleaseOverheld { session, ticket: Ticket(2) },
        Request::Await { session, tickets: vec![Ticket(3)] },
        Request::ExplainWait { session, ticket: Ticket(3), holding: Default::default() },
        Request::Renew { sessions: vec![session] },
        Request::CloseSession { session },
    ]
}

/// Whether a request was turned away for want of the token.
fn is_turned_away(reply: &Reply, of: SessionId) -> bool {
    let is_of = |refusal: &Refusal| *refusal == Refusal::NotAttached { session: of };
    match reply {
        Reply::Refused(refusal) => is_of(refusal),
        Reply::Renewed { refused } => refused.iter().any(is_of),
        _ => false,
    }
}

/// A node, and a session that has what [`all`] needs.
pub(crate) fn with_everything() -> (Node, SessionId) {
    let mut node = Node::start();
    let session = node.open(1, 0);
    assert_eq!(node.epoch(session, 1, "held"), 1);
    let (key, value) = (Key::new("led").expect("a valid test value"), b"first".to_vec().into());
    let led = node.ask(Request::Campaign { session, ticket: Ticket(2), key, value, wait: Wait::No });
    assert!(matches!(led, Reply::Granted { .. }));
    let (key, value) = (Key::new("put").expect("a valid test value"), b"first".to_vec().into());
    let put = node.ask(Request::Put { session, ticket: Ticket(3), key, value });
    assert!(matches!(put, Reply::PutDone { .. }));
    (node, session)
}

#[test]
fn without_its_token_nothing_is_done_for_a_session_by_any_request() {
    let (mut node, session) = with_everything();
    let stranger = ConnId(2);
    node.open_on(stranger, 2, 0);
    let before = node.shard.machine().digest();
    for request in all(session) {
        assert_eq!(acts_for(&request), Some(session));
        let reply = node.ask_on(stranger, request.clone());
        assert!(is_turned_away(&reply, session), "{request:?}: {reply:?}");
        assert_eq!(node.shard.machine().digest(), before, "{request:?}");
    }
    for request in all(session) {
        let reply = node.ask(request.clone());
        assert!(!matches!(reply, Reply::Refused(_)), "its owner may: {request:?}: {reply:?}");
    }
}
