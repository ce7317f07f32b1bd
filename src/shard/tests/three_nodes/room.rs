//! The log frees itself: how much of it there is under a light load, and what becomes of one at its limit.

use super::snapshots::work;
use super::*;
use palisade_shard::read_state;

const SEGMENT: u64 = 128 * 1024;
/// The least that a node's configuration takes.
const LIMIT: u64 = 4 * SEGMENT;

fn small_segments(config: &mut ShardConfig) {
    config.wal.segment_bytes = SEGMENT;
}

/// A log with so low a limit that the usual distance of snapshots does not fit.
pub(crate) fn low_limit(config: &mut ShardConfig) {
    small_segments(config);
    config.log_bytes_max = LIMIT;
}

/// The node loses its process and starts from its disk.
pub(crate) fn restart(c: &mut Cluster, at: usize, change: impl Fn(&mut ShardConfig)) {
    let Node { identity, disk, .. } = &c.nodes[at];
    let recovered = recover_shard(disk, identity, SHARD).expect("a whole directory");
    let raft = palisade_raft::Config::new(identity.node, SHARD, identity.voters.clone());
    let seed = c.now.as_millis() + at as u64;
    let wal = WalConfig::new(identity, SHARD, seed);
    let mut config = ShardConfig::new(identity.node, raft, wal, identity.limits);
    change(&mut config);
    let state = recovered.snapshot.map(|id| read_state(disk, identity, &config, id).expect("a state"));
    c.nodes[at].shard = Shard::new(config, recovered, state, seed, c.now).expect("a shard");
    c.nodes[at].shard.handle(c.now, UNSET_CLOCK, &mut Actions::default());
}

fn log_bytes(c: &Cluster) -> Vec<u64> {
    c.nodes.iter().map(|n| n.shard.wal().log_bytes()).collect()
}

/// One lock after the other, until the log is at its limit. Returns the next ticket.
pub(crate) fn fill(c: &mut Cluster, session: SessionId) -> u64 {
    for ticket in 1..500 {
        let leader = c.leader().expect("a leader");
        match c.ask(leader, acquire(session, ticket)) {
            Reply::Granted { .. } => {
                drop(c.ask(leader, Request::Release { session, ticket: Ticket(ticket) }))
            }
            Reply::Refused(Refusal::QuotaExceeded { limit: LIMIT, .. }) => return ticket + 1,
            other => panic!("{other:?}"),
        }
    }
    panic!("the log reaches its limit");
}

