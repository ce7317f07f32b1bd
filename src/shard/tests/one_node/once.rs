//! Notes and jobs through a shard: what they cost the log, when they pass, and what clients are told.

use palisade_types::{AnyEvent, Note, NotedGrant, RunState, Selector};

use super::*;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

pub(super) fn once(session: SessionId, ticket: u64, slot: &str) -> Request {
    let (ticket, tries, wait) = (Ticket(ticket), 2.try_into().expect("not 0"), Wait::Millis(10_000));
    Request::OnceOnOffer { session, ticket, key: name("job"), slot: name(slot), tries, wait }
}

pub(super) fn finish(session: SessionId, ticket: u64, holds: u64, status: u8) -> Request {
    Request::FinishRun { session, ticket: Ticket(ticket), holds: Ticket(holds), status }
}

pub(super) fn set_note(session: SessionId, ticket: u64, holds: u64, value: &[u8], release: bool) -> Request {
    Request::SetNote { session, ticket: Ticket(ticket), holds: Ticket(holds), value: value.into(), release }
}

#[test]
fn notes_and_jobs_stay_out_of_the_log_on_foreign_connections() {
    let mut node = Node::start();
    let session = node.open(1, 0);
    let requests = [once(session, 1, "mon"), set_note(session, 2, 1, b"v", false), finish(session, 3, 1, 0)];
    let all_get = |node: &mut Node, refusal: Refusal| {
        let before = node.shard.machine().revision();
        requests.iter().for_each(|r| assert_eq!(node.ask(r.clone()), Reply::Refused(refusal.clone())));
        assert_eq!(node.shard.machine().revision(), before);
    };
    node.restart();
    node.pass(Duration::from_millis(100));
    all_get(&mut node, Refusal::NotAttached { session });
    node.ask(Request::Attach { token: SessionToken(1), session });
    let replies = requests.map(|request| node.ask(request));
    assert!(matches!(replies, [Reply::Granted { .. }, Reply::Finished { .. }, Reply::Finished { .. }]));
}

#[test]
fn the_note_comes_with_a_pushed_or_repeated_grant_and_watchers_see_it_before_the_handover() {
    let mut node = Node::start();
    let (a, b) = (node.open(1, 0), node.open(2, 0));
    node.epoch(a, 1, "k");
    node.acquire(b, 1, "k", Wait::Forever);
    node.ask(Request::Watch { watch: 1, selector: Selector::Keys, present: false, cursor: None });
    node.ask(set_note(a, 2, 1, b"v", true));
    node.pass(Duration::from_millis(100));
    let pushes = std::mem::take(&mut node.pushes);
    let [(_, Push::GrantedWithNote(grant)), (_, Push::Events { events, .. })] = &pushes[..] else {
        panic!("{pushes:?}")
    };
    let NotedGrant { session, note, .. } = &**grant;
    assert_eq!((*session, note), (b, &Note { value: b"v"[..].into(), epoch: Epoch(1) }));
    let events = events.decode_all().expect("events");
    assert!(matches!(events[..], [AnyEvent::Note(_), AnyEvent::Plain(_), AnyEvent::Plain(_)]), "{events:?}");
    node.restart();
    node.ask(Request::Attach { token: SessionToken(2), session: b });
    assert_eq!(node.acquire(b, 1, "k", Wait::Forever), Reply::GrantedWithNote(grant.clone()));
    let read = node.read(Query::GetNote { key: name("k") });
    assert!(matches!(read, Reply::Note { note: Some(read), .. } if read == *note));
}

/// Sends each request on a connection of its own, a hundred in a turn.
fn ask_all(node: &mut Node, requests: impl Iterator<Item = Request>) -> Vec<Reply> {
    for (n, request) in (1..).zip(requests) {
        let input = Input::Request { conn: ConnId(n), id: RequestId(n), request };
        node.shard.handle(node.now, input, &mut Actions::default());
        if n % 100 == 0 {
            node.pass(Duration::from_millis(50));
        }
    }
    node.replies.drain(..).map(|(.., reply)| reply).collect()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_thousand_hosts_for_one_slot_cost_the_log_their_requests_and_one_success() {
    let mut node = Node::start();
    let open = |n| Request::OpenSession { token: SessionToken(n), ttl_ms: 0, owner: None, incarnation: None };
    ask_all(&mut node, (1..=1_000).map(open));
    let hosts: Vec<_> = node.shard.machine().sessions_iter().map(|view| view.session).collect();
    let before = node.shard.machine().revision().0;
    let replies = ask_all(&mut node, hosts.iter().map(|host| once(*host, 1, "mon")));
    assert!(matches!(replies[0], Reply::Granted { .. }));
    node.ask(finish(hosts[0], 2, 1, 0));
    // The times to wait run out, and must not add a command each.
    node.pass(Duration::from_secs(11));
    assert_eq!(node.pushes.len(), 999);
    for (n, (conn, push)) in (1..).zip(&node.pushes) {
        let Push::SlotOver { session, run, .. } = push else { panic!("{push:?}") };
        assert_eq!((*conn, *session, run.state), (ConnId(n as u64 + 1), hosts[n], RunState::Done));
    }
    let machine = node.shard.machine();
    assert_eq!((machine.revision().0 - before, machine.describe(&name("job"), 0).epoch), (1_001, Epoch(1)));
}

#[test]
fn a_success_is_recorded_on_a_full_log_and_on_a_full_disk() {
    for is_disk in [false, true] {
        let mut node = Node::start_with(|config| {
            (config.wal.segment_bytes, config.block_gap) = (512 * 1024, Duration::ZERO);
            if !is_disk {
                config.log_bytes_max = 128 * 1024;
            }
        });
        let session = node.open(1, 0);
        node.ask(once(session, 1, "mon"));
        node.disk.set_quota(is_disk.then(|| node.disk.used()));
        let mut notes = (10..1_000).map(|ticket| node.ask(set_note(session, ticket, 1, &[7; 16_384], false)));
        let full = notes.find(|reply| matches!(reply, Reply::Refused(_))).expect("notes fill it");
        assert_eq!(matches!(full, Reply::Refused(Refusal::DiskFull { .. })), is_disk, "{full:?}");
        assert_eq!(node.ask(once(session, 2, "tue")), full);
        node.ask(finish(session, 3, 1, 0));
        let read = node.read(Query::ListRuns { key: name("job"), before: None, rows: 9 });
        assert!(matches!(&read, Reply::Runs { rows, .. } if rows[0].state == RunState::Done), "{read:?}");
    }
}
