//! The hold on writes, in which a backup of several shards is planned.

use super::*;

const BACKUP: ConnId = ConnId(9);

fn of_backup(c: &mut Cluster, at: usize, query: Query) -> Reply {
    c.conn = BACKUP;
    let reply = c.ask(at, Request::Read { consistency: Consistency::Linearizable, query });
    c.conn = CONN;
    reply
}

fn holds(c: &mut Cluster, at: usize, hold: u64, ms: u32) -> bool {
    matches!(of_backup(c, at, Query::HoldWrites { hold, ms }), Reply::Blocks { .. })
}

fn planned_end(c: &mut Cluster, at: usize, hold: u64) -> Option<LogIndex> {
    match of_backup(c, at, Query::PlanHeldBackup { hold }) {
        Reply::BackupPlanned { plan, .. } => Some(plan.end.index),
        _ => None,
    }
}

/// A leader that holds writes for so long, and has got an acquire since.
fn held(ms: u32) -> (Cluster, usize, SessionId, RequestId) {
    let mut c = Cluster::new(|_| ());
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    assert!(holds(&mut c, leader, 1, ms));
    let id = c.send(leader, acquire(session, 1));
    (c, leader, session, id)
}

fn is_granted(c: &mut Cluster, at: usize, id: RequestId) -> bool {
    matches!(c.take(at, id), Some(Reply::Granted { .. }))
}

#[test]
fn commands_wait_for_the_plan_and_are_not_in_it_while_renewals_and_reads_pass() {
    let (mut c, leader, session, id) = held(500);
    let release = c.send(leader, Request::Release { session, ticket: Ticket(7) });
    assert_eq!(c.ask(leader, Request::Renew { sessions: vec![session] }), Reply::Renewed { refused: vec![] });
    let (mark, epoch) = described(&c.ask(leader, read(Consistency::Linearizable)));
    assert_eq!((epoch, c.take(leader, id), c.take(leader, release)), (0, None, None));
    assert_eq!(planned_end(&mut c, leader, 2), None, "another hold");
    assert_eq!(planned_end(&mut c, leader, 1), Some(LogIndex(mark.revision.0)));
    assert!(is_granted(&mut c, leader, id));
    assert_eq!(planned_end(&mut c, leader, 1), None, "a hold ends once");
    assert_eq!(c.nodes[leader].shard.counters().deferred, 0, "that is no overload");
}

#[test]
fn a_hold_ends_by_itself_within_a_second_and_then_gives_no_plan() {
    for (asked, lasts) in [(100, 100), (u32::MAX, 1_000)] {
        let (mut c, leader, _, id) = held(asked);
        let end = c.now + Duration::from_millis(lasts - 20);
        c.pass(Duration::from_millis(lasts - 30));
        assert!(!is_granted(&mut c, leader, id) && c.nodes[leader].shard.next_deadline() <= end);
        c.pass(Duration::from_millis(30));
        assert!(is_granted(&mut c, leader, id));
        assert_eq!(planned_end(&mut c, leader, 1), None);
    }
}

#[test]
fn a_hold_ends_with_its_connection_and_with_the_leadership() {
    let (mut c, leader, _, id) = held(1_000);
    c.turn(leader, Some(Input::ConnClosed { conn: BACKUP }));
    c.pass(Duration::from_millis(20));
    assert!(is_granted(&mut c, leader, id));

    let (mut c, leader, ..) = held(1_000);
    c.turn(leader, Some(Input::HandOver));
    c.pass_until(|c| c.leader().is_some_and(|next| next != leader));
    assert!((0..3).all(|at| planned_end(&mut c, at, 1).is_none()));
    assert!(!holds(&mut c, leader, 2, 100), "only a leader can hold");
}

#[test]
fn backups_share_one_pause_and_cannot_keep_writes_waiting() {
    let (mut c, leader, _, id) = held(200);
    assert!(holds(&mut c, leader, 2, 1_000) && holds(&mut c, leader, 3, 1_000));
    assert!(planned_end(&mut c, leader, 1).is_some() && planned_end(&mut c, leader, 2).is_some());
    assert!(!is_granted(&mut c, leader, id));
    c.pass(Duration::from_millis(130));
    assert!(is_granted(&mut c, leader, id));
    assert!(!holds(&mut c, leader, 4, 100), "writes have their turn first");
    c.pass(Duration::from_millis(200));
    assert!(holds(&mut c, leader, 4, 100));
}
