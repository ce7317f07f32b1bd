//! Directories that the last release has restored. Each node has a provisional state, with the numbers of its own time.

use super::backup::now;
use crate::support::releases::last_release;
use crate::support::tls_kit::until_logged;
use crate::support::{Cluster, one_cluster, until};

const EPOCH: &str = "palisade --timeout 1m lock --advisory k -- printenv PALISADE_EPOCH";

fn epoch(cluster: &Cluster) -> u64 {
    cluster.prints(EPOCH).parse().expect("an epoch")
}

/// Lets the release restore the nodes, with times that are so many seconds ahead. Returns the highest epoch of those.
fn restored(shards: u16, ahead: [u64; 3]) -> Option<(Cluster, u64)> {
    let release = last_release()?;
    let mut cluster = Cluster::format_released(&release, shards, "");
    (1..=3).for_each(|node| cluster.start_node_of(node, &release.join("palisade")));
    cluster.prints("./old --timeout 1m set kept saved; ./old backup saved");
    cluster.kill_all();
    let peers = [1, 2, 3].map(|node| format!("{node}={}", cluster.endpoint(node))).join(",");
    let times = ahead.map(|seconds| now() + seconds);
    for (node, time) in (1..).zip(times) {
        cluster.prints(&format!(
            "./old restore saved --keep-old --no-wait --as-of {time} --cluster test --peers {peers} \
             --node {node} node-{node}"
        ));
    }
    Some((cluster, times.into_iter().max()? << 20))
}

/// Every node has the data and can lead, and the epochs are above `floor`.
fn serves_above(cluster: &mut Cluster, mut floor: u64) {
    for node in 1..=3 {
        let next = epoch(cluster);
        assert!(next > floor, "{next} after {floor}");
        floor = next;
        assert_eq!(cluster.prints("palisade --timeout 1m get kept"), "saved");
        cluster.until_applied("");
        cluster.kill_node(node);
        epoch(cluster);
        cluster.start_node(node);
    }
}

#[test]
#[ignore = "needs the last release"]
fn provisional_states_serve_above_the_latest_time_that_any_node_was_restored_with() {
    for (shards, ahead) in [(1, [0, 0, 0]), (1, [0, 7_200, 3_600]), (2, [3_600, 0, 7_200])] {
        let _one = one_cluster();
        let Some((mut cluster, floor)) = restored(shards, ahead) else { return };
        cluster.start_all();
        serves_above(&mut cluster, floor);
    }
}

#[test]
#[ignore = "needs the last release"]
fn the_first_start_of_the_release_can_be_interrupted_before_and_after_node_1_has_raised_its_state() {
    for moment in ["the cluster is formed", "chose the floors"] {
        let _one = one_cluster();
        let Some((mut cluster, floor)) = restored(1, [0, 0, 3_600]) else { return };
        let old = cluster.path("old");
        (1..=3).for_each(|node| cluster.start_node_of(node, &old));
        (2..=3).for_each(|node| until_logged(&cluster, node, "the cluster is formed"));
        until_logged(&cluster, 1, moment);
        cluster.kill_all();
        (2..=3).for_each(|node| cluster.start_node(node));
        // The release may have been quicker than the kill, and have sent the state of node 1.
        until("node 3 waits, or is ready", || {
            cluster.until_listening(3);
            let said = cluster.ask(3, "/readyz");
            (said.contains("waiting for node 1, because") || said.contains(" 200 ")).then_some(())
        });
        cluster.start_node(1);
        serves_above(&mut cluster, floor);
    }
}

#[test]
#[ignore = "needs the last release"]
fn the_backup_of_a_provisional_state_is_restored_above_its_time() {
    let _one = one_cluster();
    let Some((mut cluster, floor)) = restored(1, [3_600; 3]) else { return };
    cluster.prints("palisade backup --offline node-1 again");
    super::backup::restore_all(&mut cluster, "again");
    serves_above(&mut cluster, floor);
}
