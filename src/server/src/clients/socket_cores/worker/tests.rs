//! A socket core, turn by turn.

use std::io::Write;
use std::net::{TcpListener, TcpStream};

use palisade_datadir::config::Security;
use palisade_shard::CoreId;
use palisade_tls::TokenHash;
use palisade_types::{ConnId, Reply, RequestId, Revision, SessionId, SessionToken, ShardId};

use super::*;
use crate::sockets::conn::Role;
use crate::sockets::{Arrival, Secure, SocketLimits};
use crate::tls::{Guard, renew_once};

const PATIENCE: Duration = Duration::from_secs(30);

/// A socket core with a client that has shown this token, and the client's end.
fn with_client(guard: &Arc<Guard>, token: &[u8]) -> (Worker, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let limits = SocketLimits { pending: 1, in_flight: 16, hello: PATIENCE, per_turn: 4 };
    let lender = Sockets::new(listener, limits, Arc::default()).unwrap();
    let mut lender = lender.secured(Secure::new(Arc::clone(guard), None));
    lender.open().unwrap();
    ask(&mut client);
    let mut next = || {
        lender.poll(PATIENCE).unwrap();
        lender.next_arrival(clock::now(), &mut Vec::new())
    };
    let (None, Some(Arrival::Frames(id, chunk))) = (next(), next()) else { panic!("nothing has arrived") };
    let consumed = chunk.bytes().len();
    lender.give_back(id, chunk, consumed, false);
    lender.authenticate(id, token, clock::now()).unwrap();
    lender.introduce(id, Role::Client);

    let inbox = Arc::new(Inbox::new().unwrap());
    let mut worker = Worker::new(lender.borrower(CoreId(1)).unwrap(), inbox, Duration::ZERO).unwrap();
    worker.mailbox.send(Mail::Orders(vec![Order::Adopt(lender.lend(id).unwrap())]));
    worker.turn(Duration::ZERO).unwrap();
    (worker, client)
}

fn ask(client: &mut TcpStream) {
    let mut frame = Vec::new();
    Request::Status.encode(RequestId(1), &mut frame);
    client.write_all(&frame).unwrap();
}

/// What one turn tells the consensus core, once the client's socket is readable.
fn news_of_turn(worker: &mut Worker) -> Vec<News> {
    worker.turn(PATIENCE).unwrap();
    let news = |event| if let Event::Clients(news) = event { news } else { Vec::new() };
    worker.consensus.take().into_iter().flat_map(news).collect()
}

#[test]
fn a_core_that_stood_still_while_a_token_was_removed_takes_no_request_of_that_client() {
    let dir = tempfile::tempdir().unwrap();
    let list = |token: &[u8]| {
        std::fs::write(dir.path().join("tokens"), format!("nightly {}", TokenHash::of(token))).unwrap()
    };
    list(b"old");
    let mut settings = Security::default();
    settings.tokens = Some("tokens".into());
    let guard = Arc::new(Guard::new(dir.path(), &settings).unwrap());
    let (mut worker, mut client) = with_client(&guard, b"old");
    ask(&mut client);
    let news = news_of_turn(&mut worker);
    assert!(matches!(news[..], [News::Request(..)]), "{news:?}");

    list(b"new");
    assert!(renew_once(&guard));
    ask(&mut client);
    let news = news_of_turn(&mut worker);
    assert!(matches!(news[..], [News::Closed(_)]), "{news:?}");
}

fn send(client: &mut TcpStream, request: &Request, times: u64) {
    let mut frames = Vec::new();
    (1..=times).for_each(|id| request.encode(RequestId(id), &mut frames));
    client.write_all(&frames).unwrap();
}

const OPEN: Request =
    Request::OpenSession { token: SessionToken(1), ttl_ms: 0, owner: None, incarnation: None };

/// A core that has taken 16 of so many requests, which is its limit.
fn full_of(requests: u64) -> (Worker, TcpStream, ConnId) {
    let dir = tempfile::tempdir().unwrap();
    let (mut worker, mut client) =
        with_client(&Arc::new(Guard::new(dir.path(), &Security::default()).unwrap()), b"");
    client.set_nodelay(true).unwrap();
    send(&mut client, &OPEN, requests);
    let news = news_of_turn(&mut worker);
    let (16, Some(&News::Request(conn, ..))) = (news.len(), news.first()) else { panic!("{news:?}") };
    (worker, client, conn)
}

#[test]
fn a_full_connection_takes_as_many_renewals_again() {
    let (mut worker, mut client, _) = full_of(16);
    send(
        &mut client,
        &Request::Renew { sessions: vec![SessionId { shard: ShardId(0), opened: Revision(1) }] },
        20,
    );
    assert_eq!(news_of_turn(&mut worker).len(), 16);
}

#[test]
fn nothing_more_is_received_while_requests_are_held_back() {
    let (mut worker, mut client, conn) = full_of(64);
    let held = |worker: &Worker| worker.sockets.get(conn).unwrap().rest.len();
    let before = held(&worker);
    send(&mut client, &OPEN, 64);
    let answer = |id| Order::Reply {
        conn,
        id: RequestId(id),
        reply: Reply::Renewed { refused: Vec::new() },
        is_signed: false,
    };
    worker.mailbox.send(Mail::Orders((1..=16).map(answer).collect()));
    for _ in 0..3 {
        worker.turn(Duration::ZERO).unwrap();
    }
    assert_eq!(held(&worker), before / 48 * 32);
}
