//! What only a leader adds to registrations and to the members of a pool.

use palisade_types::{ClusterVersion, PoolSize};

use super::*;

fn key(text: &str) -> Key {
    Key::new(text).expect("a key")
}

pub(super) fn join(session: SessionId, ticket: u64) -> Request {
    let (ticket, size, class) = (Ticket(ticket), PoolSize::new(1).expect("a size"), Class::Advisory);
    Request::JoinPool { session, ticket, key: key("gpus"), class, resource: None, size, max_places: size }
}

pub(super) fn ask(session: SessionId, ticket: u64) -> Request {
    Request::Share { session, ticket: Ticket(ticket), key: key("gpus") }
}

pub(super) fn register(session: SessionId, ticket: u64, id: u64) -> Request {
    let (ticket, registration) = (Ticket(ticket), id.try_into().expect("not 0"));
    Request::Register { session, ticket, key: key("put"), value: [].into(), registration, replace: true }
}

#[test]
fn only_renewals_make_a_newcomer_settle() {
    let mut node = Node::start();
    let (old, new) = (node.open(1, 10_000), node.open(2, 10_000));
    let size = PoolSize::new(2).expect("a size");
    let sized = |mut request| {
        match &mut request {
            Request::JoinPool { size: own, max_places, .. } => (*own, *max_places) = (size, size),
            Request::AcquirePlace { size: own, .. } => *own = size,
            _ => {}
        }
        request
    };
    let gives_back_after = |node: &mut Node, seconds, sessions| {
        node.pass(Duration::from_secs(seconds));
        node.ask(Request::Renew { sessions });
        let last = node.shard.status().last;
        let Reply::Share { share, .. } = node.ask(ask(old, 1)) else { panic!("no share") };
        assert_eq!(node.shard.status().last, last, "the question writes nothing");
        share.give_back
    };
    node.ask(sized(join(old, 1)));
    let [_, newest] = [2, 3].map(|it| node.ask(sized(pools::place(old, it, Class::Advisory, Wait::No))));
    let Reply::Granted { fence, .. } = newest else { panic!("{newest:?}") };
    (0..2).for_each(|_| assert!(gives_back_after(&mut node, 6, vec![old, new]).is_empty()));
    node.ask(sized(join(new, 1)));
    assert!(gives_back_after(&mut node, 8, vec![old, new]).is_empty());
    assert!(gives_back_after(&mut node, 4, vec![old]).is_empty());
    let [place] = gives_back_after(&mut node, 1, vec![old, new])[..] else { panic!("not one place") };
    assert_eq!(format!("gpus#{place}"), fence.key().as_str());
}

#[test]
fn a_replaced_registration_is_pushed_to_its_session() {
    let mut node = Node::start();
    let (old, new) = (node.open(1, 0), node.open_on(ConnId(2), 2, 0));
    node.ask(register(old, 1, 7));
    assert!(matches!(node.ask_on(ConnId(2), register(new, 1, 8)), Reply::PutDone { .. }));
    assert_eq!(
        node.pushes,
        [(CONN, Push::Finished { session: old, ticket: Ticket(1), outcome: Outcome::Forced })]
    );
}

#[test]
fn at_version_11_nobody_can_register_or_join() {
    let version = ClusterVersion::SCHEDULES;
    let mut node = Node::start_with(|config| {
        (config.supports, config.serves_from, config.begins_at) = (version, version, version)
    });
    let session = node.open(1, 0);
    for request in [register(session, 1, 7), join(session, 2)] {
        assert!(matches!(node.ask(request), Reply::Refused(Refusal::NotYet { .. })));
    }
}
