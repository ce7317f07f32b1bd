//! Handshakes that were put off, against a whole connection of rustls.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use palisade_datadir::config::{Security, TlsFiles, TlsMode};
use palisade_tls::issue::{Authority, Subject, Validity};
use palisade_tls::rustls::ClientConnection;
use palisade_tls::{ANSWER_START, server_name};
use palisade_types::ConnId;

use super::*;
use crate::sockets::conn::Role;

const PATIENCE: Duration = Duration::from_secs(60);

struct Node {
    handshakes: Handshakes,
    guard: Arc<Guard>,
    inbox: Arc<Inbox>,
}

impl Node {
    fn new() -> Node {
        let (dir, validity) = (tempfile::tempdir().unwrap(), Validity::days(1));
        let authority = Authority::create(&dir.path().join("ca"), validity).unwrap();
        authority.issue(&Subject::node(None, &["host"]).unwrap(), validity, &dir.path().join("tls")).unwrap();
        let [certificate, key, authorities] = ["tls.crt", "tls.key", "ca.crt"].map(Into::into);
        let mut settings = Security::default();
        (settings.tls, settings.files) =
            (TlsMode::Require, Some(TlsFiles::new(certificate, key, authorities)));
        let guard = Arc::new(Guard::new(&dir.path().join("tls"), &settings).unwrap());
        let inbox = Arc::new(Inbox::new().unwrap());
        Node { handshakes: Handshakes::start(&guard, &inbox, PATIENCE).unwrap(), guard, inbox }
    }

    /// A client, and its first message.
    fn client(&self) -> (ClientConnection, Vec<u8>) {
        let config = Arc::clone(&self.guard.certificates().unwrap().member);
        let (mut client, mut hello) =
            (ClientConnection::new(config, server_name("host:1").unwrap()).unwrap(), Vec::new());
        client.write_tls(&mut hello).unwrap();
        (client, hello)
    }

    /// The other end of a connection that sent these bytes, has had so many signs of life, and is due for another.
    fn overdue(&self, first: &[u8], signs: usize) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let theirs = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        theirs.set_read_timeout(Some(PATIENCE)).unwrap();
        let (ours, from) = listener.accept().unwrap();
        ours.set_nonblocking(true).unwrap();
        let mut conn = Conn::new(ConnId(1), Role::New, ours, from, 1);
        conn.rest = first.to_vec();
        let mut handshake = Handshake::new(conn, Purpose::Client);
        (0..signs).for_each(|_| handshake.ask_to_wait());
        // The clock begins a second later.
        self.handshakes.clients[0].push(Time::ZERO, handshake);
        theirs
    }

    fn outcome(&self) -> Result<(), Failure> {
        let deadline = clock::now() + PATIENCE;
        loop {
            if let Some(Event::Handshakes(finished)) = self.inbox.take().pop() {
                return finished.into_iter().next().unwrap().result;
            }
            assert!(clock::now() < deadline, "no handshake has ended");
            std::thread::yield_now();
        }
    }
}

#[test]
fn a_client_that_was_asked_to_wait_gets_a_whole_handshake() {
    let node = Node::new();
    for (arrived, signs) in [(3, 0), (40, 1), (usize::MAX, 3)] {
        let (mut client, hello) = node.client();
        let (first, rest) = hello.split_at(arrived.min(hello.len()));
        let (mut socket, mut sign) = (node.overdue(first, signs), [0]);
        assert_eq!((socket.peek(&mut sign).unwrap(), sign), (1, [0x16]));
        assert_eq!(node.handshakes.clients(), 1);
        socket.write_all(rest).unwrap();
        client.complete_io(&mut socket).unwrap();
        node.outcome().unwrap();
    }
    assert_eq!(node.guard.put_off.get(), 3);
}

#[test]
fn a_hello_that_is_refused_after_the_sign_gets_no_garbled_alert() {
    let node = Node::new();
    let (mut socket, mut answer) = (node.overdue(&[0x16, 3, 1, 0, 4, 99, 0, 0, 0], 2), Vec::new());
    socket.read_to_end(&mut answer).unwrap();
    drop(socket);
    assert_eq!(answer, ANSWER_START);
    assert!(node.outcome().is_err());
    assert_eq!(node.guard.refusals.get(), 1);
}

#[test]
fn the_handshakes_of_standbys_wait_for_those_of_clients_and_give_way_to_a_crowd() {
    let (node, (sender, queue)) = (Node::new(), channel());
    let mut worker = Worker {
        epoll: Epoll::new().unwrap(),
        queue,
        backlog: Backlog::new(),
        standbys: Backlog::new(),
        load: Arc::default(),
        guard: Arc::clone(&node.guard),
        inbox: Arc::clone(&node.inbox),
        patience: PATIENCE,
        is_crowded: Arc::default(),
        buffer: vec![0; BUFFER_BYTES],
        under_way: BTreeMap::new(),
        sequence: BELL,
        finished: Vec::new(),
    };
    let (listener, mut theirs) = (TcpListener::bind("127.0.0.1:0").unwrap(), Vec::new());
    for (id, purpose) in [(1, Purpose::Standby), (2, Purpose::Standby), (3, Purpose::Client)] {
        theirs.push(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        let (ours, from) = listener.accept().unwrap();
        ours.set_nonblocking(true).unwrap();
        let conn = Conn::new(ConnId(id), Role::New, ours, from, 1);
        sender.send((Time::ZERO, Handshake::new(conn, purpose))).unwrap();
    }
    worker.tend_backlog();
    for begun in [&[3][..], &[3, 1]] {
        worker.start_some();
        assert_eq!(worker.under_way.values().map(|(_, it)| it.conn.id.0).collect::<Vec<_>>(), begun);
    }
    worker.is_crowded.store(true, Relaxed);
    worker.tend_backlog();
    assert!(matches!(&worker.finished[..], [Finished { conn, result: Err(_) }] if conn.id == ConnId(2)));
}
