//! Puts, deletes and guarded writes: done once, whatever the connection does.

use palisade_client_core::{
    CallRequest, Event, LostReason, Query, ReadFrom, SessionHandle, WriteId, WriteSpec,
};
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::write::{Change, Write};
use palisade_types::{
    Cause, Key, Mutant, Mutants, NodeId, Outcome, Refusal, Reply, RequestId, Revision, SessionId, Ticket,
};
use palisade_wire::{Push, Request};

use crate::kit::{World, blind_refusals, refused, session_id};

const TTL: u64 = 30_000;

fn key() -> Key {
    Key::new("svc/a").unwrap()
}

fn put(w: &mut World, handle: SessionHandle, value: &[u8]) -> WriteId {
    w.core.write(w.now, handle, WriteSpec::Put { key: key(), value: value.into() })
}

/// The put that is asked next.
fn put_request(w: &mut World) -> (RequestId, Ticket, Vec<u8>) {
    match w.request() {
        (id, Request::Put { ticket, value, .. }) => (id, ticket, value.to_vec()),
        (_, other) => panic!("{other:?}"),
    }
}

fn done(session: SessionId, ticket: Ticket) -> Reply {
    Reply::PutDone { session, ticket, revision: Revision(9) }
}

fn finished(ticket: Ticket, outcome: Outcome) -> Reply {
    refused(Refusal::TicketFinished { ticket, outcome })
}

fn leader_read(query: Query) -> CallRequest {
    CallRequest::Read { query, from: ReadFrom::Leader }
}

fn asked(query: Query) -> Request {
    Request::Read { consistency: Consistency::Linearizable, query }
}

#[test]
fn a_put_made_early_is_sent_when_its_session_is_open_and_reported_when_it_is_done() {
    let mut w = World::new();
    let handle = w.begin_open(TTL);
    let write = put(&mut w, handle, b"v");
    w.connect(1);
    let (id, _) = w.request();
    w.no_request();
    w.opened(id, session_id(5), 30_000);
    let (id, ticket, value) = put_request(&mut w);
    assert_eq!((ticket, value), (Ticket(1), b"v".to_vec()));
    w.take_events();
    w.reply(id, done(session_id(5), ticket));
    assert_eq!(w.take_events(), [Event::WriteDone { write, result: Ok(()) }]);
    w.no_request();
}

#[test]
fn a_put_whose_answer_got_lost_is_repeated_under_its_ticket_and_known_to_be_done() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    let write = put(&mut w, handle, b"v");
    let (_, ticket, _) = put_request(&mut w);
    w.cut();
    w.connect(2);
    w.reattach(session, 30_000);
    let (id, again, value) = put_request(&mut w);
    assert_eq!((again, value), (ticket, b"v".to_vec()));
    w.reply(id, finished(ticket, Outcome::Done));
    assert_eq!(w.take_events(), [Event::WriteDone { write, result: Ok(()) }]);
    w.no_request();
}

#[test]
fn a_put_whose_refusal_got_lost_is_asked_anew_under_a_new_ticket() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    let write = put(&mut w, handle, b"v");
    let (_, ticket, _) = put_request(&mut w);
    w.cut();
    w.connect(2);
    w.reattach(session, 30_000);
    let (id, ..) = put_request(&mut w);
    w.reply(id, finished(ticket, Outcome::Refused));
    w.advance(200);
    let (id, again, _) = put_request(&mut w);
    assert_eq!(again, Ticket(ticket.0 + 1));
    w.reply(id, done(session, again));
    assert_eq!(w.take_events(), [Event::WriteDone { write, result: Ok(()) }]);
}

#[test]
fn a_busy_server_is_asked_again_and_an_interrupted_put_repeated_at_the_new_leader() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    put(&mut w, handle, b"v");
    let (id, ticket, _) = put_request(&mut w);
    w.reply(id, refused(Refusal::Busy { retry_after_ms: 50 }));
    w.no_request();
    w.advance(200);
    let (id, again, _) = put_request(&mut w);
    assert_eq!(again, ticket);
    w.reply(id, refused(Refusal::Interrupted { leader: Some(NodeId(2)) }));
    assert_eq!(w.greet(Some(2)), 2);
    w.reattach(session, 30_000);
    assert_eq!(put_request(&mut w).1, ticket);
}

#[test]
fn a_refused_put_says_why_and_its_ticket_is_finished() {
    for refusal in [
        Refusal::OwnedByOther { session: session_id(77), owner: None },
        Refusal::SessionFull { what: "keys".to_string(), limit: 1000 },
        Refusal::QuotaExceeded { what: "state".to_string(), limit: 1 },
    ] {
        let mut w = World::new();
        let (handle, session) = w.open(TTL);
        let write = put(&mut w, handle, b"v");
        let (id, ticket, _) = put_request(&mut w);
        w.reply(id, refused(refusal.clone()));
        assert_eq!(w.take_events(), [Event::WriteDone { write, result: Err(refusal) }]);
        let (id, request) = w.request();
        assert_eq!(request, Request::Release { session, ticket });
        w.reply(id, Reply::Finished { session, ticket, outcome: Outcome::Refused });
        w.no_request();
        w.no_event();
    }
}

