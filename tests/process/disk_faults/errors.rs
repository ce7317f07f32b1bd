//! Calls that fail: the node ends at once with status 74 and names the call, nothing counts that it could not write,
//! the others go on, and on a disk that works again it is one of them.

use palisade_datadir::inspect::inspect;
use palisade_disk_faults::{Call, Cut, Fault, Rule};
use palisade_wal::{Note, Repair, RepairKind};

use super::{Machines, QUICK, end_of, grants_go_on, nothing_is_lost, under_load};
use crate::cluster::kill::everybody_caught_up;
use crate::monitoring::advice::{until_advised, until_printed};
use crate::support::asking::{eventually, leader, status};
use crate::support::{Finished, finish, half_the_host, one_cluster, palisade};

/// It ended with this status, and its last words say all of this.
fn ended(end: &Finished, code: i32, says: &[&str]) {
    assert_eq!(end.code, Some(code), "{}", end.stderr);
    let last: Vec<&str> = end.stderr.trim_end().rsplit('\n').take(2).collect();
    assert!(says.iter().all(|word| last.concat().contains(word)), "{says:?} is not said: {}", end.stderr);
}

/// Starts a node again whose disk has failed, and waits until it is whole. A batch and its mark are two writes, and the
/// disk may begin to fail between them: `log verify` finds that or nothing. Returns whether commands were in doubt.
async fn comes_back(machines: &mut Machines, node: u16) -> bool {
    machines.disk(node).heal();
    let dir = machines.cluster.node_dir(node);
    let (_, shard) = inspect(&dir).expect("a node's directory").shards.remove(0);
    let found = shard.start.expect("nothing is damaged");
    let lacking = found.notes.iter().find(|note| matches!(note, Note::SuspectTail { bytes: 0, .. }));
    let end = finish(palisade().args(["log", "verify"]).arg(&dir));
    assert_eq!(end.code, Some(lacking.is_some().into()), "{}{}", end.stdout, end.stderr);
    if let Some(note) = lacking {
        let wrong: Vec<_> = found.repair.iter().map(Repair::to_string).chain([note.to_string()]).collect();
        // What to do is indented.
        let said: Vec<_> =
            end.stdout.lines().chain(end.stderr.lines()).filter(|l| !l.starts_with(' ')).collect();
        assert_eq!(said, wrong);
    }
    machines.cluster.start_node(node);
    let Some(doubt) = found.repair else { return false };
    assert!(matches!(doubt.kind, RepairKind::Suspect { .. }), "{doubt}");
    repair_ends(machines, node).await;
    true
}

async fn repair_ends(machines: &Machines, node: u16) {
    const OVER: &str = "the repair is complete";
    eventually(OVER, || async { machines.cluster.log_of(node).contains(OVER).then_some(()) }).await;
}

fn follower(leader: u16) -> u16 {
    leader % 3 + 1
}

/// Of three nodes one is down, so that nothing is acknowledged without the one whose disk fails, once. Afterwards only
/// these two are there: what that one has claimed and did not have would be missed.
#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_write_or_sync_that_failed_is_not_tried_again_and_nothing_in_it_was_acknowledged() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(QUICK) else { return };
    under_load(&mut machines, async |machines, client, ledger| {
        let writes = Rule::every(&[Call::Write], Fault::Io).of("wal-");
        let one_sync = Rule::every(&[Call::Sync], Fault::Io).of("wal-").nth(5);
        for (rule, name) in [(writes, "write"), (one_sync, "fdatasync")] {
            for leads in [true, false] {
                everybody_caught_up(&machines.cluster).await;
                let led = leader(&machines.cluster).await;
                let fails = if leads { led } else { follower(led) };
                let (down, other) = (follower(fails), follower(follower(fails)));
                let (down, other) = if down == led { (other, down) } else { (down, other) };
                machines.cluster.kill_node(down);
                grants_go_on(ledger, 20).await;
                let struck = machines.disk(fails).struck();
                machines.disk(fails).fail(rule.clone());
                let end = end_of(&mut machines.cluster, fails).await;
                ended(&end, 74, &["the disk failed", "shard-0000/wal-", name, "failed with error 5"]);
                let struck = machines.disk(fails).struck() - struck;
                // The parts of a batch are written side by side, and beside them a segment to come.
                assert!(struck == 1 || name == "write", "nothing is synced again: {struck}");
                machines.disk(fails).heal();
                machines.cluster.kill_node(other);
                machines.disk(fails).cut(Cut::Lost).expect("a cut");
                machines.disk(fails).power_on().expect("power");
                machines.cluster.start_node(fails);
                machines.cluster.start_node(down);
                leader(&machines.cluster).await;
                nothing_is_lost(client, ledger, 1).await;
                machines.cluster.start_node(other);
                grants_go_on(ledger, 20).await;
            }
        }
    });
}

