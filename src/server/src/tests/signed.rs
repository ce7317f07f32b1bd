//! Which grants are signed, on whose connections, and that what is signed is the grant.

use std::os::unix::fs::OpenOptionsExt;

use palisade_fence::{ClusterIdentity, PublicKey, Signature, SignedFence, SigningKey, Verifier};
use palisade_types::{Class, Fence, Mode, OnDeath, SessionId, Value};
use palisade_wire::{Push, Wait, decode_reply, signature_of};

use super::*;

const PEM: &str = include_str!("../../../../net/fence/tests/data/one.pem");

fn public() -> PublicKey {
    SigningKey::from_pem(PEM).unwrap().public()
}

/// A node with so many socket cores that signs, and the directory of its key.
fn signing_node(socket_cores: usize) -> (Node, tempfile::TempDir) {
    let keys = scratch();
    let path = keys.path().join("fence.pem");
    let mut file = std::fs::OpenOptions::new().create_new(true).write(true).mode(0o600).open(&path).unwrap();
    file.write_all(PEM.as_bytes()).unwrap();
    let node = node_with(1, 1_024, |all| {
        all.base.fence_signing_key = Some(path.canonicalize().unwrap());
        all.cores.sockets = vec![None; socket_cores];
    });
    node.serving();
    (node, keys)
}

/// A client with a session.
struct Client {
    link: Link,
    session: SessionId,
    sent: u64,
}

impl Client {
    fn new(node: &Node, token: u128) -> Client {
        let mut link = node.connect();
        link.send(|out| client_hello().encode(out));
        assert_eq!(link.frame().unwrap().0, Kind::ServerHello);
        let mut client = Client { link, session: SessionId::default(), sent: 0 };
        let token = SessionToken(token);
        let open = Request::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None };
        let (Reply::Opened { session, .. }, None) = client.ask(&open) else { panic!("not opened") };
        client.session = session;
        client
    }

    /// The answer, and the signature it carries.
    fn ask(&mut self, request: &Request) -> (Reply, Option<Signature>) {
        self.sent += 1;
        let id = RequestId(self.sent);
        self.link.send(|out| request.encode(id, out));
        loop {
            let (_, answers, bytes) = self.link.frame().unwrap();
            if answers == id {
                let frame = Frames::new(&bytes).next_frame().unwrap().unwrap();
                return (decode_reply(&frame).unwrap(), signature_of(&frame).unwrap());
            }
        }
    }

    fn granted(&mut self, request: &Request) -> (Fence, Option<Signature>) {
        match self.ask(request) {
            (Reply::Granted { fence, .. }, signature) => (fence, signature),
            other => panic!("{other:?}"),
        }
    }

    fn pushed(&mut self) -> (Fence, Option<Signature>) {
        loop {
            let (kind, _, bytes) = self.link.frame().unwrap();
            if kind == Kind::PushGranted {
                let frame = Frames::new(&bytes).next_frame().unwrap().unwrap();
                let Push::Granted { fence, .. } = Push::decode(&frame).unwrap() else { panic!("{frame:?}") };
                return (fence, signature_of(&frame).unwrap());
            }
        }
    }

    fn acquire(&self, ticket: u64, class: Class, key: &str, wait: Wait) -> Request {
        Request::Acquire {
            session: self.session,
            ticket: Ticket(ticket),
            key: Name::new(key).unwrap(),
            class,
            resource: Some(Name::new("r").unwrap()),
            mode: Mode::Exclusive,
            on_death: OnDeath::Release,
            wait,
        }
    }

    fn identity(&mut self) -> Option<ClusterIdentity> {
        match self.ask(&Request::Status) {
            (Reply::Status(status), _) => status.cluster,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn whatever_hands_a_fence_to_its_owner_is_signed() {
    let (node, _keys) = signing_node(0);
    let grants = hand_out_fences_in_every_way(&node);
    let metrics = &node.view.metrics;
    assert_eq!((metrics.fences_signed.get(), metrics.consensus_signed.get()), (grants, grants));
}

#[test]
fn the_consensus_core_signs_nothing_where_the_node_has_socket_cores() {
    let (node, _keys) = signing_node(2);
    let grants = hand_out_fences_in_every_way(&node);
    let metrics = &node.view.metrics;
    assert_eq!((metrics.fences_signed.get(), metrics.consensus_signed.get()), (grants, 0));
}

/// Verifies each grant, and returns how many there were.
fn hand_out_fences_in_every_way(node: &Node) -> u64 {
    let mut first = Client::new(node, 1);
    let verifier = Verifier::new(first.identity().unwrap(), [public()]).unwrap();
    let mut grants = 0;
    let mut check = |what: &str, (fence, signature): (Fence, Option<Signature>)| {
        grants += 1;
        let signature = signature.unwrap_or_else(|| panic!("{what} is not signed"));
        verifier.verify(SignedFence { fence: fence.clone(), signature }).unwrap();
        (fence, signature)
    };
    let session = first.session;
    let acquire = first.acquire(1, Class::Fenced, "k", Wait::No);
    let granted = first.granted(&acquire);
    let exclusive = granted.0.epoch();
    assert_eq!(check("a grant", granted), check("a repeated answer", first.granted(&acquire)));
    let cancelled = first.granted(&Request::Cancel { session, ticket: Ticket(1) });
    check("a grant that came before the cancel", cancelled);
    let downgrade = Request::Downgrade { session, ticket: Ticket(2), holds: Ticket(1) };
    let (shared, _) = check("a downgrade", first.granted(&downgrade));
    assert_eq!(shared.epoch().0, exclusive.0 + 1);
    check("a repeated downgrade", first.granted(&downgrade));

    let mut second = Client::new(node, 2);
    let waits = second.acquire(1, Class::Fenced, "k", Wait::Forever);
    assert!(matches!(second.ask(&waits).0, Reply::Queued { .. }));
    first.ask(&Request::Release { session, ticket: Ticket(2) });
    let pushed = check("a pushed grant", second.pushed());
    assert_eq!(pushed, check("the answer to its repetition", second.granted(&waits)));

    let value = Value::from(b"here".as_slice());
    let key = Name::new("election").unwrap();
    let campaign = Request::Campaign { session, ticket: Ticket(3), key, value, wait: Wait::No };
    check("a leadership", first.granted(&campaign));

    let request = Box::new(first.acquire(4, Class::Fenced, "other", Wait::No));
    check("a grant by token", second.granted(&Request::WithToken { token: SessionToken(1), request }));
    grants
}

#[test]
fn advisory_grants_are_not_signed() {
    let (node, _keys) = signing_node(0);
    let mut client = Client::new(&node, 1);
    let advisory = client.acquire(1, Class::Advisory, "a", Wait::No);
    assert_eq!(client.granted(&advisory).1, None);
    let mut waiter = Client::new(&node, 2);
    let waits = waiter.acquire(1, Class::Advisory, "a", Wait::Forever);
    assert!(matches!(waiter.ask(&waits).0, Reply::Queued { .. }));
    client.ask(&Request::Release { session: client.session, ticket: Ticket(1) });
    assert_eq!(waiter.pushed().1, None);
    assert_eq!(node.view.metrics.fences_signed.get(), 0);
}

#[test]
fn without_a_key_nothing_is_signed() {
    let node = node(|_| ());
    node.serving();
    let mut client = Client::new(&node, 1);
    assert!(client.identity().is_some());
    let acquire = client.acquire(1, Class::Fenced, "k", Wait::No);
    assert_eq!(client.granted(&acquire).1, None);
}