#[test]
fn a_put_nobody_waits_for_is_given_up_before_the_next_one_and_never_reported() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    let old = put(&mut w, handle, b"old");
    let (_, ticket, _) = put_request(&mut w);
    w.core.drop_write(w.now, old);
    assert_eq!(w.request().1, Request::Release { session, ticket });
    put(&mut w, handle, b"new");
    w.cut();
    w.connect(1);
    w.reattach(session, 30_000);
    let (id, request) = w.request();
    assert_eq!(request, Request::Release { session, ticket });
    w.reply(id, Reply::Finished { session, ticket, outcome: Outcome::Done });
    assert_eq!(put_request(&mut w).2, b"new");
    w.no_event();
    let unsent = w.begin_open(TTL);
    let write = put(&mut w, unsent, b"never sent");
    w.core.drop_write(w.now, write);
    w.no_event();
}

#[test]
fn a_delete_is_done_whether_or_not_the_key_was_there() {
    for existed in [true, false] {
        let mut w = World::new();
        let (handle, session) = w.open(TTL);
        let write = w.core.write(w.now, handle, WriteSpec::Delete { key: key() });
        let (id, request) = w.request();
        assert_eq!(request, Request::Delete { session, ticket: Ticket(1), key: key() });
        w.reply(id, Reply::Deleted { session, ticket: Ticket(1), existed });
        assert_eq!(w.take_events(), [Event::WriteDone { write, result: Ok(()) }]);
    }
}

#[test]
fn a_session_that_ends_takes_its_puts_with_it() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    let write = put(&mut w, handle, b"v");
    put_request(&mut w);
    let cause = Cause::Expired { silent_ms: 31_000 };
    w.push(Push::SessionEnded { session, cause });
    let reason = LostReason::Ended(cause);
    let lost = [Event::WriteLost { write, reason: reason.clone() }, Event::SessionLost { handle, reason }];
    assert_eq!(w.take_events(), lost);
    let late = put(&mut w, handle, b"late");
    assert_eq!(w.take_events(), [Event::WriteLost { write: late, reason: LostReason::NoSession }]);
}

#[test]
fn reads_of_ephemeral_keys_are_calls_like_others() {
    let mut w = World::new();
    w.open(TTL);
    let read = ReadMark { consistency: Consistency::Linearizable, revision: Revision(9) };
    let call = w.core.call(w.now, leader_read(Query::Get { key: key() }));
    let (id, request) = w.request();
    assert_eq!(request, asked(Query::Get { key: key() }));
    let reply = Reply::Value { read, row: None };
    w.reply(id, reply.clone());
    assert_eq!(w.take_events(), [Event::CallDone { call, result: Ok(Box::new(reply)) }]);
    let call =
        w.core.call(w.now, leader_read(Query::ListValues { prefix: None, after: Some(key()), rows: 7 }));
    let (id, request) = w.request();
    assert_eq!(request, asked(Query::ListValues { prefix: None, after: Some(key()), rows: 7 }));
    let reply = Reply::Values { read, rows: Vec::new(), more: false };
    w.reply(id, reply.clone());
    assert_eq!(w.take_events(), [Event::CallDone { call, result: Ok(Box::new(reply)) }]);
}

fn guarded(w: &mut World, handle: SessionHandle) -> WriteId {
    let write = Write::new(&[], &[Change::Lasting { key: "k", value: b"v" }]).unwrap();
    w.core.write(w.now, handle, WriteSpec::Guarded(write))
}

/// The guarded write that is sent next, after any pause.
fn guarded_request(w: &mut World) -> (RequestId, Ticket) {
    w.advance(1_000);
    match w.request() {
        (id, Request::Write { ticket, .. }) => (id, ticket),
        (_, other) => panic!("{other:?}"),
    }
}

#[test]
fn a_guarded_write_gets_a_new_ticket_only_if_it_is_known_to_have_failed() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    let write = guarded(&mut w, handle);
    let (id, first) = guarded_request(&mut w);
    w.reply(id, finished(first, Outcome::Refused));
    let (id, ticket) = guarded_request(&mut w);
    assert_ne!(ticket, first);
    w.take_events();
    w.reply(id, finished(ticket, Outcome::Unknown));
    let result = Err(Refusal::TicketFinished { ticket, outcome: Outcome::Unknown });
    assert_eq!(w.take_events(), [Event::WriteDone { write, result }]);
    assert_eq!(w.request().1, Request::Release { session, ticket });
}

/// A world with a session that has sent one kind of write for the first time.
struct Sent {
    w: World,
    handle: SessionHandle,
    session: SessionId,
    write: WriteId,
    id: RequestId,
    request: Request,
}

const KINDS: usize = 7;
const TICKET: Ticket = Ticket(1);

