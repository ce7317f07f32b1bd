//! Disasters that destroy every record of the numbers that a cluster has handed out.

use crate::support::numbers::key_in;
use crate::support::shell::{has, line_with};
use crate::support::tls_kit::until_logged;
use crate::support::{Cluster, one_cluster};

const ALL: &[u16] = &[1, 2, 3];

#[test]
fn no_number_repeats_and_no_outdated_write_succeeds_however_often_all_volumes_are_rolled_back() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(2);
    let mut used = cluster.use_numbers();
    cluster.save_volumes("saved");
    for _ in 0..2 {
        let lost = cluster.use_numbers_above(&cluster.use_numbers_above(&used));
        cluster.roll_back("saved", ALL);
        // The same commands again, so numbers that only count commands would repeat.
        used = cluster.use_numbers_above(&cluster.use_numbers_above(&lost));
        for (shard, (lost, used)) in (0..).zip(lost.iter().zip(&used)) {
            let write = format!(
                "palisade set --if-revision {} '{{{}}}/value' outdated",
                lost.revision,
                key_in(shard, 2)
            );
            cluster.ends(&write, 1, &format!("has revision {}", used.revision));
        }
    }
}

#[test]
fn a_cluster_that_is_formatted_again_continues_above_the_numbers_of_the_lost_one() {
    let _one = one_cluster();
    let lost = Cluster::start_sharded(2);
    let used = lost.use_numbers_above(&lost.use_numbers());
    drop(lost);
    Cluster::start_sharded(2).use_numbers_above(&used);
}

#[test]
fn a_watch_that_has_seen_an_undone_write_starts_again() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(2);
    let key = key_in(1, 2);
    cluster.prints(&format!("palisade --timeout 1m set {key} kept"));
    cluster.until_applied("");
    cluster.save_volumes("saved");
    let watch = "palisade --json --timeout 1m watch orders-";
    let mut open = cluster.spawn(watch);
    line_with(&mut open, r#""listed""#);
    cluster.prints(&format!("palisade --timeout 1m set {key} undone"));
    let change: serde_json::Value = serde_json::from_str(&line_with(&mut open, "undone")).expect("JSON");

    cluster.roll_back("saved", ALL);
    // The new log becomes longer than the lost one, so the cursor does not simply lie in the future.
    cluster.prints(&format!("for n in $(seq 10); do palisade --timeout 1m set '{{{key}}}/other' $n; done"));
    let resumed = cluster.spawn(&format!("{watch} --from {}", change["cursor"]));
    for mut watch in [open, resumed] {
        line_with(&mut watch, r#""listing""#);
        has(&line_with(&mut watch, &key), "kept");
    }
}

/// The guard takes a longer log for more data, which is true only while the log does not leap.
#[test]
fn a_backup_after_a_rollback_does_not_replace_the_backup_that_has_the_lost_writes() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(1);
    cluster.use_numbers();
    cluster.save_volumes("saved");
    cluster.prints("for n in $(seq 15); do palisade --timeout 1m set lost-$n v; done; palisade backup nightly; cp nightly good");
    cluster.roll_back("saved", ALL);
    let said = cluster.prints("palisade --timeout 1m set later v; palisade backup --force nightly 2>&1");
    has(&said, "because it has data that the new backup lacks");
    cluster.prints("cmp good nightly.kept-1");
}

/// The survivor must not take the snapshot of the others for a later state of its own log.
#[test]
fn a_majority_that_was_rolled_back_spares_the_only_copy_of_acknowledged_writes() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(1, "snapshot_bytes = 65536");
    cluster.start_all();
    cluster.use_numbers();
    cluster.save_volumes("saved");
    cluster.prints("for n in $(seq 40); do palisade --timeout 1m set lost-$n precious; done");
    cluster.until_applied("");
    cluster.roll_back("saved", &[1, 2]);
    // Few commands, and enough bytes for several snapshots.
    cluster.prints("for n in $(seq 15); do printf %16000s | palisade --timeout 1m set ballast -; done");
    (1..=2).for_each(|node| until_logged(&cluster, node, "saved a snapshot"));

    cluster.start_node(3);
    has(&cluster.ended_node(3).stderr, "this node holds acknowledged data that the cluster lacks");
    let copies =
        cluster.prints("palisade backup --offline node-3 survivor >/dev/null; grep -ao precious survivor");
    assert_eq!(copies.lines().count(), 40);
}
