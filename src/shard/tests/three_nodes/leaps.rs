//! When a leader leaps, and to whose date.

use palisade_types::health::Reason;
use palisade_types::{ClusterVersion, Cursor, Selector};
use palisade_wire::WatchEnd;

use super::*;

const TODAY: u64 = 1_800_000_000_000;
const HOUR: u64 = 3_600_000;
const SECOND: Duration = Duration::from_secs(1);

/// The hour after [`TODAY`] that an epoch or a revision stands for.
fn hour_of(number: u64) -> u64 {
    ((number >> 20) * 1_000 + HOUR / 2 - TODAY) / HOUR
}

impl Cluster {
    fn today() -> Cluster {
        let mut c = Cluster::new(|_| ());
        (0..3).for_each(|at| c.set_clock(at, 0));
        c.pass(SECOND);
        c
    }

    /// Nobody else hears of it yet.
    fn set_clock(&mut self, at: usize, hour: u64) {
        self.turn(at, Some(Input::Date { ms: TODAY + hour * HOUR }));
    }

    fn hour(&self) -> u64 {
        hour_of(self.nodes[self.leader().expect("a leader")].shard.machine().revision().0)
    }

    fn deliver_raft_messages(&mut self) {
        while versions::deliver_one(self).is_some() {}
    }

    fn watch_from(&mut self, at: usize, revision: Revision) -> Reply {
        let cluster = self.nodes[at].shard.status().cluster.expect("it is formed");
        let cursor = Some(Cursor::new(cluster, SHARD, revision));
        self.ask(
            at,
            Request::Watch { watch: self.next_id, selector: Selector::Key(key()), present: false, cursor },
        )
    }
}

#[test]
fn only_a_majority_of_the_clocks_moves_the_numbers() {
    for (first, second) in [(0, 1), (1, 0), (1, 2)] {
        let mut c = Cluster::today();
        let leader = c.leader().expect("a leader");
        for (node, hour, reached) in [(first, 20, 0), (second, 5, 5), (3 - first - second, 30, 20)] {
            c.set_clock((leader + node) % 3, hour);
            c.pass(SECOND);
            assert_eq!(c.hour(), reached);
        }
    }
}

#[test]
fn after_all_clocks_have_jumped_no_grant_precedes_the_leap_whichever_report_comes_first() {
    for (slow, is_leaving) in [(1, false), (2, false), (1, true)] {
        let mut c = Cluster::today();
        let (leader, session) = (c.leader().expect("a leader"), c.open());
        // It was on its way when the machines were paused.
        let from = NodeId(c.follower() as u32 + 1);
        let (now, follower) = (c.now, c.follower());
        let stale = c.nodes[follower].shard.report_health(now, Vec::new());
        c.now = c.now + Duration::from_millis(5);
        let (slow, right) = ((leader + slow) % 3, (leader + 3 - slow) % 3);
        [leader, right].into_iter().for_each(|at| c.set_clock(at, 7));
        c.turn(leader, Some(Input::Health { from, report: stale.into() }));
        let id = c.send(leader, acquire(session, 1));
        for reporter in [leader, slow] {
            c.tell_date(reporter);
            c.now = c.now + Duration::from_millis(5);
            c.turn(leader, None);
            c.deliver_raft_messages();
            assert_eq!(c.take(leader, id), None);
            assert!(c.nodes[leader].shard.next_deadline() > c.now, "the leader sleeps meanwhile");
        }
        if is_leaving {
            c.turn(leader, Some(Input::HandOver));
        }
        c.pass(SECOND);
        match c.take(leader, id) {
            Some(Reply::Granted { fence, .. }) => assert_eq!(hour_of(fence.epoch().0), 7),
            other => assert!(is_leaving && matches!(other, Some(Reply::Refused(Refusal::NotLeader { .. })))),
        }
        assert_eq!(c.hour(), 7);
    }
}

#[test]
fn a_grant_waits_neither_for_clocks_to_agree_nor_for_a_dead_voter() {
    let mut c = Cluster::today();
    let (leader, session) = (c.leader().expect("a leader"), c.open());
    c.isolate(c.follower());
    c.set_clock(leader, 20);
    let id = c.send(leader, acquire(session, 1));
    c.pass(SECOND);
    assert!(
        matches!(c.take(leader, id), Some(Reply::Granted { fence, .. }) if hour_of(fence.epoch().0) == 0)
    );
}

#[test]
fn each_leader_leaps_once_and_a_quiet_one_never_again() {
    let mut c = Cluster::today();
    for _ in 0..3 {
        let leader = c.leader().expect("a leader");
        let before = c.nodes[leader].shard.machine().revision();
        for _ in 0..10 {
            c.pass(SECOND);
            (0..3).for_each(|at| c.tell_date(at));
        }
        assert!(c.nodes[leader].shard.machine().revision().0 < before.0 + 100);
        c.turn(leader, Some(Input::HandOver));
        c.pass(SECOND);
        assert!(c.nodes[leader].shard.machine().revision().0 > before.0 + (9 << 20));
        assert!(c.nodes[leader].shard.applied() < LogIndex(200), "the log is dense");
    }
}

#[test]
fn a_new_cluster_serves_only_once_it_has_heard_all_clocks_and_later_needs_no_more_than_a_majority() {
    let mut c = Cluster::unstarted(3, |_| ());
    c.isolate(2);
    c.pass(10 * SECOND);
    assert!(c.leader().is_none() && c.nodes.iter().any(|it| it.shard.is_leading()));
    c.cut.clear();
    c.tell_date(2);
    c.pass(SECOND);
    assert_eq!(c.versions(), [ClusterVersion::LEAPS; 3]);
    c.isolate(2);
    (0..3).for_each(|at| room::restart(&mut c, at, |_| ()));
    c.pass_until(|c| c.leader().is_some());
}