fn sent(kind: usize, mutants: Mutants) -> Sent {
    let (holds, value) = (Ticket(99), || [1].into());
    let specs: [_; KINDS] = [
        WriteSpec::Guarded(Write::new(&[], &[Change::Delete { key: "k" }]).unwrap()),
        WriteSpec::Put { key: key(), value: value() },
        WriteSpec::Delete { key: key() },
        WriteSpec::Proclaim { leads: holds, value: value() },
        WriteSpec::Note { holds, value: value(), release: false },
        WriteSpec::FinishRun { holds, status: 0 },
        WriteSpec::StopRun { holds, status: 1 },
    ];
    let mut w = World::new();
    w.core.set_mutants(mutants);
    let (handle, session) = w.open(TTL);
    let write = w.core.write(w.now, handle, specs[kind].clone());
    let (id, request) = w.request();
    Sent { w, handle, session, write, id, request }
}

/// Answers the next request, after any pause, and returns it.
fn answer(w: &mut World, reply: Reply) -> Request {
    for _ in 0..500 {
        if w.requests.is_empty() {
            w.advance(10);
        }
    }
    let (id, request) = w.request();
    w.reply(id, reply);
    request
}

fn reconnect(w: &mut World, session: SessionId) {
    w.cut();
    w.connect(1);
    w.reattach(session, 30_000);
}

#[test]
fn after_a_lost_answer_a_write_is_reported_as_refused_only_when_its_ticket_is_finished() {
    for (kind, refusal) in (0..KINDS).flat_map(|kind| blind_refusals().map(|refusal| (kind, refusal))) {
        let retried = |mutants| {
            let mut it = sent(kind, mutants);
            reconnect(&mut it.w, it.session);
            assert_eq!(answer(&mut it.w, refused(refusal.clone())), it.request);
            it
        };
        assert_ne!(retried(Mutants::only(Mutant::ClientForgetsAttempt)).w.take_events(), []);
        for outcome in [Outcome::Done, Outcome::Cancelled] {
            let (Sent { mut w, session, write, request, .. }, ticket) = (retried(Mutants::NONE), TICKET);
            let release = answer(&mut w, Reply::Finished { session, ticket, outcome });
            assert_eq!((release, w.take_events()), (Request::Release { session, ticket }, vec![]));
            let revision = Revision(9);
            let (reply, event) = match (outcome, kind) {
                (Outcome::Done, 0) => (
                    Reply::Written { session, ticket, revision },
                    Event::Written { write, result: Ok(revision) },
                ),
                (Outcome::Done, _) => (finished(ticket, outcome), Event::WriteDone { write, result: Ok(()) }),
                _ => (refused(refusal.clone()), Event::WriteDone { write, result: Err(refusal.clone()) }),
            };
            assert_eq!(answer(&mut w, reply) == request, outcome == Outcome::Done, "the same ticket");
            assert_eq!(w.take_events(), [event]);
        }
    }
}

#[test]
fn a_refusal_is_reported_immediately_if_every_attempt_was_answered() {
    for refusal in blind_refusals() {
        let Sent { mut w, write, id, .. } = sent(0, Mutants::NONE);
        w.reply(id, refused(Refusal::Busy { retry_after_ms: 1 }));
        answer(&mut w, refused(refusal.clone()));
        assert_eq!(w.take_events(), [Event::WriteDone { write, result: Err(refusal) }]);
    }
}

#[test]
fn a_put_whose_outcome_the_cluster_has_forgotten_is_never_reported_as_not_applied() {
    let Sent { mut w, session, write, .. } = sent(1, Mutants::NONE);
    reconnect(&mut w, session);
    answer(&mut w, finished(TICKET, Outcome::Unknown));
    answer(&mut w, refused(Refusal::not_allowed("no put")));
    assert_eq!(
        w.take_events(),
        [Event::WriteDone { write, result: Err(Refusal::NotLeader { leader: None }) }]
    );
}

#[test]
fn a_later_write_waits_until_an_abandoned_write_is_released_in_its_own_session() {
    for (kind, ending) in (0..KINDS).flat_map(|kind| (0..3).map(move |ending| (kind, ending))) {
        let abandon = |mutants| {
            let Sent { mut w, handle, session, write, .. } = sent(kind, mutants);
            let next = w.begin_open(TTL);
            let (id, _) = w.request();
            w.opened(id, session_id(500), 30_000);
            match ending {
                0 => w.core.drop_write(w.now, write),
                _ => w.core.forget_session(w.now, handle),
            }
            put(&mut w, next, b"later");
            w.take_events();
            (w, session)
        };
        assert_eq!(abandon(Mutants::only(Mutant::AbandonedWriteOvertaken)).0.requests.len(), 2);
        let ((mut w, session), ticket) = (abandon(Mutants::NONE), TICKET);
        let release = Request::Release { session, ticket };
        if ending == 1 {
            reconnect(&mut w, session_id(500));
        }
        for refusal in [Refusal::Busy { retry_after_ms: 1 }, Refusal::not_allowed("another name")] {
            assert_eq!(answer(&mut w, refused(refusal)).inner(), &release);
        }
        let end = match ending {
            2 => refused(Refusal::SessionEnded { session, cause: Cause::Forgotten }),
            _ => Reply::Finished { session, ticket, outcome: Outcome::Cancelled },
        };
        assert_eq!(answer(&mut w, end).inner(), &release);
        assert_eq!(put_request(&mut w).2, b"later");
        w.no_request();
    }
}
