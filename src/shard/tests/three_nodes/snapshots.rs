//! Snapshots of three nodes: taken at the same places, sent to one that was away, and started from.

use super::*;
use palisade_shard::StateLoader;
use palisade_types::Mutants;
use palisade_wal::prepare_shard_into;

/// Small ones, and nothing of the log kept behind them.
pub(super) fn small(config: &mut ShardConfig) {
    config.snapshot_bytes = 100 * 1024;
    config.raft.log_keep_bytes = 0;
}

pub(super) fn work(c: &mut Cluster, session: SessionId, tickets: core::ops::Range<u64>) {
    for ticket in tickets {
        let leader = c.leader().expect("a leader");
        assert!(matches!(c.ask(leader, acquire(session, ticket)), Reply::Granted { .. }));
        c.ask(leader, Request::Release { session, ticket: Ticket(ticket) });
    }
}

/// The node loses its process and starts from its disk.
fn restart(c: &mut Cluster, at: usize) {
    let Node { identity, disk, .. } = &c.nodes[at];
    let recovered = recover_shard(disk, identity, SHARD).expect("a whole directory");
    let raft = palisade_raft::Config::new(identity.node, SHARD, identity.voters.clone());
    let mut config = ShardConfig::new(
        identity.node,
        raft,
        WalConfig::new(identity, SHARD, 77 + at as u64),
        identity.limits,
    );
    small(&mut config);
    let id = recovered.snapshot.expect("it has taken one");
    let mut loader = StateLoader::new(&config);
    loader.push(0, b"the beginning of a newer snapshot that is damaged");
    prepare_shard_into(disk, identity, SHARD, Mutants::NONE, &mut |number, chunk| loader.push(number, chunk))
        .expect("a whole directory");
    let state = loader.finish(id).expect("a state");
    c.nodes[at].shard = Shard::new(config, recovered, Some(state), 88 + at as u64, c.now).expect("a shard");
    c.nodes[at].shard.handle(c.now, UNSET_CLOCK, &mut Actions::default());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn who_was_away_for_long_gets_a_snapshot_and_has_the_same_state() {
    let mut c = Cluster::new(small);
    let session = c.open();
    let (leader, follower) = (c.leader().expect("a leader"), c.follower());
    let third = 3 - leader - follower;
    c.cut = vec![(leader, follower), (third, follower), (follower, leader), (follower, third)];
    work(&mut c, session, 1..80);
    c.pass(Duration::from_millis(300));
    let taken = [leader, third].map(|at| c.nodes[at].shard.snapshot().expect("one was taken"));
    assert_eq!(taken[0], taken[1], "both have the same one");
    assert!(c.nodes[leader].shard.raft().base().index > c.nodes[follower].shard.raft().status().last);
    c.cut.clear();
    c.pass_until(|c| c.nodes[follower].shard.applied() == c.nodes[leader].shard.applied());
    c.pass(Duration::from_millis(300));
    fn shard(c: &Cluster, at: usize) -> &Shard {
        &c.nodes[at].shard
    }
    assert_eq!(shard(&c, follower).counters().snapshots_installed, 1);
    assert_eq!(shard(&c, follower).machine().digest(), shard(&c, leader).machine().digest());
    assert_eq!(shard(&c, follower).applied_chain(), shard(&c, leader).applied_chain());
    let (mark, epoch) = described(&c.ask(follower, read(Consistency::Linearizable)));
    assert_eq!((mark.consistency, epoch), (Consistency::Linearizable, 79));
    // From there on it takes its own where the others do, or their states would never be compared.
    work(&mut c, session, 80..200);
    c.pass(Duration::from_millis(300));
    let taken = [0, 1, 2].map(|at| c.nodes[at].shard.snapshot().expect("one was taken"));
    assert!(shard(&c, follower).counters().snapshots_taken > 0, "of its own");
    assert_eq!([taken[0], taken[1]], [taken[1], taken[2]]);
    // It starts from the newest.
    restart(&mut c, follower);
    c.pass_until(|c| c.nodes[follower].shard.applied() == c.nodes[leader].shard.applied());
    assert_eq!(c.nodes[follower].shard.machine().digest(), c.nodes[leader].shard.machine().digest());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn all_start_from_their_snapshots_and_go_on() {
    let mut c = Cluster::new(small);
    let session = c.open();
    work(&mut c, session, 1..120);
    c.pass(Duration::from_millis(300));
    let leader = c.leader().expect("a leader");
    let (applied, bytes) = (c.nodes[leader].shard.applied(), c.nodes[leader].shard.raft().log_bytes());
    assert!(bytes < 16_384, "{bytes} bytes of log stay in memory");
    (0..3).for_each(|at| restart(&mut c, at));
    c.wire.clear();
    c.pass_until(|c| c.leader().is_some());
    let leader = c.leader().expect("a leader");
    assert!(c.nodes[leader].shard.applied() > applied);
    let (_, epoch) = described(&c.ask(leader, read(Consistency::Linearizable)));
    assert_eq!(epoch, 119);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn an_idle_leader_replaces_a_snapshot_that_it_cannot_send() {
    for (is_missing, first_attempt_fails) in [(false, false), (true, false), (false, true)] {
        let mut c = Cluster::new(small);
        let session = c.open_for(60_000);
        let (leader, follower) = (c.leader().expect("a leader"), c.follower());
        c.isolate(follower);
        work(&mut c, session, 1..40);
        c.pass(Duration::from_secs(3));
        let disk = &mut c.nodes[leader].disk;
        for file in disk.files().iter().filter(|file| file.contains("/snap-")) {
            if is_missing { disk.remove(file) } else { disk.cut(file, 100) }
        }
        disk.set_quota(first_attempt_fails.then_some(0));
        c.cut.clear();
        c.pass(Duration::from_secs(1));
        let is_installed = |c: &Cluster| c.nodes[follower].shard.counters().snapshots_installed == 1;
        assert_eq!(is_installed(&c), !first_attempt_fails);
        c.nodes[leader].disk.set_quota(None);
        c.pass_until(is_installed);
        let applied = c.nodes[leader].shard.applied();
        c.pass(Duration::from_secs(6));
        assert_eq!(c.nodes[leader].shard.applied(), applied, "the cluster is idle again");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_request_for_a_chunk_beyond_the_end_does_not_discard_the_snapshot() {
    let mut c = Cluster::new(small);
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    work(&mut c, session, 1..40);
    let id = c.nodes[leader].shard.snapshot().expect("one was taken");
    let query = Query::ReadSnapshot { id, chunk: id.chunks };
    let reply = c.ask(leader, Request::Read { consistency: Consistency::Stale, query });
    assert!(matches!(reply, Reply::Refused(_)), "{reply:?}");
    assert_eq!(c.nodes[leader].shard.raft().snapshot(), Some(id));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_slow_transfer_outlasts_newer_snapshots_as_long_as_the_blocks_fit_in_memory() {
    for (locks, fits) in [(60, true), (400, false)] {
        let mut c = Cluster::new(|config| {
            super::room::low_limit(config);
            (config.snapshot_bytes, config.snapshot_hold_bytes) = (12 << 10, 0);
            config.raft.log_keep_bytes = 0;
            config.raft.disk_stall = Duration::from_secs(60);
        });
        let session = c.open_for(60_000);
        let (leader, follower) = (c.leader().expect("a leader"), c.follower());
        c.isolate(follower);
        work(&mut c, session, 1..80);
        c.cut.clear();
        c.nodes[follower].hung = Some(Vec::new());
        c.pass_until(|c| c.nodes[follower].shard.raft().receiving().is_some());
        let first = c.nodes[follower].shard.raft().receiving();
        // Every lock is granted, although more is logged than the log's limit.
        work(&mut c, session, 80..80 + locks);
        assert_eq!(c.nodes[follower].shard.raft().receiving() == first, fits);
        assert!(c.nodes[leader].shard.raft().log_bytes() < 52 << 10);
        for op in c.nodes[follower].hung.take().expect("it hangs") {
            let id = op.id();
            c.nodes[follower].disk.begin(op);
            let result = c.nodes[follower].disk.complete(id);
            c.turn(follower, Some(Input::Disk { id, result }));
        }
        c.pass_until(|c| c.nodes[follower].shard.applied() == c.nodes[leader].shard.applied());
        assert_eq!(c.nodes[follower].shard.counters().snapshots_installed, 1);
        work(&mut c, session, 500..510);
        let Node { shard, disk, .. } = &c.nodes[leader];
        assert!(shard.raft().log_bytes() < 2 << 10, "the blocks are freed");
        assert_eq!(disk.files().iter().filter(|file| file.contains("/snap-")).count(), 2);
    }
}

#[test]
fn an_unreadable_snapshot_is_replaced_although_nothing_can_be_committed() {
    let mut c = Cluster::new(small);
    let session = c.open_for(60_000);
    let (leader, follower) = (c.leader().expect("a leader"), c.follower());
    c.isolate(follower);
    work(&mut c, session, 1..40);
    let disk = &mut c.nodes[leader].disk;
    for file in disk.files().iter().filter(|file| file.contains("/snap-")) {
        disk.cut(file, 100);
    }
    c.isolate(3 - leader - follower);
    c.pass_until(|c| c.nodes[follower].shard.counters().snapshots_installed == 1);
}

#[test]
fn a_snapshot_that_cannot_be_replaced_before_the_next_commit_is_read_again() {
    let mut c = Cluster::new(small);
    let session = c.open_for(60_000);
    let (leader, follower) = (c.leader().expect("a leader"), c.follower());
    c.isolate(follower);
    for ticket in 1.. {
        c.ask(leader, Request::Release { session, ticket: Ticket(ticket) });
        c.pass(Duration::from_millis(100));
        let shard = &c.nodes[leader].shard;
        let is_needed = shard.raft().base().index > c.nodes[follower].shard.applied();
        if is_needed && shard.snapshot().is_some_and(|id| id.last == shard.applied()) {
            break;
        }
    }
    c.nodes[leader].disk.fail_in(0, 5);
    c.isolate(3 - leader - follower);
    c.pass_until(|c| c.nodes[follower].shard.counters().snapshots_installed == 1);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn padding_causes_fewer_snapshots_of_a_large_state_once_all_nodes_count_that_way() {
    use palisade_types::{ClusterVersion, Value};
    let taken = |version, log_bytes_max| {
        let mut c = Cluster::new(|config| {
            small(config);
            config.begins_at = version;
            (config.supports, config.serves_from, config.log_bytes_max) = (version, version, log_bytes_max);
            config.wal.segment_bytes = 128 << 10;
        });
        (0..3).for_each(|node| c.say(node, Some(version)));
        assert_eq!(c.versions(), [version; 3]);
        let (session, leader) = (c.open(), c.leader().expect("a leader"));
        for n in 1..=16 {
            let (key, value) = (Name::new(&format!("v{n}")).expect("a name"), Value::from(&[1; 16_000][..]));
            c.ask(leader, Request::Put { session, ticket: Ticket(n), key, value });
        }
        let before = c.nodes[leader].shard.counters().snapshots_taken;
        work(&mut c, session, 17..270);
        c.nodes[leader].shard.counters().snapshots_taken - before
    };
    let old = taken(ClusterVersion::BUDGETS, 1 << 30);
    let new = taken(ClusterVersion::PACKING, 1 << 30);
    assert!(new.abs_diff(old / 2) <= 1 && old >= 10, "a start reads twice as much: {new} against {old}");
    assert!(taken(ClusterVersion::PACKING, 1 << 20) >= old - 1, "a small log still gets its snapshots");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_transfer_that_the_log_has_overtaken_does_not_stop_a_nodes_own_snapshots() {
    let mut c = Cluster::new(|config| config.snapshot_bytes = 100 * 1024);
    let session = c.open_for(60_000);
    let (leader, follower) = (c.leader().expect("a leader"), c.follower());
    c.isolate(follower);
    work(&mut c, session, 1..40);
    let id = c.nodes[leader].shard.snapshot().expect("one was taken");
    let query = Query::ReadSnapshot { id, chunk: 0 };
    let reply = c.ask(leader, Request::Read { consistency: Consistency::Stale, query });
    let Reply::SnapshotChunk { chunk: data, .. } = reply else { panic!("{reply:?}") };
    let message = Message::Snapshot(palisade_raft::Snapshot { term: id.term, round: 0, id, chunk: 0, data });
    c.turn(follower, Some(Input::Peer { from: NodeId(leader as u32 + 1), message }));
    assert_eq!(c.nodes[follower].shard.raft().receiving(), Some(id));
    c.cut.clear();
    c.pass_until(|c| c.nodes[follower].shard.applied() >= id.last);
    work(&mut c, session, 40..120);
    c.pass(Duration::from_millis(300));
    let counters = c.nodes[follower].shard.counters();
    assert!(counters.snapshots_installed == 0 && counters.snapshots_taken > 0);
}
