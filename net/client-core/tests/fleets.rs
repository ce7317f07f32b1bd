//! Registrations and members of pools, also at a node that is too old for them.

use std::num::NonZeroU64;

use palisade_client_core::{CallRequest, ClaimResult, Event, SessionHandle, WriteSpec};
use palisade_types::reservation::{ReservationChange, ReservationOrder};
use palisade_types::{ClusterVersion, Outcome, PoolSize, Refusal, Reply, Revision, SessionId, Ticket};
use palisade_wire::{Push, Request, ServerHello, Wait};

use crate::kit::{World, key, session_id, spec};

fn register(w: &mut World, handle: SessionHandle) {
    let (value, registration) = (b"v"[..].into(), NonZeroU64::MIN);
    w.core.write(w.now, handle, WriteSpec::Register { key: key("k"), value, registration, replace: true });
}

fn open_at_old_node(w: &mut World) -> (SessionHandle, SessionId) {
    let (handle, node) = (w.begin_open(30_000), w.await_dial());
    w.accept();
    let mut bytes = Vec::new();
    ServerHello { version: 12, ..World::hello(node, Some(node)) }.encode(&mut bytes);
    w.bytes(&bytes);
    let (id, _) = w.request();
    w.opened(id, session_id(5), 30_000);
    w.take_events();
    (handle, session_id(5))
}

#[test]
fn the_ticket_of_a_displaced_key_is_reported_and_released() {
    let mut w = World::new();
    let (handle, session) = w.open(30_000);
    register(&mut w, handle);
    let (id, Request::Register { ticket, replace: true, .. }) = w.request() else {
        panic!("another request")
    };
    w.reply(id, Reply::PutDone { session, ticket, revision: Revision(9) });
    w.take_events();
    w.push(Push::Finished { session, ticket, outcome: Outcome::Forced });
    assert_eq!(w.take_events(), [Event::Displaced { handle }]);
    let (id, release) = w.request();
    assert_eq!(release, Request::Release { session, ticket });
    w.reply(id, Reply::Finished { session, ticket, outcome: Outcome::Forced });
    w.no_request();
    w.no_event();
}

#[test]
fn an_old_node_gets_a_plain_put_for_a_registration() {
    let mut w = World::new();
    let (handle, _) = open_at_old_node(&mut w);
    register(&mut w, handle);
    assert!(matches!(w.request(), (_, Request::Put { .. })));
}

#[test]
fn an_old_node_is_never_asked_about_members() {
    let mut w = World::new();
    let (handle, session) = open_at_old_node(&mut w);
    w.core.join_pool(w.now, handle, spec(Wait::Forever), PoolSize::MAX, PoolSize::MAX);
    w.core.call(w.now, CallRequest::Share { session, ticket: Ticket(1), key: key("k") });
    assert!(matches!(w.request(), (_, Request::Release { .. })));
    w.no_request();
    let events = w.take_events();
    let [
        Event::ClaimDone { result: ClaimResult::Refused(join), .. },
        Event::CallDone { result: Err(ask), .. },
    ] = &events[..]
    else {
        panic!("{events:?}")
    };
    assert!(join == ask && matches!(join, Refusal::NotYet { needed: ClusterVersion::FLEETS, .. }), "{join}");
}

#[test]
fn an_old_node_is_never_asked_about_reservations() {
    let mut w = World::new();
    let (handle, _) = open_at_old_node(&mut w);
    w.core.acquire_step(w.now, handle, spec(Wait::Forever), key("run"));
    let order = ReservationOrder { key: key("k"), id: key("run"), change: ReservationChange::Confirm };
    w.core.call(w.now, CallRequest::ChangeReservation(Box::new(order)));
    assert!(matches!(w.request(), (_, Request::Release { .. })));
    w.no_request();
}
