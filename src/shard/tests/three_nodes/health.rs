//! The verdict, and what a node does that is left behind: with disks that hang or are slow, and through failovers.

use palisade_shard::{LAG_MAX, REVOKED_WITHIN};
use palisade_types::Selector;
use palisade_types::health::Reason;

use super::access::{all_for, watch};
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const WELL: [Option<Reason>; 3] = [None; 3];

impl Cluster {
    /// Of the node, of the cluster, and of the warning.
    fn reasons(&self, at: usize) -> [Option<Reason>; 3] {
        let health = self.nodes[at].shard.health();
        [health.node, health.cluster, health.warning].map(|trouble| Some(trouble?.reason))
    }

    fn hang(&mut self, at: usize) {
        self.nodes[at].hung = Some(Vec::new());
    }

    /// The disk finishes what it has in hand. If it still hangs, that was one slow step.
    fn finish_writes(&mut self, at: usize, still_hangs: bool) {
        let hung = std::mem::replace(&mut self.nodes[at].hung, still_hangs.then(Vec::new));
        for op in hung.unwrap_or_default() {
            let id = op.id();
            self.nodes[at].disk.begin(op);
            let result = self.nodes[at].disk.complete(id);
            self.turn(at, Some(Input::Disk { id, result }));
        }
        self.settle();
    }

    /// So many blocks, 10 ms apart, whether they are committed or not.
    fn write(&mut self, blocks: u64) {
        for _ in 0..blocks {
            let token = SessionToken(u128::from(self.next_id) + 2);
            let open = Request::OpenSession { token, ttl_ms: 60_000, owner: None, incarnation: None };
            self.send(self.leader().expect("a leader"), open);
            self.pass(Duration::from_millis(10));
        }
    }

    /// The disks of these nodes take so long for each sync, and finish at different times. A block is written every
    /// `gap`. Returns for each node whether it was ready at each step, with repetitions removed.
    fn readiness_on(&mut self, slow: &[usize], sync: Duration, gap: Duration, syncs: u32) -> [Vec<bool>; 3] {
        const STEP: Duration = Duration::from_millis(50);
        slow.iter()
            .for_each(|&at| self.nodes[at].hung = Some(self.nodes[at].hung.take().unwrap_or_default()));
        let (end, mut next_write, mut ends) = (self.now + sync * syncs, self.now, [None; 3]);
        let mut seen: [Vec<bool>; 3] = Default::default();
        while self.now < end {
            if self.now >= next_write {
                next_write = self.now + gap;
                self.write(1);
            }
            self.now = self.now + STEP;
            for at in 0..3 {
                self.turn(at, None);
                if ends[at].take_if(|end| *end <= self.now).is_some() {
                    self.finish_writes(at, true);
                }
                if self.nodes[at].hung.as_ref().is_some_and(|work| !work.is_empty()) {
                    ends[at].get_or_insert(self.now + sync + STEP * at as u32);
                }
                seen[at].push(self.nodes[at].shard.health().trouble().is_none());
                seen[at].dedup();
            }
            self.settle();
        }
        seen
    }

    fn begin_watch(&mut self, at: usize) {
        assert!(matches!(self.ask(at, watch(Selector::Keys)), Reply::Watching { .. }));
    }

    fn sent_to_leader(&self) -> Option<Reply> {
        let leader = self.leader().map(|at| NodeId(at as u32 + 1));
        Some(Reply::Refused(Refusal::NotLeader { leader }))
    }