/// The disks get to what was put off.
pub(crate) fn catch_up(c: &mut Cluster) {
    for (at, op) in c.put_off.take().expect("it was put off") {
        let id = op.id();
        c.nodes[at].disk.begin(op);
        let result = c.nodes[at].disk.complete(id);
        c.turn(at, Some(Input::Disk { id, result }));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn under_a_light_load_the_log_keeps_to_a_few_times_what_lies_between_snapshots() {
    let every = 256 * 1024;
    let segment = 4 * every;
    let mut c = Cluster::new(|config| {
        config.wal.segment_bytes = segment;
        config.snapshot_bytes = every;
        config.raft.log_keep_bytes = every / 4;
    });
    let session = c.open();
    for from in (1..500).step_by(10) {
        work(&mut c, session, from..from + 10);
        // Two intervals, each with up to twice as many pages again that prove a quiet log durable and say what of it is
        // committed, a little more until a mark is met, and what else is in the first segment.
        assert!(log_bytes(&c).iter().all(|bytes| *bytes < 7 * every + segment), "{:?}", log_bytes(&c));
        assert!(c.nodes.iter().all(|n| n.shard.raft().log_bytes() < every / 2));
    }
    assert!(c.nodes.iter().all(|n| n.shard.counters().snapshots_taken > 10));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_log_at_its_limit_is_let_go_though_nobody_asks_for_anything() {
    for nodes in [1, 3] {
        let mut c = Cluster::of(nodes, low_limit);
        let session = c.open();
        c.put_off = Some(Vec::new());
        let ticket = fill(&mut c, session);
        catch_up(&mut c);
        c.pass(Duration::from_secs(1));
        let leader = c.leader().expect("a leader");
        assert!(log_bytes(&c)[leader] < LIMIT / 2, "{:?}", log_bytes(&c));
        let applied = c.nodes[leader].shard.applied();
        c.pass(Duration::from_secs(10));
        assert_eq!(c.nodes[leader].shard.applied(), applied, "no more is proposed than that takes");
        assert!(matches!(c.ask(leader, acquire(session, ticket)), Reply::Granted { .. }));
    }
}

#[test]
fn a_log_at_its_limit_is_let_go_while_all_are_refused() {
    for nodes in [1, 3] {
        let mut c = Cluster::of(nodes, low_limit);
        let session = c.open();
        c.put_off = Some(Vec::new());
        let ticket = fill(&mut c, session);
        catch_up(&mut c);
        let leader = c.leader().expect("a leader");
        let is_granted =
            |c: &mut Cluster| matches!(c.ask(leader, acquire(session, ticket)), Reply::Granted { .. });
        assert!((0..10).any(|_| is_granted(&mut c)), "{:?}", log_bytes(&c));
    }
}

/// What was there before had no snapshots, and a limit that was higher.
#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_log_beyond_its_limit_at_a_start_is_let_go_though_nobody_asks_for_anything() {
    for nodes in [1, 3] {
        let mut c = Cluster::of(nodes, |config| {
            small_segments(config);
            config.snapshot_bytes = u64::MAX;
        });
        let session = c.open();
        work(&mut c, session, 1..80);
        assert!(log_bytes(&c).iter().all(|bytes| *bytes > LIMIT), "{:?}", log_bytes(&c));
        (0..nodes as usize).for_each(|at| restart(&mut c, at, low_limit));
        c.wire.clear();
        c.pass_until(|c| c.leader().is_some());
        c.pass(Duration::from_secs(2));
        let leader = c.leader().expect("a leader");
        assert!(log_bytes(&c)[leader] < LIMIT / 2, "{:?}", log_bytes(&c));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn snapshots_are_taken_at_the_same_places_also_by_who_starts_between_two_of_them() {
    let settings = |config: &mut ShardConfig| {
        small_segments(config);
        config.snapshot_bytes = 100 * 1024;
    };
    let mut c = Cluster::new(settings);
    let session = c.open();
    let newest = |c: &Cluster, at: usize| c.nodes[at].shard.snapshot().map(|id| id.last);
    work(&mut c, session, 1..40);
    let (leader, follower) = (c.leader().expect("a leader"), c.follower());
    // Its disk is full for some time, so it takes snapshots where nobody else does.
    let used = c.nodes[follower].disk.used();
    c.nodes[follower].disk.set_quota(Some(used));
    let mut ticket = 40;
    while newest(&c, follower).is_none() || !c.nodes[follower].shard.wal().is_out_of_space() {
        work(&mut c, session, ticket..ticket + 1);
        ticket += 1;
    }
    c.nodes[follower].disk.set_quota(None);
    while newest(&c, follower) == newest(&c, leader) {
        work(&mut c, session, ticket..ticket + 1);
        ticket += 1;
        assert!(ticket < 200, "one of its own is taken at last");
    }
    restart(&mut c, follower, settings);
    for from in (ticket..ticket + 100).step_by(10) {
        work(&mut c, session, from..from + 10);
    }
    c.pass(Duration::from_millis(500));
    assert!(newest(&c, leader).is_some());
    assert!(
        (0..3).all(|at| newest(&c, at) == newest(&c, leader)),
        "{:?}",
        [0, 1, 2].map(|at| newest(&c, at))
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_node_whose_log_has_no_space_left_votes_and_answers_in_a_new_term() {
    for restarts in [false, true] {
        let mut c = Cluster::new(small_segments);
        let session = c.open();
        let (old, full) = (c.leader().expect("a leader"), c.follower());
        let third = 3 - old - full;
        c.nodes[full].disk.set_quota(Some(0));
        work(&mut c, session, 1..80);
        if restarts {
            restart(&mut c, full, small_segments);
        }
        let durable = c.nodes[full].shard.raft().durable();
        assert!(durable < c.nodes[old].shard.applied());
        c.isolate(old);
        c.pass_until(|c| c.nodes[third].shard.raft().full_voter() == Some(NodeId(full as u32 + 1)));
        assert!(c.nodes[third].shard.raft().acknowledged().all(|(_, index)| index <= durable));
        c.nodes[full].disk.set_quota(None);
        c.pass_until(|c| c.leader() == Some(third));
    }
}
