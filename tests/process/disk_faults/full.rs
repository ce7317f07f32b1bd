//! Disks that are full: real file systems, small enough to be filled. Who cannot write more says so, others lead, what frees
//! something passes, and when there is room all goes on by itself.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use palisade_client::{CallError, Refusal};
use palisade_disk_faults::small::{mount_ext4, mount_for_oneself, mount_partition};

use super::{Machines, QUICK, grants_go_on, under_load};
use crate::cluster::kill::everybody_caught_up;
use crate::monitoring::advice::until_advised;
use crate::support::asking::{eventually, leader};
use crate::support::{Cluster, finish, half_the_host, note};

/// Room for the journal of the file system and for some segments.
const BYTES: u64 = 24 << 20;

/// Three nodes, each on a small file system of its own. Only this thread and what it starts sees them.
fn small_machines(settings: &str) -> Option<Machines> {
    let cluster = Cluster::format_steady(&format!("{}\n{QUICK}{settings}", super::SETTINGS));
    let mount = |node: u16| {
        let at = cluster.node_dir(node);
        let formatted = cluster.path(&format!("formatted-{node}"));
        std::fs::rename(&at, &formatted)?;
        std::fs::create_dir(&at)?;
        mount_ext4(&cluster.path(&format!("disk-{node}")), BYTES, &at)?;
        std::fs::remove_dir(at.join("lost+found"))?;
        let end = finish(std::process::Command::new("cp").arg("-a").arg(formatted.join(".")).arg(&at));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        Ok(())
    };
    if let Err(why) = mount_for_oneself().and_then(|()| (1..=3).try_for_each(mount)) {
        note(&format!("SKIPPED: no small file system (ext4 by a loop device, as root): {why}"));
        return None;
    }
    let mut machines = Machines { cluster, disks: Vec::new() };
    machines.cluster.start_all();
    Some(machines)
}

/// Runs a test on a thread of its own, whose mounts go with it.
fn with_own_mounts(test: fn()) {
    let _half = half_the_host();
    if let Err(panic) = std::thread::spawn(test).join() {
        std::panic::resume_unwind(panic);
    }
}

/// Runs a test in a directory on a small file system of its own, which only it sees.
pub(super) fn with_small_disk(test: impl FnOnce(&Path) + Send) {
    with_mounted(|file, at| mount_ext4(file, BYTES, at), test);
}

/// The same on a partition, with room for a log as it is configured by default.
pub(crate) fn with_partition(test: impl FnOnce(&Path) + Send) {
    with_mounted(|file, at| mount_partition(file, 160 << 20, at), test);
}

fn with_mounted(mount: fn(&Path, &Path) -> io::Result<()>, test: impl FnOnce(&Path) + Send) {
    let dir = tempfile::tempdir().expect("a directory");
    let at = dir.path().join("at");
    std::fs::create_dir(&at).expect("a directory");
    let run = || match mount_for_oneself().and_then(|()| mount(&dir.path().join("disk"), &at)) {
        Ok(()) => test(&at),
        Err(why) => note(&format!("SKIPPED: no small file system (ext4 by a loop device, as root): {why}")),
    };
    std::thread::scope(|scope| {
        if let Err(panic) = scope.spawn(run).join() {
            std::panic::resume_unwind(panic);
        }
    });
}

/// Somebody else's file takes all that is left of a node's disk. That can take seconds, and the test's own thread must
/// go on renewing its sessions.
async fn fill_node(cluster: &Cluster, node: u16) -> PathBuf {
    let dir = cluster.node_dir(node);
    tokio::task::spawn_blocking(move || fill(&dir)).await.expect("the disk is filled")
}

/// Somebody else's file takes all that is left of a disk.
pub(super) fn fill(dir: &Path) -> PathBuf {
    let path = dir.join("foreign");
    let mut file = File::create(&path).expect("a file");
    let full = std::io::copy(&mut std::io::repeat(7), &mut file).expect_err("it ends when the disk is full");
    assert_eq!(full.kind(), ErrorKind::StorageFull, "{full}");
    path
}

async fn is_full(cluster: &Cluster, node: u16, full: bool) {
    eventually("a disk is full, or has room again", || async {
        (cluster.metric(node, "palisade_disk_full") == u64::from(full)).then_some(())
    })
    .await;
}