#[test]
fn an_upgrade_leaps_in_the_block_that_raises_the_version_and_not_before() {
    let old = ClusterVersion::SCHEDULES;
    let mut c = Cluster::new(|config| (config.serves_from, config.begins_at) = (old, old));
    (0..3).for_each(|at| c.set_clock(at, 3));
    let session = c.open();
    assert!(c.versions() == [old; 3] && session.opened < Revision(100));
    let leader = c.leader().expect("a leader");
    for node in (1..=3).map(NodeId) {
        c.turn(leader, Some(Input::Supports { node, version: Some(ClusterVersion::NEWEST) }));
    }
    assert!(
        matches!(c.ask(leader, acquire(session, 1)), Reply::Granted { fence, .. } if hour_of(fence.epoch().0) == 3)
    );
}

#[test]
fn a_watch_goes_on_from_every_revision_that_was_shown_and_from_none_that_was_skipped() {
    let mut c = Cluster::today();
    let (leader, follower) = (c.leader().expect("a leader"), c.follower());
    let before = c.nodes[follower].shard.machine().revision();
    // These cursors are ahead of the node, so it cannot judge them yet.
    for ahead in [1, 2, 1_000] {
        assert!(matches!(c.watch_from(follower, Revision(before.0 + ahead)), Reply::Watching { .. }));
    }
    c.turn(leader, Some(Input::HandOver));
    let mut shown = std::collections::BTreeSet::new();
    while versions::deliver_one(&mut c).is_some() {
        shown.extend(c.nodes.iter().map(|it| it.shard.machine().revision()));
    }
    c.pass(SECOND);
    let is_resync = |push: &&Push| matches!(push, Push::WatchEnded { why: WatchEnd::Resync, .. });
    assert_eq!(c.nodes[follower].pushes.iter().filter(is_resync).count(), 3);
    let leap = *shown.iter().find(|it| **it > before).expect("a leap");
    for revision in shown {
        assert!(matches!(c.watch_from(follower, revision), Reply::Watching { .. }), "{revision}");
    }
    for after in [before.next(), before.next().next(), leap.prev()] {
        let refused = Reply::Refused(Refusal::Compacted { oldest: leap });
        assert_eq!(c.watch_from(follower, after), refused);
        let query = Query::Audit { after, skip: 0, rows: 1 };
        assert_eq!(c.ask(follower, Request::Read { consistency: Consistency::Stale, query }), refused);
    }
}

impl Cluster {
    fn problem_at(&self, at: usize, reason: Reason) -> Option<String> {
        let problems = self.nodes[at].shard.health().problems;
        problems.iter().find(|it| it.reason == reason).map(|it| it.text.to_string())
    }
}

#[test]
fn numbers_that_followed_fast_clocks_are_listed_from_the_correction_until_the_date_catches_up() {
    let mut c = Cluster::today();
    let leader = c.leader().expect("a leader");
    for (hours, is_listed) in
        [([0, 9, 0], false), ([9, 9, 0], false), ([0, 9, 0], true), ([0, 0, 0], true), ([10, 0, 10], false)]
    {
        (0..3).for_each(|n| c.set_clock((leader + n) % 3, hours[n]));
        c.pass(SECOND);
        let text = c.problem_at(leader, Reason::AheadOfDate);
        assert_eq!(text.is_some(), is_listed, "{hours:?}");
        assert!(text.is_none_or(|it| it.contains("repeat fences") && it.contains("palisade backup")));
    }
}

#[test]
fn one_slow_clock_does_not_make_the_numbers_ahead_while_a_voter_is_missing() {
    let mut c = Cluster::today();
    (0..3).for_each(|at| c.set_clock(at, 9));
    c.pass(SECOND);
    let leader = c.leader().expect("a leader");
    c.isolate(c.follower());
    c.set_clock(leader, 0);
    c.pass(SECOND);
    assert_eq!((c.hour(), c.problem_at(leader, Reason::AheadOfDate)), (9, None));
}

#[test]
fn a_leader_that_waits_for_a_voter_names_it() {
    let mut c = Cluster::unstarted(3, |_| ());
    c.isolate(2);
    c.pass(10 * SECOND);
    let leader = c.nodes.iter().position(|it| it.shard.is_leading()).expect("a leader");
    let text = c.problem_at(leader, Reason::NoLeader).expect("a problem");
    assert!(text.contains("waits for node 3"), "{text}");
}

#[test]
fn a_cursor_that_a_leap_has_skipped_is_listed_as_a_rollback_for_a_while() {
    for comes_before_the_leap in [true, false] {
        let mut c = Cluster::today();
        let (leader, at) = (c.leader().expect("a leader"), c.follower());
        let shown = c.nodes[at].shard.machine().revision();
        let undone = Revision(shown.0 + 50);
        comes_before_the_leap.then(|| c.watch_from(at, undone));
        c.turn(leader, Some(Input::HandOver));
        c.pass(SECOND);
        c.watch_from(at, shown);
        assert_eq!(c.problem_at(at, Reason::RolledBack).is_some(), comes_before_the_leap);
        c.watch_from(at, undone);
        assert!(c.problem_at(at, Reason::RolledBack).is_some());
        c.now = c.now + 16 * 60 * SECOND;
        c.turn(at, None);
        assert_eq!(c.problem_at(at, Reason::RolledBack), None);
    }
}
