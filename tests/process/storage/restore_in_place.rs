//! A restore into the volumes of containers: from their variables, and beside their old data.

use crate::cluster::forming::until_says;
use crate::support::shell::has;
use crate::support::{Cluster, finish, one_cluster};

/// The variables of a node's container.
fn variables(cluster: &Cluster, node: u16) -> String {
    let peers = [1, 2, 3].map(|peer| format!("{peer}={}", cluster.endpoint(peer))).join(",");
    format!("env PALISADE_CLUSTER_NAME=test PALISADE_PEERS={peers} PALISADE_NODE={node}")
}

#[test]
fn a_restore_beside_the_old_data_changes_nothing_until_it_can_succeed_and_loses_nothing() {
    let _one = one_cluster();
    for shards in [1, 2] {
        let mut cluster = Cluster::start_sharded(shards);
        cluster.prints("palisade --timeout 1m set k saved; palisade backup - > saved; palisade set k later");
        let restore = |cluster: &Cluster, node, words: &str| {
            format!("{} palisade restore --no-wait {words} node-{node}", variables(cluster, node))
        };
        cluster.ends(&restore(&cluster, 1, "--keep-old saved"), 78, "in use");
        cluster.kill_all();
        let before = cluster.prints("head -c -1 saved > short; rm -r node-3; ls -A node-1");
        cluster.ends(&restore(&cluster, 1, "saved"), 78, "add --keep-old");
        cluster.ends(&restore(&cluster, 1, "--keep-old short"), 78, "short");
        cluster.ends("palisade restore --node 1 --keep-old saved node-1", 64, "or set PALISADE_PEERS");
        cluster.ends(&restore(&cluster, 1, "--keep-old node-1/IDENTITY"), 64, "inside the data directory");
        assert_eq!(cluster.prints("ls -A node-1"), before);

        let suspended = cluster
            .spawn(&format!("{} PALISADE_SUSPENDED=yes palisade serve node-1", variables(&cluster, 1)));
        until_says(cluster.port(1), "/healthz", " 200 ");
        until_says(cluster.port(1), "/readyz/traffic", "suspended");
        let said = |node, words| cluster.prints(&restore(&cluster, node, &format!("2>&1 < saved {words} -")));
        for node in [1, 2, 3] {
            assert!(!said(node, "--keep-old").contains("warning"));
        }
        has(&said(1, "--keep-old --node 2"), "belongs to node 1 of test, but is being restored as node 2");
        let again = said(1, "--keep-old");
        has(&again, "the old data is in node-1/before-restore-1,");
        has(&again, "node-1/before-restore-3");
        drop(suspended);
        cluster.start_all();
        assert_eq!(cluster.prints("palisade --timeout 1m get k"), "saved");
        assert_eq!(
            cluster.prints("echo node-?/before*"),
            "node-1/before-restore-1 node-1/before-restore-2 node-1/before-restore-3 node-2/before-restore-1"
        );
        let old = cluster
            .prints("palisade backup --offline node-1/before-restore-1 - | palisade backup --verify -");
        has(&old, "can be restored");
    }
}

fn restore(cluster: &Cluster, node: u16, floor: &str) -> String {
    format!("{} palisade restore --no-wait --keep-old {floor} saved node-{node}", variables(cluster, node))
}

#[test]
fn a_restore_beside_data_with_a_higher_floor_is_refused_until_it_gets_the_floor_that_it_names() {
    let _one = one_cluster();
    for shards in [1, 2] {
        let mut cluster = Cluster::start_sharded(shards);
        cluster.prints("palisade --timeout 1m backup - > saved");
        let epoch_after = |cluster: &mut Cluster, floor: &str| {
            (1..=3).for_each(|node| drop(cluster.prints(&restore(cluster, node, floor))));
            cluster.start_all();
            let epoch =
                cluster.prints("palisade --timeout 1m lock k --resource r -- printenv PALISADE_EPOCH");
            cluster.kill_all();
            epoch.parse::<u64>().unwrap()
        };
        cluster.kill_all();
        // This floor is never used, so it does not count.
        cluster.prints(&restore(&cluster, 1, "--epoch-floor 4000000000000000000"));
        let seen = epoch_after(&mut cluster, "--epoch-floor 4600000000000000");
        let before = cluster.prints("ls -A node-1");
        let refused = finish(&mut cluster.shell(&restore(&cluster, 1, "").replace("--no-wait", "--wait 1h")));
        assert_eq!(refused.code, Some(78), "{}", refused.stderr);
        let named = refused.stderr.split_once("with --epoch-floor ").and_then(|it| it.1.split_once(','));
        let floor = format!("--epoch-floor {}", named.expect("a floor").0);
        assert_eq!(cluster.prints("ls -A node-1"), before);
        // The data that has granted the fence is now in a subdirectory.
        cluster.prints(&restore(&cluster, 1, &floor));
        cluster.ends(&restore(&cluster, 1, ""), 78, "node-1/before-restore-3 is further ahead");
        assert!(epoch_after(&mut cluster, &floor) > seen);
        assert!(!cluster.prints(&restore(&cluster, 1, &format!("{floor} 2>&1"))).contains("cannot read"));
        for (node, damage) in
            [(2, "find node-2 -name 'snap-*' -delete"), (3, "find node-3 -name IDENTITY -delete")]
        {
            cluster.prints(&format!("rm -r node-{node}/before-*; {damage}"));
            has(&cluster.prints(&restore(&cluster, node, "2>&1")), "cannot read the epochs of the old data");
        }
    }
}

#[test]
fn one_shard_with_a_higher_floor_is_enough_to_refuse_a_restore() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(2);
    cluster.prints("palisade --timeout 1m backup - > saved");
    cluster.kill_all();
    (1..=3).for_each(|node| drop(cluster.prints(&restore(&cluster, node, "--epoch-floor 4600000000000000"))));
    cluster.prints("cp -a node-1 unused");
    cluster.start_all();
    cluster.prints("palisade --timeout 1m locks");
    cluster.kill_all();
    for shard in [0, 1] {
        // As if this shard had never had a leader.
        cluster.prints(&format!("mv node-1/{shard} used; mv unused/{shard} node-1"));
        cluster.ends(&restore(&cluster, 1, ""), 78, "node-1 is further ahead");
        cluster.prints(&format!("rm -r node-1/{shard}; mv used node-1/{shard}"));
    }
}

#[test]
fn a_node_neither_serves_nor_formats_a_volume_whose_restore_was_interrupted() {
    let _one = one_cluster();
    let cluster = Cluster::format("");
    cluster.prints("mkdir -p node-1/before-restore-unfinished node-4/before-restore-1; rm node-1/IDENTITY");
    for (variables, dir) in
        [(String::new(), "node-1"), (variables(&cluster, 1), "node-1"), (variables(&cluster, 1), "node-4")]
    {
        cluster.ends(&format!("{variables} palisade serve {dir}"), 78, "run the same restore again");
    }
}
