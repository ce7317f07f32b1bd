//! A node whose files are taken away while it runs acknowledges nothing more, and still serves backups.

use crate::monitoring::advice::until_printed;
use crate::storage::snapshots::SETTINGS;
use crate::support::shell::has;
use crate::support::{Cluster, finish, one_cluster, until};

/// A cluster with a snapshot on each node, and the keys `k0` to `k19`.
fn filled(shards: u32) -> Cluster {
    let mut cluster = Cluster::format_sharded(shards, &format!("suspect_after_ms = 2000\n{SETTINGS}"));
    cluster.start_all();
    cluster.prints("yes | head -c 15000 >value");
    until_printed(&cluster, "palisade set first v && echo written", "written");
    cluster.prints("for n in $(seq 0 19); do palisade set k$n - <value; done");
    if shards == 1 {
        until("snapshots", || (1..=3).all(|n| cluster.log_of(n).contains("saved a snapshot")).then_some(()));
    }
    cluster
}

fn until_halted(cluster: &Cluster, nodes: impl IntoIterator<Item = u16>) {
    for node in nodes {
        until("the halt", || cluster.ask(node, "/status").contains("has stopped writing").then_some(()));
    }
}

fn assert_refuses_writes(cluster: &Cluster, why: &str) {
    assert_ne!(finish(&mut cluster.shell("palisade --timeout 1s set late v")).code, Some(0), "{why}");
}

#[test]
fn nodes_that_lose_any_needed_file_refuse_writes_serve_backups_and_resume_when_it_returns() {
    let _one = one_cluster();
    let cluster = filled(1);
    for files in
        ["shard-0000/wal-*", "shard-0000/snap-*", "shard-0000/HARDSTATE", "IDENTITY", "BOOT", "shard-0000"]
    {
        cluster.prints(&format!("for n in 1 2 3; do mkdir -p aside-$n; mv node-$n/{files} aside-$n; done"));
        until_halted(&cluster, 1..=3);
        assert_refuses_writes(&cluster, files);
        cluster.prints("palisade backup saved && palisade backup --verify saved && rm saved");
        let place = files.split_once('/').map_or("", |(dir, _)| dir);
        cluster.prints(&format!("for n in 1 2 3; do mv aside-$n/* node-$n/{place}; done"));
        until("no halt", || {
            (1..=3).all(|n| !cluster.ask(n, "/status").contains("stopped writing")).then_some(())
        });
        cluster.prints("palisade --timeout 1m set again v");
    }
}

#[test]
fn the_last_copy_is_saved_from_deleted_or_replaced_directories_even_without_a_leader() {
    for (shards, mishap) in [
        (1, "until rm -rf node-$n; do :; done"),
        (1, "cp -a node-$n copy && mv node-$n old-$n && mv copy node-$n"),
        (2, "until rm -rf node-$n/1; do :; done"),
        (2, "rm node-$n/IDENTITY"),
    ] {
        let _one = one_cluster();
        let mut cluster = filled(shards);
        cluster.until_applied("");
        cluster.prints(&format!("for n in 1 2 3; do {mishap}; done"));
        until_halted(&cluster, 1..=3);
        has(&until_printed(&cluster, "palisade status", "has stopped writing"), "palisade backup");
        let writes = "for n in $(seq 0 19); do palisade --timeout 1s set late$n v || exit 1; done";
        assert_ne!(finish(&mut cluster.shell(writes)).code, Some(0), "{mishap}");
        cluster.prints("palisade backup saved && palisade backup --verify saved");

        (1..=2).for_each(|node| cluster.kill_node(node));
        let said =
            cluster.prints(&format!("palisade --endpoints {} backup --salvage last", cluster.endpoint(3)));
        has(&said, "the applied data of node 3");
        cluster.kill_node(3);
        cluster.prints("rm -rf node-3");
        let peers = format!("3={}", cluster.endpoint(3));
        cluster
            .prints(&format!("palisade restore last --cluster c --node 3 --peers {peers} --no-wait node-3"));
        cluster.start_node(3);
        cluster.prints("for n in $(seq 0 19); do palisade --timeout 1m get k$n | grep -q y; done");
    }
}

#[test]
fn a_leader_whose_directory_is_deleted_under_load_stays_up_and_leaves_the_work_to_the_others() {
    let _one = one_cluster();
    let mut cluster = filled(1);
    let hurt = cluster.leader_of("k0");
    let write = "for n in $(seq 25); do palisade --timeout 1m set k0 - <value; done";
    cluster.prints(&format!("({write}) & until rm -rf node-{hurt}; do :; done; wait $!"));
    until_halted(&cluster, [hurt]);
    // The others create, reuse and delete segments and snapshots, and must not take that for a loss.
    (0..3).for_each(|_| drop(cluster.prints(write)));
    until("another leader", || {
        cluster.prints("palisade --timeout 1m set k1 v");
        (cluster.leader_of("k0") != hurt).then_some(())
    });
    assert!(cluster.end_of(hurt).is_none());
    let others = || (1..=3).filter(move |node| *node != hurt);
    assert!(others().all(|node| !cluster.log_of(node).contains("has stopped writing")));
    // The node does not count toward the quorum.
    cluster.kill_node(others().next().expect("a node"));
    assert_refuses_writes(&cluster, "one intact node is no quorum");
}
