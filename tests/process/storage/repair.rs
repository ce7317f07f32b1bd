//! A bit flips on the disk of a node that is down: it is started again, says what it may have lost, takes no part
//! until the others have made it whole, and then stands in for each of them.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use palisade_client::Session;
use rustix::process::Signal;

use crate::cluster::kill::everybody_caught_up;
use crate::storage::snapshots::{Told, client, nothing_is_lost, work};
use crate::support::asking::{eventually, leader, run, status};
use crate::support::shell::has;
use crate::support::tls_kit::until_logged;
use crate::support::{
    Cluster, Finished, Process, finish, format_alone, half_the_host, one_cluster, palisade, until,
};

const SETTINGS: &str = "snapshot_bytes = 262144\nsegment_bytes = 1048576";
const DAMAGE_FOUND: &str = "palisade_disk_damage_timestamp_seconds";
/// Where the batches of a segment begin, and the chunks of a snapshot.
const DATA_START: u64 = 36_864;

/// The files of a node's shard whose names begin so, in order.
fn files(cluster: &Cluster, node: u16, prefix: &str) -> Vec<PathBuf> {
    let entries =
        std::fs::read_dir(cluster.node_dir(node).join("shard-0000")).expect("the shard's directory");
    let named = |path: &PathBuf| path.file_name().is_some_and(|n| n.to_string_lossy().starts_with(prefix));
    let mut files: Vec<PathBuf> =
        entries.map(|entry| entry.expect("an entry").path()).filter(named).collect();
    files.sort();
    files
}

/// Flips a bit of what is recorded there or next behind it: between batches there are zeros, which nobody misses.
fn flip(file: &Path, at: u64) {
    let handle = OpenOptions::new().read(true).write(true).open(file).expect("a file");
    let mut bytes = vec![0; 64 << 10];
    let read = handle.read_at(&mut bytes, at).expect("a read");
    let skip = bytes[..read].iter().position(|byte| *byte != 0).expect("something is recorded");
    handle.write_all_at(&[bytes[skip] ^ 4], at + skip as u64).expect("a write");
}

/// Damages the log of a node that has written more than one batch.
pub(crate) fn damage_first_batch(cluster: &Cluster, node: u16) {
    let root = cluster.node_dir(node);
    let shard = if root.join("0").is_dir() { root.join("0") } else { root };
    flip(&shard.join("shard-0000/wal-0000000000000001"), DATA_START);
}

async fn open(cluster: &Cluster) -> Session {
    client(cluster.endpoints()).session().owner("worker").open().await.expect("a session")
}

