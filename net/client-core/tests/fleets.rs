//! Registrations whose key is taken away.

use std::num::NonZeroU64;

use palisade_client_core::{Event, SessionHandle, WriteSpec};
use palisade_types::{Outcome, Reply, Revision};
use palisade_wire::{Push, Request};

use crate::kit::{World, key};

fn register(w: &mut World, handle: SessionHandle) {
    let (value, registration) = (b"v"[..].into(), NonZeroU64::MIN);
    w.core.write(w.now, handle, WriteSpec::Register { key: key("k"), value, registration, replace: true });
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