#[test]
fn the_others_go_on_without_a_node_whose_disk_failed_and_take_it_back() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(QUICK) else { return };
    let rules = [
        (Rule::every(&[Call::Sync], Fault::Io).of("wal-").nth(1), "error 5"),
        // The directory of a new segment.
        (Rule::every(&[Call::Sync], Fault::Io).of("shard-0000").nth(1), "error 5"),
        (Rule::every(&[Call::Write, Call::Change], Fault::ReadOnly), "error 30"),
    ];
    under_load(&mut machines, async |machines, _, ledger| {
        for (number, (rule, says)) in rules.into_iter().enumerate() {
            everybody_caught_up(&machines.cluster).await;
            let led = leader(&machines.cluster).await;
            let fails = if number == 1 { follower(led) } else { led };
            machines.disk(fails).fail(rule);
            let end = end_of(&mut machines.cluster, fails).await;
            ended(&end, 74, &["the disk failed", "shard-0000/wal-", says]);
            grants_go_on(ledger, 50).await;
            comes_back(machines, fails).await;
            grants_go_on(ledger, 50).await;
        }
        everybody_caught_up(&machines.cluster).await;
    });
}

/// A thread writes no mark after a batch has failed. A ring may already have the mark, and the node then doubts its log
/// until it has a leader's.
#[test]
fn a_node_whose_disk_failed_between_a_mark_and_its_batch_is_made_whole() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(QUICK) else { return };
    under_load(&mut machines, async |machines, _, ledger| {
        let uses_threads = std::env::var("PALISADE_IO").is_ok_and(|io| io == "threads");
        // Batches and marks alternate.
        for nth in [1, 2].repeat(3) {
            everybody_caught_up(&machines.cluster).await;
            let fails = follower(leader(&machines.cluster).await);
            machines.disk(fails).fail(Rule::every(&[Call::Write], Fault::Io).of("wal-").nth(nth));
            ended(&end_of(&mut machines.cluster, fails).await, 74, &["the disk failed", "error 5"]);
            let was_in_doubt = comes_back(machines, fails).await;
            grants_go_on(ledger, 50).await;
            assert!(!(was_in_doubt && uses_threads), "a mark was written without its batch");
        }
        everybody_caught_up(&machines.cluster).await;
    });
}

/// Whatever the start reads or writes: it says which file and why, and tries nothing twice.
#[test]
fn a_start_on_a_disk_that_fails_is_refused_with_the_reason() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(QUICK) else { return };
    under_load(&mut machines, async |machines, _, ledger| {
        grants_go_on(ledger, 50).await;
        let node = follower(leader(&machines.cluster).await);
        let reads = ["IDENTITY", "BOOT", "HARDSTATE"].map(|file| (file, Call::Read, Fault::Io));
        let others = [("BOOT", Call::Write, Fault::ReadOnly), ("BOOT", Call::Sync, Fault::Io)];
        for (file, call, fault) in reads.into_iter().chain(others) {
            machines.cluster.kill_node(node);
            machines.disk(node).fail(Rule::every(&[call], fault).of(file));
            machines.cluster.start_node(node);
            let end = end_of(&mut machines.cluster, node).await;
            let why = if fault == Fault::Io { "Input/output error" } else { "Read-only file system" };
            ended(&end, 71, &[file, why]);
            machines.disk(node).heal();
            machines.cluster.start_node(node);
            grants_go_on(ledger, 5).await;
        }
        everybody_caught_up(&machines.cluster).await;
    });
}