#[test]
fn a_leader_whose_disk_is_full_hands_over_and_is_one_of_the_others_when_there_is_room() {
    with_own_mounts(|| {
        let Some(mut machines) = small_machines("") else { return };
        under_load(&mut machines, async |machines, _, ledger| {
            let cluster = &machines.cluster;
            everybody_caught_up(cluster).await;
            let led = leader(cluster).await;
            let foreign = fill_node(cluster, led).await;
            is_full(cluster, led, true).await;
            eventually("another leads", || async { (leader(cluster).await != led).then_some(()) }).await;
            let log = cluster.log_of(led);
            let said = log.lines().find(|line| line.contains("the disk is full")).expect("it is said");
            // A segment of 1 MiB, and half of one for snapshots.
            let facts =
                [&format!("dir={}", cluster.node_dir(led).display()), "free_bytes=", "needed_bytes=1572864"];
            assert!(facts.iter().all(|fact| said.contains(*fact)), "{said}");
            grants_go_on(ledger, 200).await;
            std::fs::remove_file(foreign).expect("the file is there");
            is_full(cluster, led, false).await;
            everybody_caught_up(cluster).await;
        });
    });
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn where_all_disks_are_full_what_frees_passes_and_all_goes_on_when_there_is_room() {
    with_own_mounts(|| {
        let Some(mut machines) = small_machines("") else { return };
        under_load(&mut machines, async |machines, client, ledger| {
            let cluster = &machines.cluster;
            everybody_caught_up(cluster).await;
            let session = client.session().ttl(Duration::from_secs(6)).owner("witness").open().await;
            let session = session.expect("a session");
            let held = session.fenced("held", "nothing").acquire().await.expect("a grant");
            let mut foreign = Vec::new();
            for node in 1..=3 {
                foreign.push(fill_node(cluster, node).await);
            }
            eventually("an acquire is refused with the reason", || async {
                match session.advisory("more").try_acquire().await {
                    Ok(Some(guard)) => guard.release().await.err().and(None),
                    Err(CallError::Refused(Refusal::DiskFull { .. })) => Some(()),
                    _ => {
                        assert!(held.is_valid(), "the witness has lost its session");
                        None
                    }
                }
            })
            .await;
            // Two sessions renew every 2 and 10 s, so this is longer than the witness would live without renewals.
            let renewed =
                || (1..=3).map(|n| cluster.metric(n, "palisade_sessions_renewed_total")).sum::<u64>();
            let enough = renewed() + 8;
            eventually("sessions are renewed", || async { (renewed() >= enough).then_some(()) }).await;
            assert!(held.is_valid());
            let seen = client.describe("held").await.expect("a read").value;
            assert_eq!(seen.holders.first().map(|h| h.epoch), Some(held.fence().epoch()));
            held.release().await.expect("a release passes");
            assert!(client.describe("held").await.expect("a read").value.holders.is_empty());

            foreign.iter().for_each(|file| std::fs::remove_file(file).expect("the file is there"));
            grants_go_on(ledger, 200).await;
            everybody_caught_up(cluster).await;
            session.close().await.expect("a close");
        });
    });
}

/// No snapshot is due before the log has filled the disk.
#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_disk_that_the_log_has_filled_is_freed_by_snapshots() {
    with_own_mounts(|| {
        let Some(mut machines) = small_machines("snapshot_bytes = 1073741824") else { return };
        under_load(&mut machines, async |machines, client, ledger| {
            let cluster = &machines.cluster;
            let session = client.session().ttl(super::TTL).owner("writer").open().await.expect("a session");
            eventually("a disk is full, and has room again", || async {
                // Refused or not: the log grows faster by large values.
                let _ = session.put("large", [7; 16_000]).await;
                (1..=3)
                    .any(|node| cluster.log_of(node).contains("the disk has free space again"))
                    .then_some(())
            })
            .await;
            grants_go_on(ledger, 200).await;
            everybody_caught_up(cluster).await;
        });
    });
}

#[test]
fn a_node_without_room_for_a_start_is_not_restarted_although_its_log_has_room() {
    with_own_mounts(|| {
        let Some(machines) = small_machines("") else { return };
        let cluster = &machines.cluster;
        until_advised(cluster, 3, "may be restarted");
        let foreign = fill(&cluster.node_dir(3));
        until_advised(cluster, 3, "until its disk has free space");
        assert_eq!(cluster.metric(3, "palisade_disk_full"), 0);
        std::fs::remove_file(foreign).expect("the file is there");
        until_advised(cluster, 3, "may be restarted");
    });
}
