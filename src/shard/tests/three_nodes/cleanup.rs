//! Lasting keys fill the disks, and deletes make room again.

use palisade_types::health::Reason;
use palisade_types::write::{Change, Guard, Write};

use super::*;

const VALUE: &[u8] = &[7; 16_000];

fn settings(config: &mut ShardConfig) {
    config.wal.segment_bytes = 512 << 10;
    (config.snapshot_bytes, config.log_bytes_max) = (512 << 10, 8 << 20);
}

fn ask(c: &mut Cluster, request: &Request) -> Reply {
    for _ in 0..100 {
        c.pass_until(|c| c.leader().is_some());
        match c.ask(c.leader().expect("a leader"), request.clone()) {
            Reply::Refused(
                Refusal::NotLeader { .. } | Refusal::Interrupted { .. } | Refusal::Busy { .. },
            ) => {}
            reply => return reply,
        }
    }
    panic!("no leader stays");
}

/// Whether a request of the first session passes the disks.
fn passes(c: &mut Cluster, request: impl FnOnce(Ticket) -> Request) -> bool {
    let request = Box::new(request(Ticket(c.next_id)));
    match ask(c, &Request::WithToken { token: SessionToken(1), request }) {
        Reply::Refused(Refusal::DiskFull { .. }) => false,
        Reply::Refused(other) => panic!("{other:?}"),
        _ => true,
    }
}