/// What the others have too is fetched from them, though the disk goes on failing where it did.
#[test]
fn a_log_that_cannot_be_read_is_fetched_from_the_others() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(QUICK) else { return };
    under_load(&mut machines, async |machines, _, ledger| {
        grants_go_on(ledger, 50).await;
        let node = follower(leader(&machines.cluster).await);
        machines.cluster.kill_node(node);
        machines.disk(node).fail(Rule::every(&[Call::Read], Fault::Io).of("wal-0000000000000001"));
        machines.cluster.start_node(node);
        repair_ends(machines, node).await;
        grants_go_on(ledger, 50).await;
        machines.disk(node).heal();
        everybody_caught_up(&machines.cluster).await;
    });
}

/// Of a snapshot the log has no need yet.
#[test]
fn a_snapshot_that_finds_no_room_is_given_up_and_taken_when_there_is() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start("snapshot_bytes = 65536") else { return };
    under_load(&mut machines, async |machines, _, ledger| {
        let led = leader(&machines.cluster).await;
        for call in [Call::Change, Call::Write] {
            let struck = machines.disk(led).struck();
            machines.disk(led).fail(Rule::every(&[call], Fault::NoSpace).of("snap-"));
            eventually("a snapshot finds no room", || async {
                (machines.disk(led).struck() > struck).then_some(())
            })
            .await;
            grants_go_on(ledger, 100).await;
            let seen = eventually("the leader answers", || status(&machines.cluster, led)).await;
            assert_eq!(seen.role, "leader");
            machines.disk(led).heal();
            eventually("a snapshot is durable", || async {
                (status(&machines.cluster, led).await?.snapshot > seen.snapshot).then_some(())
            })
            .await;
        }
    });
}

/// As some older file systems are, and some behind a network.
#[test]
fn a_disk_that_can_neither_allocate_nor_sync_a_directory_will_do() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(QUICK) else { return };
    for disk in &machines.disks {
        disk.fail(Rule::every(&[Call::Allocate], Fault::Unknown));
        disk.fail(Rule::every(&[Call::Sync], Fault::Unknown).of("shard-0000"));
    }
    under_load(&mut machines, async |machines, _, ledger| {
        let node = follower(leader(&machines.cluster).await);
        machines.cluster.kill_and_restart(node);
        let struck = machines.disks.iter().map(|disk| disk.struck() + 6).collect::<Vec<_>>();
        eventually("files are made", || async {
            machines.disks.iter().zip(&struck).all(|(disk, enough)| disk.struck() >= *enough).then_some(())
        })
        .await;
        grants_go_on(ledger, 50).await;
        everybody_caught_up(&machines.cluster).await;
    });
}

#[test]
fn a_disk_that_fails_in_an_idle_cluster_is_not_counted_on_until_it_works_again() {
    let _one = one_cluster();
    let Some(machines) = Machines::start("") else { return };
    let cluster = &machines.cluster;
    until_advised(cluster, 1, "may be restarted");
    machines.disk(3).fail(Rule::every(&[Call::Sync], Fault::Io).of("IDENTITY"));
    until_printed(cluster, "palisade status", "[disk_failed");
    until_advised(cluster, 1, "cannot count on node 3");
    until_advised(cluster, 3, "until its disk works again");
    machines.disk(3).heal();
    until_advised(cluster, 1, "may be restarted");
}
