//! States that only 0.1.5's restore, or the upgrade from that release, has left on disk (tests/stored/README.md).

use std::path::Path;

use super::archives::unpack;
use crate::support::asking::until_newest;
use crate::support::{Cluster, Permit, until};

const EPOCH: &str = "palisade --timeout 1m lock --advisory k -- printenv PALISADE_EPOCH";
/// The time that `write_rare.py` gave to the restores.
const FUTURE: u64 = 4_102_444_800;

fn epoch(cluster: &Cluster) -> u64 {
    cluster.prints(EPOCH).parse().expect("an epoch")
}

/// The floor of a restore whose time is so many seconds after [`FUTURE`].
fn floor(seconds: u64) -> u64 {
    (FUTURE + seconds) << 20
}

fn rare(name: &str) -> (Permit, Cluster) {
    let (permit, cluster, _) =
        unpack(&Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/stored/rare/{name}.tar.xz")));
    (permit, cluster)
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
#[ignore = "slow: the step `upgrade` asks for it"]
fn provisional_states_serve_above_the_latest_time_that_any_node_was_restored_with() {
    // The first has the same time on all nodes, in January 2027.
    for (name, floor) in [("past", 1_799_000_000 << 20), ("unequal", floor(7_200)), ("shards", floor(7_200))]
    {
        let (_permit, mut cluster) = rare(&format!("provisional-{name}"));
        cluster.start_all();
        serves_above(&mut cluster, floor);
    }
}

#[test]
#[ignore = "slow: the step `upgrade` asks for it"]
fn the_first_start_of_the_release_can_be_interrupted_before_and_after_node_1_has_raised_its_state() {
    for name in ["provisional-formed", "provisional-raised"] {
        let (_permit, mut cluster) = rare(name);
        (2..=3).for_each(|node| cluster.start_node(node));
        let status = format!("palisade --json --endpoints {} status || true", cluster.endpoint(3));
        until("node 3 waits", || {
            cluster.prints(&status).contains("node 3: waiting for node 1, because").then_some(())
        });
        cluster.start_node(1);
        serves_above(&mut cluster, floor(3_600));
    }
}

#[test]
#[ignore = "slow: the step `upgrade` asks for it"]
fn the_backup_of_a_provisional_state_is_restored_above_its_time() {
    let (_permit, mut cluster) = rare("provisional-unequal");
    cluster.prints("palisade backup --offline node-2 again");
    super::backup::restore_all(&mut cluster, "again");
    serves_above(&mut cluster, floor(7_200));
}

#[test]
#[ignore = "slow: the step `upgrade` asks for it"]
fn the_numbers_of_a_cluster_that_was_restored_far_ahead_rise_after_a_rollback_to_its_old_volumes() {
    let (_permit, mut cluster) = rare("far-ahead");
    cluster.prints("mkdir before; cp -a node-* before");
    cluster.start_all();
    until_newest(&cluster, 2);
    let lost = cluster.use_numbers_above(&cluster.use_numbers());
    assert!(lost.iter().all(|numbers| numbers.epoch > 1 << 60), "{lost:?}");
    cluster.roll_back("before", &[1, 2, 3]);
    until_newest(&cluster, 2);
    cluster.use_numbers_above(&lost);
}

#[test]
#[ignore = "slow: the step `upgrade` asks for it"]
fn a_shard_keeps_the_ttl_that_it_has_learned_from_another_shard() {
    let (_permit, mut cluster) = rare("seen-ttl");
    cluster.start_all();
    let limits = cluster.object("--timeout 1m limits");
    let shards = limits["shards"].as_array().expect("shards");
    let ttls = Vec::from_iter(shards.iter().map(|shard| shard["limits"]["ttl_max"]["value"].as_u64()));
    assert_eq!(ttls, [Some(1_200_000); 2]);
}
