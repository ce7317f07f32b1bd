//! A cluster that was restored from a backup, at the addresses of the old one: whoever held something is
//! told, once, and what begins anew goes on there.

use palisade_client_core::{CallRequest, CoreConfig, Event, LostReason, Query, ReadFrom};
use palisade_types::{ClusterId, ClusterIdentity, Refusal};
use palisade_wire::{HelloRefused, RefusedReason, Request, ServerHello, Wait};

use crate::kit::{CLUSTER, World, endpoint, session_id};

const TTL: u64 = 30_000;
const RESTORED: ClusterId = ClusterId(78);

/// The node dialed next belongs to the restored cluster. Which one it is.
fn meet_stranger(w: &mut World) -> u32 {
    let node = w.await_dial();
    w.accept();
    assert_eq!(w.greetings.last().unwrap().cluster, Some(CLUSTER), "the old one is meant");
    let text = "this is another cluster".into();
    let mut bytes = Vec::new();
    HelloRefused { reason: RefusedReason::Cluster, text }.encode(&mut bytes);
    w.bytes(&bytes);
    node
}

/// The node dialed next greets as one of the restored cluster, and leads.
fn greet_restored(w: &mut World) {
    let node = w.await_dial();
    w.accept();
    assert_eq!(w.greetings.last().unwrap().cluster, None, "whichever answers");
    let mut hello = World::hello(node, Some(node));
    hello.cluster = RESTORED;
    let mut bytes = Vec::new();
    hello.encode(&mut bytes);
    w.bytes(&bytes);
}

fn read() -> CallRequest {
    let query = Query::ListLocks { after: None, rows: 10 };
    CallRequest::Read { query, from: ReadFrom::Leader }
}

#[test]
fn who_held_something_is_told_of_the_reset_and_opens_another_session() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    let (claim, _) = w.granted(handle, session);
    let (waits, _) = w.queued(handle, session, Wait::Forever);
    w.cut();
    let call = w.core.call(w.now, read());
    let start = w.now;
    meet_stranger(&mut w);
    w.no_event();
    meet_stranger(&mut w);
    let reason = LostReason::ClusterReset;
    let mut told = w.take_events();
    let lost = |claim| Event::ClaimLost { claim, reason: LostReason::ClusterReset };
    assert_eq!(told.remove(0), lost(claim));
    assert_eq!(told.remove(0), lost(waits));
    let done = Event::CallDone { call, result: Err(Refusal::ClusterReset) };
    assert_eq!(told, [Event::SessionLost { handle, reason }, done]);
    assert!(w.now.since(start).as_millis() < 500, "long before its lease ends");
    assert!(w.core.is_idle(), "and nobody goes on knocking");

    let handle = w.begin_open(TTL);
    greet_restored(&mut w);
    let (id, request) = w.request();
    assert!(matches!(request, Request::OpenSession { .. }), "{request:?}");
    // Its ids have nothing to do with the old ones.
    w.opened(id, session_id(5), TTL as u32);
    assert!(matches!(w.take_events()[..], [Event::SessionOpened { handle: new, .. }] if new == handle));
}

#[test]
fn one_stranger_among_the_nodes_ends_nothing() {
    let mut w = World::new();
    let (_, session) = w.open(TTL);
    for _ in 0..4 {
        w.cut();
        assert_eq!(w.await_dial(), 1);
        w.fail_dial();
        // Node 1 leads and is hinted at by whoever else is ours.
        let stranger = meet_stranger(&mut w);
        assert_ne!(stranger, 1);
        w.connect(1);
        w.reattach(session, TTL as u32);
        w.no_event();
    }
    // An answer of ours makes up for what another node has said long ago.
    w.cut();
    meet_stranger(&mut w);
    w.no_event();
}

#[test]
fn a_session_that_is_being_opened_is_opened_in_the_new_cluster() {
    let mut w = World::new();
    let call = w.core.call(w.now, read());
    w.connect(1);
    w.core.drop_call(call);
    w.cut();
    let handle = w.begin_open(TTL);
    meet_stranger(&mut w);
    meet_stranger(&mut w);
    w.no_event();
    greet_restored(&mut w);
    let (id, _) = w.request();
    w.opened(id, session_id(9), TTL as u32);
    assert!(matches!(w.take_events()[..], [Event::SessionOpened { handle: new, .. }] if new == handle));
}

#[test]
fn who_wants_one_cluster_alone_is_told_each_time_and_goes_to_no_other() {
    let mut config = CoreConfig::new((1..=3).map(endpoint).collect());
    config.cluster = Some(CLUSTER);
    let mut w = World::with(config);
    let (handle, _) = w.open(TTL);
    w.cut();
    meet_stranger(&mut w);
    meet_stranger(&mut w);
    let reason = LostReason::ClusterReset;
    assert_eq!(w.take_events(), [Event::SessionLost { handle, reason: reason.clone() }]);
    let handle = w.begin_open(TTL);
    let call = w.core.call(w.now, read());
    meet_stranger(&mut w);
    let done = Event::CallDone { call, result: Err(Refusal::ClusterReset) };
    assert_eq!(w.take_events(), [Event::SessionFailed { handle, reason }, done]);
}

#[test]
fn who_means_an_identity_uses_only_a_node_that_shows_it() {
    let (meant, other) = (Some(ClusterIdentity(1)), Some(ClusterIdentity(2)));
    for (cluster, identity, is_used) in [
        (None, meant, true),
        (None, other, false),
        (Some(CLUSTER), other, false),
        (Some(CLUSTER), None, false),
    ] {
        let mut w =
            World::with(CoreConfig { cluster, identity: meant, ..CoreConfig::new(vec![endpoint(1)]) });
        w.core.call(w.now, read());
        let node = w.await_dial();
        w.accept();
        let mut bytes = Vec::new();
        ServerHello { identity, ..World::hello(node, Some(node)) }.encode(&mut bytes);
        w.bytes(&bytes);
        assert_eq!(w.link.is_some(), is_used, "{cluster:?} {identity:?}");
    }
}