    fn answer_at_once(&mut self, at: usize, request: Request) -> Option<Reply> {
        let id = self.send(at, request);
        self.take(at, id)
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_follower_whose_disk_hangs_says_so_and_sends_its_clients_away_until_it_is_well() {
    // Fewer and more blocks than a leader sends ahead.
    for blocks in [1, 100] {
        let mut c = Cluster::new(|_| ());
        let (leader, hung) = (c.leader().expect("a leader"), c.follower());
        c.begin_watch(hung);
        c.hang(hung);
        c.write(blocks);
        c.pass(LAG_MAX - 2 * SECOND);
        assert_eq!(c.reasons(hung), [None, None, Some(Reason::DiskSlow)]);
        assert_eq!(c.nodes[hung].shed, []);

        c.pass(3 * SECOND);
        assert_eq!(c.reasons(hung), [Some(Reason::DiskStalled), None, None]);
        assert_eq!(c.reasons(leader), [None, None, Some(Reason::Degraded)]);
        assert_eq!(c.nodes[hung].shed, [CONN]);
        for request in [watch(Selector::Keys), read(Consistency::Stale), read(Consistency::Linearizable)] {
            assert_eq!(c.answer_at_once(hung, request), c.sent_to_leader());
        }
        c.nodes[hung].pushes.clear();
        c.pass(6 * SECOND);
        assert_eq!(c.nodes[hung].pushes, []);

        c.finish_writes(hung, false);
        c.pass(SECOND);
        assert_eq!((c.reasons(hung)[0], c.reasons(leader)), (None, WELL));
        c.begin_watch(hung);
    }
}

#[test]
fn a_follower_that_hears_its_leader_and_gets_no_blocks_is_behind_and_serves_no_old_rights() {
    let mut c = Cluster::new(|_| ());
    c.apply(vec![all_for("cn:a")], vec![]);
    let (leader, starved, reader) = (c.leader().expect("a leader"), c.follower(), c.connect(&["cn:a"]));
    c.begin_watch(starved);
    c.connect(&["cn:admin"]);
    c.send(leader, access::set_access(vec![all_for("cn:b")], vec![]));
    c.conn = reader;
    let revoked = c.now;
    while c.reasons(starved)[0].is_none() {
        assert!(c.now < revoked + REVOKED_WITHIN);
        c.now = c.now + Duration::from_millis(10);
        (0..3).for_each(|at| c.turn(at, None));
        while let Some((from, to, mut message)) = c.wire.pop_front() {
            if let (Message::Append(append), true) = (&mut message, to == starved) {
                append.blocks.clear();
            }
            c.turn(to, Some(Input::Peer { from: NodeId(from as u32 + 1), message }));
        }
    }
    assert_eq!(c.reasons(starved), [Some(Reason::Behind), None, None]);
    assert_eq!(c.nodes[starved].shed, [reader]);
    assert_eq!(c.answer_at_once(starved, read(Consistency::Stale)), c.sent_to_leader());
    c.pass(SECOND);
    assert_eq!(c.reasons(starved), WELL);
}

#[test]
fn an_idle_cluster_is_not_well_with_one_disk_known_to_hang_and_another_node_gone() {
    let mut c = Cluster::new(|_| ());
    let (leader, hung) = (c.leader().expect("a leader"), c.follower());
    c.hang(hung);
    c.write(1);
    c.pass(LAG_MAX + SECOND);
    let gone = 3 - leader - hung;
    c.isolate(gone);
    c.pass(5 * SECOND);
    let trouble = c.nodes[leader].shard.health().cluster.expect("no quorum");
    assert_eq!(trouble.reason, Reason::NoQuorum);
    assert!(trouble.text.to_string().contains(&format!("node {} does not answer", gone + 1)), "{trouble}");
    assert!(
        trouble.text.to_string().contains(&format!("node {} is more than 5 s behind", hung + 1)),
        "{trouble}"
    );
    assert_eq!(c.reasons(gone), [Some(Reason::NoLeader), Some(Reason::NoLeader), None]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn where_all_disks_stall_the_cluster_is_not_well_and_nobody_is_sent_away() {
    let mut c = Cluster::new(|_| ());
    (0..3).for_each(|at| c.begin_watch(at));
    (0..3).for_each(|at| c.hang(at));
    c.write(3);
    c.pass(3 * LAG_MAX);
    for at in 0..3 {
        assert_eq!(c.reasons(at), [None, Some(Reason::NoQuorum), Some(Reason::DiskStalled)]);
        assert_eq!(c.nodes[at].shed, []);
    }
    (0..3).for_each(|at| c.finish_writes(at, false));
    c.pass(SECOND);
    assert!((0..3).all(|at| c.reasons(at) == [None, None, Some(Reason::DiskSlow)]));
    c.pass(30 * SECOND);
    assert!((0..3).all(|at| c.reasons(at) == WELL));
}

#[test]
fn slow_disks_under_load_are_a_warning() {
    for slow in [1, 3] {
        let mut c = Cluster::new(|_| ());
        let slow: Vec<usize> = (0..slow).map(|n| (c.follower() + n) % 3).collect();
        slow.iter().for_each(|&at| c.hang(at));
        for _ in 0..7 {
            for _ in 0..4 {
                c.write(1);
                c.pass(Duration::from_millis(290));
            }
            assert!((0..3).all(|at| c.reasons(at)[..2] == [None, None]));
            slow.iter().for_each(|&at| c.finish_writes(at, true));
        }
        assert!(slow.iter().all(|&at| c.reasons(at)[2] == Some(Reason::DiskSlow)));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn nodes_stay_ready_on_slow_disks_that_still_commit() {
    // Under load, and with writes so rare that the disks are idle in between.
    for (slow, gap) in [(1, SECOND / 2), (2, SECOND / 2), (3, SECOND / 2), (3, 8 * SECOND)] {
        let mut c = Cluster::new(|_| ());
        let (leader, before) = (c.leader().expect("a leader"), c.nodes[0].shard.applied());
        let slow: Vec<usize> = (1..=slow).map(|n| (leader + n) % 3).collect();
        let seen = c.readiness_on(&slow, SECOND * 7 / 2, gap, 10);
        assert_eq!(seen, [[true]; 3], "{slow:?}, {gap:?}");
        assert!(c.nodes[0].shard.applied().0 >= before.0 + 3);
        assert!(slow.iter().all(|&at| c.reasons(at)[2] == Some(Reason::DiskSlow)));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn only_the_first_of_many_very_slow_commits_looks_like_an_outage() {
    let mut c = Cluster::new(|_| ());
    assert_eq!(c.readiness_on(&[0, 1, 2], 8 * SECOND, SECOND, 12), [[true, false, true]; 3]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn slow_disks_that_then_hang_are_noticed_within_half_a_minute_and_quick_ones_soon_again() {
    let mut c = Cluster::new(|_| ());
    let is_stuck = |c: &Cluster| (0..3).all(|at| c.reasons(at)[1] == Some(Reason::NoQuorum));
    c.readiness_on(&[0, 1, 2], 8 * SECOND, SECOND, 3);
    c.pass(30 * SECOND);
    assert!(is_stuck(&c));
    (0..3).for_each(|at| c.finish_writes(at, false));
    c.readiness_on(&[], SECOND, SECOND, 65);
    (0..3).for_each(|at| c.hang(at));
    c.write(1);
    c.pass(LAG_MAX + SECOND);
    assert!(is_stuck(&c));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_follower_that_falls_behind_before_each_sync_stays_out_until_its_disk_is_quick() {
    let mut c = Cluster::new(|config| config.raft.inflight_messages_max = 2);
    let (leader, slow) = (c.leader().expect("a leader"), c.follower());
    let seen = c.readiness_on(&[slow], 8 * SECOND, SECOND / 2, 5);
    assert_eq!(seen[leader], [true]);
    assert_eq!(seen[slow], [true, false, true, false]);
    c.finish_writes(slow, false);
    c.pass(31 * SECOND);
    assert_eq!(c.reasons(slow), WELL);
}

#[test]
fn a_failover_does_not_show_in_the_verdict_of_those_who_remain() {
    let mut c = Cluster::new(|_| ());
    let old = c.leader().expect("a leader");
    let others = [(old + 1) % 3, (old + 2) % 3];
    others.iter().for_each(|&at| c.begin_watch(at));
    c.isolate(old);
    let mut was_missed = false;
    for _ in 0..600 {
        c.now = c.now + Duration::from_millis(10);
        (0..3).for_each(|at| c.turn(at, None));
        was_missed |= others.iter().any(|&at| c.nodes[at].shard.raft().suspect().is_some());
        assert!(others.iter().all(|&at| c.reasons(at)[..2] == [None, None] && c.nodes[at].shed.is_empty()));
        c.settle();
    }
    assert!(was_missed && others.iter().any(|&at| c.nodes[at].shard.is_serving()));
    assert_eq!(c.reasons(old)[0], Some(Reason::NoLeader));
}

#[test]
fn whoever_is_left_alone_says_so_within_the_time_of_a_failover_and_never_takes_it_back() {
    for was_leader in [true, false] {
        let mut c = Cluster::new(|_| ());
        let alone = if was_leader { c.leader().expect("a leader") } else { c.follower() };
        c.isolate(alone);
        c.pass(SECOND * 5 / 2);
        for _ in 0..100 {
            assert_eq!(c.reasons(alone)[..2], [Some(Reason::NoLeader); 2], "{was_leader}");
            c.pass(SECOND / 20);
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_leader_whose_disk_hangs_goes_only_if_the_others_still_write_when_it_is_ready_to() {
    for later in [&[][..], &[1], &[1, 2]] {
        let mut c = Cluster::new(|_| ());
        let leader = c.leader().expect("a leader");
        c.hang(leader);
        c.write(1);
        c.pass(SECOND / 2);
        later.iter().for_each(|n| c.hang((leader + n) % 3));
        c.pass(2 * LAG_MAX);
        assert_eq!(c.leader().map(|now| now == leader), Some(!later.is_empty()), "{later:?}");
    }
}

#[test]
fn a_follower_is_not_ready_for_long_under_a_new_leader_that_has_committed_nothing() {
    let mut c = Cluster::new(|config| config.raft.disk_stall = Duration::from_secs(60));
    let old = c.leader().expect("a leader");
    c.turn(old, Some(Input::HandOver));
    while c.nodes.iter().enumerate().all(|(at, node)| at == old || !node.shard.raft().leads()) {
        let (from, to, message) = c.wire.pop_front().expect("a message");
        c.turn(to, Some(Input::Peer { from: NodeId(from as u32 + 1), message }));
    }
    c.nodes.iter_mut().for_each(|node| node.hung = Some(Vec::new()));
    c.pass(Duration::from_millis(4_500));
    assert!(c.nodes[old].shard.leader().is_some() && c.nodes[old].shard.health().node.is_some());
    (0..3).for_each(|node| c.unhang(node));
    c.pass_until(|c| c.nodes[old].shard.health().node.is_none());
}

#[test]
fn a_leader_whose_disk_alone_hangs_transfers_leadership_when_the_disk_has_stalled() {
    let mut c = Cluster::new(|_| ());
    let old = c.leader().expect("a leader");
    c.hang(old);
    c.write(1);
    c.pass(Duration::from_millis(1_900));
    assert_eq!(c.leader(), Some(old));
    c.pass(Duration::from_millis(300));
    assert!(c.leader().is_some_and(|new| new != old));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_leader_stays_in_a_stall_of_all_disks_and_goes_if_only_the_others_recover() {
    // The stall reaches the followers before or after they have written the block.
    for (is_later, seconds) in [(false, 3), (false, 15), (true, 5), (true, 25)] {
        let mut c = Cluster::new(|_| ());
        let old = c.leader().expect("a leader");
        let followers = [(old + 1) % 3, (old + 2) % 3];
        c.hang(old);
        c.write(u64::from(is_later));
        followers.into_iter().for_each(|at| c.hang(at));
        c.write(u64::from(!is_later));
        c.pass(seconds * SECOND);
        assert_eq!(c.leader(), Some(old), "{is_later}, {seconds} s");
        followers.into_iter().for_each(|at| c.unhang(at));
        c.pass(SECOND / 2);
        assert_eq!(c.leader(), Some(old), "the stall may come back");
        c.pass_until(|c| c.leader().is_some_and(|new| new != old));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_leader_stays_among_equally_slow_disks() {
    for (sync, gap) in [(1_200, 100), (2_500, 4_000), (5_000, 300), (5_000, 7_000)] {
        let mut c = Cluster::new(|_| ());
        // The disk of the last node is the slowest.
        let first = c.leader().expect("a leader");
        c.ask(first, transfer(term(&c, first), Some(3)));
        let before = term(&c, 2);
        c.readiness_on(&[0, 1, 2], Duration::from_millis(sync), Duration::from_millis(gap), 12);
        assert_eq!((c.leader(), term(&c, 2)), (Some(2), before), "{sync} ms, every {gap} ms");
    }
}