fn write(c: &mut Cluster, session: SessionId, changes: &[Change<'_>]) -> bool {
    passes(c, |ticket| Request::Write { session, ticket, write: Write::new(&[], changes).expect("a write") })
}

fn opens(c: &mut Cluster, tag: &str) -> bool {
    let (token, incarnation) = (SessionToken(c.next_id.into()), Name::new(tag).ok());
    matches!(
        ask(c, &Request::OpenSession { token, ttl_ms: 0, owner: None, incarnation }),
        Reply::Opened { .. }
    )
}

/// Writes keys until disks of so many MiB are full. Returns the number of keys.
fn fill(c: &mut Cluster, session: SessionId, mib: u64) -> usize {
    c.nodes.iter_mut().for_each(|node| node.disk.set_quota(Some(mib << 20)));
    let mut set = |n: usize, pause| {
        c.pass(Duration::from_secs(pause));
        write(c, session, &[Change::Lasting { key: &n.to_string(), value: VALUE }])
    };
    (0..2_000).find(|n| !set(*n, 0) && !set(*n, 6)).expect("the disks fill up")
}

fn trouble(c: &Cluster) -> Option<Reason> {
    c.nodes[c.leader().expect("a leader")].shard.health().cluster.map(|trouble| trouble.reason)
}

#[test]
fn full_disks_pass_what_shrinks_the_state_and_the_sessions_for_it() {
    let c = &mut Cluster::of(1, settings);
    let (session, holds) = (c.open_for(300_000), Ticket(c.next_id));
    let put = |len: usize| {
        let key = Key::new("ephemeral").expect("a key");
        move |ticket| Request::Put { session, ticket, key, value: VALUE[..len].into() }
    };
    let note = |len: usize| {
        move |ticket| Request::SetNote { session, ticket, holds, value: VALUE[..len].into(), release: false }
    };
    assert!(passes(c, |_| acquire(session, holds.0)) && passes(c, note(9)) && passes(c, put(9)));
    fill(c, session, 10);
    assert_eq!(["a", "b", "c", "cleanup-d"].map(|tag| opens(c, tag)), [true, true, false, true]);
    let (delete, set) =
        (|key| Change::Delete { key }, |key, len| Change::Lasting { key, value: &VALUE[..len] });
    assert!(write(c, session, &[delete("0")]) && write(c, session, &[delete("0")]));
    assert_eq!(["e", "f"].map(|tag| opens(c, tag)), [true, false], "one delete has freed something");
    assert!(write(c, session, &[set("1", 10)]) && write(c, session, &[delete("2"), set("new", 10)]));
    assert!(!write(c, session, &[set("1", 11)]) && !write(c, session, &[delete("1"), set("other", 100)]));
    assert!(passes(c, put(8)) && !passes(c, put(9)));
    assert!(passes(c, note(0)) && !passes(c, note(1)));
}

#[test]
fn cleanups_that_free_nothing_are_bounded_and_do_not_close_the_way_out() {
    let c = &mut Cluster::of(1, settings);
    let session = c.open_for(300_000);
    fill(c, session, 10);
    let (guard, delete) =
        (Guard::Revision { key: "0", modified: palisade_types::Revision(0) }, [Change::Delete { key: "0" }]);
    let stale =
        |ticket| Request::Write { session, ticket, write: Write::new(&[guard], &delete).expect("a write") };
    assert_eq!((0..20).filter(|_| passes(c, stale)).count(), 8);
    assert!(!write(c, session, &[Change::Delete { key: "absent" }]));
    assert_eq!((0..20).filter(|_| opens(c, "cleanup-a")).count(), 8);
    c.pass(Duration::from_secs(10));
    assert!(opens(c, "cleanup-b") && !opens(c, "cleanup-c"));
    assert!(write(c, session, &delete) && opens(c, "cleanup-d"));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn deleting_keys_frees_the_disks_each_time_that_keys_have_filled_them() {
    // The simulated disk counts the holes of snapshots, so the smallest disk holds only one snapshot.
    for (nodes, mib, percent) in [(1, 10, 90), (1, 32, 50), (3, 40, 50)] {
        let c = &mut if nodes == 1 { Cluster::of(1, settings) } else { roll::risen(settings) };
        let session = c.open_for(300_000);
        for _ in 0..2 {
            let keys = fill(c, session, mib);
            c.pass(Duration::from_secs(35));
            assert_eq!(trouble(c), Some(Reason::DiskFull), "{mib} MiB");
            for n in 0..keys * percent / 100 {
                assert!(write(c, session, &[Change::Delete { key: &n.to_string() }]));
                c.pass(Duration::from_millis(200));
            }
            c.pass(Duration::from_secs(15));
            assert_eq!(trouble(c), None, "{mib} MiB, {keys} keys: {:?}", c.nodes[0].disk.files());
            for _ in 0..100 {
                assert!(write(c, session, &[Change::Lasting { key: "0", value: VALUE }]), "{mib} MiB");
                c.pass(Duration::from_millis(100));
            }
        }
    }
}

#[test]
fn a_node_restarts_without_its_older_snapshot_and_resumes_on_a_larger_disk() {
    let c = &mut Cluster::of(1, settings);
    let session = c.open_for(300_000);
    let keys = fill(c, session, 32);
    let snapshots =
        |c: &Cluster| c.nodes[0].disk.files().iter().filter(|file| file.contains("/snap-")).count();
    assert_eq!(snapshots(c), 2, "growth does not get the room of the older snapshot");
    c.nodes[0].disk.set_quota(Some(0));
    for n in 0..keys / 8 {
        assert!(write(c, session, &[Change::Delete { key: &n.to_string() }]));
    }
    c.pass_until(|c| snapshots(c) == 1);
    let applied = c.nodes[0].shard.applied();
    room::restart(c, 0, settings);
    c.nodes[0].disk.set_quota(None);
    assert!(write(c, session, &[Change::Lasting { key: "0", value: VALUE }]));
    assert!(c.nodes[0].shard.applied() > applied);
}

#[test]
fn a_retire_can_be_repeated_on_full_disks() {
    let c = &mut Cluster::of(1, settings);
    let (session, ticket) = (c.open_for(300_000), Ticket(c.next_id));
    let Request::Acquire { key, .. } = acquire(session, ticket.0) else { panic!("an acquire") };
    assert!(passes(c, |_| acquire(session, ticket.0)) && passes(c, |_| Request::Release { session, ticket }));
    fill(c, session, 10);
    let act = palisade_types::OperatorAct::Retire { key, epoch: palisade_types::Epoch(1) };
    let name = Name::new("test").expect("a name");
    let retire = Request::Operate { by: name.clone(), reason: name, act };
    let first = ask(c, &retire);
    assert!(matches!(first, Reply::OperatorDone { .. }), "{first:?}");
    assert_eq!(ask(c, &retire), first);
}