/// The third node is down and damaged: it comes back, and in the end stands in for each of the others.
async fn comes_back_whole(cluster: &mut Cluster, session: &Session, told: &mut Told, damaged: &str) {
    work(session, told, 10).await;
    // Without anybody who could help.
    cluster.signal_node(1, Signal::STOP);
    cluster.signal_node(2, Signal::STOP);
    cluster.start_node(3);
    let what = eventually("the damaged node says that it is in repair", || async {
        status(cluster, 3).await?.repair().map(str::to_owned)
    })
    .await;
    assert!(what.contains(damaged) && what.contains("is damaged at byte"), "{what}");
    until("the metric", || (cluster.metric(3, "palisade_in_repair") == 1).then_some(()));
    assert!(!files(cluster, 3, "damaged-").is_empty());
    assert!(cluster.metric(3, DAMAGE_FOUND) > 0);
    cluster.signal_node(1, Signal::CONT);
    cluster.signal_node(2, Signal::CONT);
    eventually("the damaged node is made whole", || async {
        status(cluster, 3).await?.repair().is_none().then_some(())
    })
    .await;
    everybody_caught_up(cluster).await;
    assert!(cluster.log_of(3).contains("the repair is complete"), "{}", cluster.logs());
    eventually("what was set aside is removed", || async {
        (files(cluster, 3, "damaged-").is_empty() && files(cluster, 3, "REPAIR").is_empty()).then_some(())
    })
    .await;
    nothing_is_lost(cluster, 3, told).await;
    for away in [1, 2] {
        cluster.kill_node(away);
        work(session, told, 10).await;
        assert_ne!(leader(cluster).await, away);
        nothing_is_lost(cluster, 3, told).await;
        cluster.start_node(away);
        everybody_caught_up(cluster).await;
    }
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_node_with_a_flipped_bit_in_its_log_is_made_whole_by_the_others() {
    let _half = half_the_host();
    let mut cluster = Cluster::start();
    run(async {
        let (session, mut told) = (open(&cluster).await, Told::default());
        work(&session, &mut told, 30).await;
        everybody_caught_up(&cluster).await;
        cluster.kill_node(3);
        let segment = files(&cluster, 3, "wal-").first().cloned().expect("a segment");
        flip(&segment, DATA_START + 100_000);
        comes_back_whole(&mut cluster, &session, &mut told, "wal-").await;
    });
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_node_with_flipped_bits_in_its_snapshots_is_made_whole_by_the_others() {
    let _half = half_the_host();
    let mut cluster = Cluster::start_with(SETTINGS);
    run(async {
        let (session, mut told) = (open(&cluster).await, Told::default());
        let mut has_two = false;
        while !has_two {
            work(&session, &mut told, 60).await;
            everybody_caught_up(&cluster).await;
            has_two = status(&cluster, 3).await.is_some_and(|s| s.log_bytes < s.last.0 * 3_000)
                && files(&cluster, 3, "snap-").len() >= 2
                && !files(&cluster, 3, "wal-").iter().any(|f| f.ends_with("wal-0000000000000001"));
        }
        cluster.kill_node(3);
        for snapshot in files(&cluster, 3, "snap-") {
            flip(&snapshot, 4096 + 200);
        }
        comes_back_whole(&mut cluster, &session, &mut told, "snap-").await;
    });
}

#[test]
fn damage_shows_in_the_metrics_after_the_repair_and_a_restart_and_a_crash_does_not() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    cluster.prints("palisade lock --advisory k -- true");
    run(everybody_caught_up(&cluster));
    cluster.kill_node(3);
    damage_first_batch(&cluster, 3);
    cluster.start_node(3);
    until_logged(&cluster, 3, "the repair is complete");
    for (node, is_damaged) in [(3, true), (2, false)] {
        cluster.kill_and_restart(node);
        cluster.until_listening(node);
        until("it is ready", || cluster.ask(node, "/readyz").contains(" 200 ").then_some(()));
        assert_eq!(cluster.metric(node, DAMAGE_FOUND) > 0, is_damaged, "node {node}");
    }
}

/// Nobody else holds what it held: it is refused with file and offset, as ever.
#[test]
fn a_node_alone_refuses_to_start_and_names_file_and_offset() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = dir.path().join("node");
    format_alone(&node);
    let mut process = Process::start(palisade().arg("serve").arg(&node));
    let segment = node.join("shard-0000/wal-0000000000000001");
    // Sealed: it was acknowledged, whatever it is.
    until("a batch and its seal", || {
        let bytes = std::fs::read(&segment).ok()?;
        let page = bytes.get(DATA_START as usize + 4096..DATA_START as usize + 8192)?;
        page.starts_with(b"PBAT").then_some(())
    });
    process.kill();
    flip(&segment, DATA_START + 200);
    let end = finish(palisade().arg("serve").arg(&node));
    assert_eq!(end.code, Some(78), "{}", end.stderr);
    assert!(end.stderr.contains("wal-0000000000000001 is damaged at byte 36864"), "{}", end.stderr);
    assert!(!node.join("shard-0000/REPAIR").exists());
}

/// The scrub meets it while the node runs; the node ends, and its next start has it repaired.
#[test]
#[ignore = "slow: .ci/long asks for it"]
fn damage_that_the_scrub_finds_ends_the_node_and_the_next_start_repairs_it() {
    let _half = half_the_host();
    let mut cluster = Cluster::start_with("segment_bytes = 1048576\nscrub_interval_s = 1");
    run(async {
        let (session, mut told) = (open(&cluster).await, Told::default());
        work(&session, &mut told, 200).await;
        everybody_caught_up(&cluster).await;
        let old = files(&cluster, 3, "wal-").first().cloned().expect("a segment");
        flip(&old, DATA_START + 200_000);
        let Finished { code, stderr, .. } = cluster.ended_node(3);
        assert!(stderr.contains("the scrub has found damage") && stderr.contains("wal-"), "{stderr}");
        assert_eq!(code, Some(75), "a service manager is to start it again");
        has(&cluster.prints("cat node-3/DAMAGED"), "wal-0000000000000001 is damaged at byte");
        cluster.start_node(3);
        eventually("the damaged node is made whole", || async {
            let whole = status(&cluster, 3).await?.repair().is_none();
            (whole && cluster.log_of(3).contains("the repair is complete")).then_some(())
        })
        .await;
        everybody_caught_up(&cluster).await;
        nothing_is_lost(&cluster, 3, &told).await;
    });
}
