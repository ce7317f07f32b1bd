//! What a shard makes of a disk that fails or is full.

use palisade_shard::Stop;
use palisade_wal::DiskFault;

use super::*;

/// C7: after a failed sync nobody knows what is on the disk: nothing is answered, the process ends.
#[test]
fn a_failed_sync_stops_the_shard_and_answers_nobody() {
    let mut node = Node::start();
    let session = node.open(1, 0);
    let mut out = Actions::default();
    let request = acquire(session, 1, "k", Wait::No);
    node.shard.handle(node.now, Input::Request { conn: CONN, id: RequestId(500), request }, &mut out);
    node.shard.finish_turn(node.now, &mut out);
    let op = out.disk.remove(0);
    let id = op.id();
    node.disk.begin(op);
    node.disk.fail_in(0, 5);
    let result = node.disk.complete(id);
    node.shard.handle(node.now, Input::Disk { id, result }, &mut out);
    assert!(matches!(out.stop, Some(Stop::Disk(DiskFault::Io { errno: 5, .. }))), "{:?}", out.stop);
    node.shard.finish_turn(node.now, &mut out);
    node.shard.apply_turn(node.now, &mut out);
    assert!(out.replies.is_empty() && out.disk.is_empty(), "neither an answer nor another try");
    // The next process goes by what the disk holds: the grant is there as a whole or not at all.
    node.restart();
    node.ask(Request::Attach { token: SessionToken(1), session });
    assert_eq!(node.epoch(session, 1, "k"), 1);
}

/// Half of it takes dozens of blocks.
const SEGMENT: u64 = 512 * 1024;

fn start() -> Node {
    Node::start_with(|config| config.wal.segment_bytes = SEGMENT)
}

/// Puts large values until one is refused for lack of room. Returns the ticket after it.
fn fill_disk(node: &mut Node, session: SessionId, from: u64) -> u64 {
    for ticket in from..from + 1_000 {
        match node.ask(put(session, ticket, "v", &[7; 16_384])) {
            Reply::PutDone { .. } => {}
            Reply::Refused(Refusal::DiskFull { node: NodeId(1) }) => return ticket + 1,
            other => panic!("{other:?}"),
        }
    }
    panic!("the segments that are there are full at last");
}

/// Lets so many seconds pass, in which the session is renewed.
fn pass_renewing(node: &mut Node, session: SessionId, seconds: u32) {
    for _ in 0..seconds {
        node.pass(Duration::from_secs(1));
        assert_eq!(node.ask(Request::Renew { sessions: vec![session] }), Reply::Renewed { refused: vec![] });
    }
}

fn describe(consistency: Consistency) -> Request {
    let key = Key::new("k").expect("a valid test value");
    Request::Read { consistency, query: Query::Describe { key } }
}

/// C9: there is no room for the next segment. What is left of the present one is for what frees something.
#[test]
fn a_full_disk_refuses_what_grows_takes_what_frees_and_goes_on_when_there_is_room() {
    let mut node = start();
    let (session, other) = (node.open(1, 0), node.open(2, 0));
    assert_eq!(node.epoch(session, 1, "k"), 1);
    node.disk.set_quota(Some(node.disk.used()));
    let ticket = fill_disk(&mut node, session, 2);
    pass_renewing(&mut node, session, 5);
    let refused = node.acquire(session, ticket, "other", Wait::No);
    assert!(matches!(refused, Reply::Refused(Refusal::DiskFull { .. })), "{refused:?}");
    // As often as it is asked, and whatever is done about the ticket, nothing of what is left is used.
    let before = node.shard.wal().log_bytes();
    for _ in 0..100 {
        let end = node.ask(Request::Release { session, ticket: Ticket(ticket) });
        assert!(matches!(end, Reply::Refused(Refusal::DiskFull { .. })), "{end:?}");
    }
    assert!(node.shard.wal().log_bytes() <= before + 16_384, "a block for a snapshot, and its seal");
    assert!(matches!(node.ask(describe(Consistency::Linearizable)), Reply::Described { .. }));
    assert_eq!(node.ask(Request::CloseSession { session: other }), Reply::SessionClosed { session: other });
    let released = node.ask(Request::Release { session, ticket: Ticket(1) });
    assert!(matches!(released, Reply::Finished { outcome: Outcome::Released, .. }), "{released:?}");

    node.disk.set_quota(None);
    node.pass(Duration::from_secs(2));
    assert_eq!(node.epoch(session, ticket + 1, "k"), 2);
}

/// C9: also what was left is used up.
#[test]
fn a_leader_without_any_room_or_successor_stays_and_goes_on_when_there_is_room() {
    let mut node = start();
    let session = node.open(1, 0);
    assert_eq!(node.epoch(session, 1, "k"), 1);
    node.disk.set_quota(Some(node.disk.used()));
    let ticket = fill_disk(&mut node, session, 2);
    let mut asked = 0;
    let stuck = loop {
        asked += 1;
        assert!(asked < 1_000, "what is kept for releases is used up at last");
        node.next_id += 1;
        let id = RequestId(node.next_id);
        // A repeat of what is done goes through the log.
        let request = Request::Release { session, ticket: Ticket(2) };
        node.input(Some(Input::Request { conn: CONN, id, request }));
        node.pass(Duration::from_millis(20));
        match node.replies.iter().position(|r| r.1 == id) {
            Some(at) => drop(node.replies.remove(at)),
            None => break id,
        }
    };
    node.pass(Duration::from_secs(5));
    assert!(node.replies.iter().all(|r| r.1 != stuck), "what is not durable is not answered");
    let seen = node.ask(describe(Consistency::Linearizable));
    assert!(matches!(seen, Reply::Described { .. }), "what needs no disk is answered: {seen:?}");

    node.disk.set_quota(None);
    node.pass(Duration::from_secs(2));
    let told: Vec<_> = node.replies.iter().filter(|r| r.1 == stuck).map(|r| &r.2).collect();
    assert!(matches!(told[..], [Reply::Finished { .. }]), "{told:?}");
    assert_eq!(node.epoch(session, 1, "k"), 1, "the lock is held still");
    assert!(matches!(node.ask(put(session, ticket + 1, "v", b"v")), Reply::PutDone { .. }));
}

/// The log had grown over all the room there is: snapshots let the oldest of it go.
#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_disk_that_the_log_has_filled_is_freed_by_snapshots() {
    // The simulated disk counts the holes of snapshots.
    let segment = 14 * SEGMENT;
    let mut node = Node::start_with(|config| config.wal.segment_bytes = segment);
    let session = node.open(1, 0);
    node.disk.set_quota(Some(node.disk.used() + segment * 11 / 4));
    let mut ticket = 2;
    for _ in 0..3 {
        ticket = fill_disk(&mut node, session, ticket);
        pass_renewing(&mut node, session, 12);
        assert!(matches!(node.ask(put(session, ticket, "v", b"v")), Reply::PutDone { .. }));
        ticket += 1;
    }
}
