//! What version 6 of the cluster adds to a shard: pools, offered and stopped runs, and dates.

use palisade_types::PoolSize;

use super::*;

/// In 2027.
const DATE: u64 = 1_800_000_000_000;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn size(places: u16) -> PoolSize {
    PoolSize::new(places).expect("a size")
}

pub(super) fn place(session: SessionId, ticket: u64, class: Class, wait: Wait) -> Request {
    let (ticket, key, on_death) = (Ticket(ticket), name("gpus"), OnDeath::Release);
    Request::AcquirePlace { session, ticket, key, class, resource: None, size: size(1), wait, on_death }
}

fn resize() -> Request {
    Request::ResizePool { key: name("gpus"), from: size(1), to: size(2) }
}

pub(super) fn on_offer(session: SessionId, ticket: u64, slot: &str) -> Request {
    let (ticket, tries, wait) = (Ticket(ticket), 2.try_into().expect("not 0"), Wait::Millis(3_000));
    Request::OnceOnOffer { session, ticket, key: name("job"), slot: name(slot), tries, wait }
}

pub(super) fn stop(session: SessionId, ticket: u64, holds: u64) -> Request {
    Request::StopRun { session, ticket: Ticket(ticket), holds: Ticket(holds), status: 143 }
}

fn newest_run(node: &mut Node) -> palisade_types::SlotRun {
    match node.read(Query::ListRuns { key: name("job"), before: None, rows: 1 }) {
        Reply::Runs { mut rows, .. } => rows.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_wait_for_a_place_ends_in_time_or_with_a_push_when_the_pool_grows() {
    let mut node = Node::start();
    let session = node.open(1, 0);
    for (ticket, wait) in [(1, Wait::No), (2, Wait::Millis(500)), (3, Wait::Forever)] {
        node.ask(place(session, ticket, Class::Advisory, wait));
    }
    node.pass(Duration::from_secs(1));
    assert!(matches!(node.ask_on(ConnId(2), resize()), Reply::OperatorDone { .. }));
    let [(CONN, timed_out), (CONN, Push::Granted { ticket: Ticket(3), fence, .. })] = &node.pushes[..] else {
        panic!("{:?}", node.pushes)
    };
    assert_eq!(*timed_out, Push::Finished { session, ticket: Ticket(2), outcome: Outcome::TimedOut });
    assert_eq!(fence.key().as_str(), "gpus#1");
}

#[test]
fn a_fenced_place_needs_a_resource_as_a_lock_does() {
    let mut node = Node::start();
    let session = node.open(1, 0);
    let reply = node.ask(place(session, 1, Class::Fenced, Wait::No));
    assert!(matches!(reply, Reply::Refused(Refusal::BadRequest { .. })), "{reply:?}");
}

#[test]
fn an_offer_outlasts_its_time_to_wait_and_a_restart_and_counts_when_it_is_taken() {
    let mut node = Node::start();
    let (a, b) = (node.open(1, 0), node.open(2, 0));
    [on_offer(a, 1, "mon"), on_offer(b, 1, "mon"), stop(a, 2, 1)]
        .into_iter()
        .for_each(|request| _ = node.ask(request));
    node.pass(Duration::from_secs(4));
    assert_eq!(node.pushes, [(CONN, Push::Offered { session: b, ticket: Ticket(1) })]);
    assert_eq!(newest_run(&mut node).tries, 0);
    node.restart();
    node.ask(Request::Attach { token: SessionToken(2), session: b });
    assert!(matches!(node.ask(on_offer(b, 1, "mon")), Reply::Granted { .. }));
    assert_eq!(newest_run(&mut node).tries, 1);
}

#[test]
fn ages_count_the_time_in_which_no_node_ran_and_a_steady_clock_is_logged_once() {
    const NIGHT_MS: u64 = 8 * 3_600_000;
    let mut node = Node::start();
    let session = node.open(1, 0);
    // This one is older than the first date.
    node.epoch(session, 1, "k");
    node.pass(Duration::from_secs(2));
    node.input(Some(Input::Date { ms: DATE }));
    node.pass(Duration::from_secs(2));
    node.ask(on_offer(session, 2, "mon"));
    let before = node.shard.machine().revision();
    node.pass(Duration::from_secs(5));
    assert_eq!(node.shard.machine().revision(), before);
    let Reply::Audit { rows, .. } = node.read(Query::Audit { after: Revision(0), skip: 0, rows: 99 }) else {
        panic!("no audit")
    };
    assert_eq!([rows[0].time, rows[rows.len() - 1].time], [None, Some(DATE / 1_000 + 2)]);

    node.disk.crash(&mut palisade_types::Rng::new(3));
    node.shard = boot(&node.identity, &node.disk, 2, node.now, |_| ());
    let started = node.now;
    node.input(Some(Input::Date { ms: DATE + 7_000 + NIGHT_MS }));
    node.lead();
    let ago_ms = newest_run(&mut node).ago_ms;
    let Reply::Described { description, .. } = node.read(Query::Describe { key: name("k") }) else {
        panic!("no description")
    };
    let since = NIGHT_MS + node.now.since(started).as_millis() as u64;
    for (age, wanted) in [(ago_ms, since + 5_000), (description.holders[0].held_ms, since + 9_000)] {
        assert!(age.abs_diff(wanted) < 100, "{age} ms, not {wanted}");
    }
}
