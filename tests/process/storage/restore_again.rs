//! Restores with one more mishap: they are repeated, interrupted, or made while the old cluster can still run.

use std::collections::BTreeMap;

use palisade_types::shards::{all_shards, shard_of};

use crate::support::shell::has;
use crate::support::tls_kit::{FILES, authority, certify, until_logged};
use crate::support::{Cluster, Process, finish, one_cluster, until};

/// One key for each shard.
fn keys(shards: u32) -> Vec<String> {
    let key = |shard| (0..).map(|n| format!("k{n}")).find(|key| shard_of(key, shards) == shard);
    all_shards(shards).filter_map(key).collect()
}

/// Restores a node of a cluster whose members have the addresses of these nodes of `cluster`.
fn restore(cluster: &Cluster, words: &str, hosts: &[u16], node: u16, dir: &str) -> String {
    let peers: Vec<_> =
        (1..).zip(hosts).map(|(id, host)| format!("{id}={}", cluster.endpoint(*host))).collect();
    let peers = peers.join(",");
    let restore =
        format!("palisade restore {words} --no-wait --cluster test --peers {peers} --node {node} {dir}");
    cluster.prints(&format!("rm -rf {dir}; {restore} 2>&1"))
}

/// Restores the three nodes in their places, and starts none.
fn restore_in_place(cluster: &mut Cluster, words: &str) {
    cluster.kill_all();
    for node in 1..=3 {
        restore(cluster, words, &[1, 2, 3], node, &format!("node-{node}"));
    }
}

/// The epoch of a new grant, and the revision of a new write, in each shard.
fn counters(cluster: &Cluster, shards: u32) -> BTreeMap<(String, bool), u64> {
    let mut all = BTreeMap::new();
    for key in keys(shards) {
        let epoch = format!("palisade --timeout 1m lock --advisory {key} -- printenv PALISADE_EPOCH");
        for (is_epoch, line) in [(true, epoch), (false, format!("palisade --timeout 1m set {{{key}}}/v 1"))] {
            all.insert((key.clone(), is_epoch), cluster.prints(&line).parse().expect("a number"));
        }
    }
    all
}

fn all_rise(cluster: &Cluster, shards: u32, before: &mut BTreeMap<(String, bool), u64>) {
    let now = counters(cluster, shards);
    assert!(now.iter().all(|(name, it)| *it > before[name]), "{now:?} after {before:?}");
    *before = now;
}

/// The text of `status`, once it has these words.
fn until_status(cluster: &Cluster, words: &str, wanted: &str) {
    let status = || finish(&mut cluster.shell(&format!("palisade --json {words} status"))).stdout;
    until(wanted, || status().contains(wanted).then_some(()));
}

/// Restores a cluster of one node at the address of a node of `cluster`, and starts it.
fn start_alone(cluster: &Cluster, host: u16) -> Process {
    restore(cluster, "saved", &[host], 1, "alone");
    cluster.spawn("palisade serve alone")
}

fn locks_at(cluster: &Cluster, hosts: &[u16], words: &str) {
    let endpoints: Vec<_> = hosts.iter().map(|host| cluster.endpoint(*host)).collect();
    let endpoints = endpoints.join(",");
    cluster
        .prints(&format!("palisade {words} --timeout 1m --endpoints {endpoints} lock --advisory k -- true"));
}

fn exits_with(cluster: &mut Cluster, node: u16, words: &str) {
    let end = cluster.ended_node(node);
    assert_eq!(end.code, Some(78), "{}", end.stderr);
    has(&end.stderr, words);
}

#[test]
fn every_repeat_of_a_restore_has_higher_fences_and_revisions() {
    for shards in [1, 4] {
        let _one = one_cluster();
        let mut cluster = Cluster::start_sharded(shards);
        cluster.prints("palisade --timeout 1m backup monday");
        let mut before = counters(&cluster, shards);
        cluster.prints("palisade backup tuesday");
        for file in ["monday", "tuesday", "monday"] {
            restore_in_place(&mut cluster, file);
            cluster.prints("for n in 1 2 3; do rm -rf unused-$n; cp -a node-$n unused-$n; done");
            cluster.start_all();
            all_rise(&cluster, shards, &mut before);
        }
        // Directories that were restored long ago, and only start now.
        cluster.kill_all();
        cluster.prints("for n in 1 2 3; do rm -r node-$n; mv unused-$n node-$n; done");
        cluster.start_all();
        all_rise(&cluster, shards, &mut before);
        cluster.kill_node(1);
        all_rise(&cluster, shards, &mut before);
    }
}

#[test]
fn old_nodes_stop_although_they_have_leapt_past_the_restored_cluster() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(1);
    cluster.prints("palisade --timeout 1m backup saved");
    restore_in_place(&mut cluster, "saved");
    cluster.start_all();
    locks_at(&cluster, &[1, 2, 3], "");
    cluster.until_applied("");
    cluster.kill_all();
    let new = start_alone(&cluster, 3);
    locks_at(&cluster, &[3], "");
    new.signal(rustix::process::Signal::STOP);
    [1, 2].into_iter().for_each(|node| cluster.start_node(node));
    locks_at(&cluster, &[1, 2], "");
    new.signal(rustix::process::Signal::CONT);
    [1, 2].into_iter().for_each(|node| exits_with(&mut cluster, node, "a restore has replaced this cluster"));
    locks_at(&cluster, &[3], "");
}

#[test]
fn a_node_whose_birth_is_only_in_its_log_serves_without_all_voters_and_stops_for_a_successor() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(1);
    cluster.prints("palisade --timeout 1m backup saved");
    restore_in_place(&mut cluster, "saved");
    cluster.start_all();
    locks_at(&cluster, &[1, 2, 3], "");
    cluster.until_applied("");
    cluster.kill_all();
    [2, 3].into_iter().for_each(|node| cluster.start_node(node));
    locks_at(&cluster, &[2, 3], "");
    cluster.kill_all();
    let _new = start_alone(&cluster, 3);
    locks_at(&cluster, &[3], "");
    cluster.start_node(1);
    exits_with(&mut cluster, 1, "a restore has replaced this cluster");
}

#[test]
fn old_nodes_that_boot_after_a_restore_stop_until_an_operator_reinstates_them() {
    for (shards, has_tls) in [(1, true), (4, false)] {
        let _one = one_cluster();
        let settings = if has_tls { format!("{FILES}tls = \"require\"") } else { String::new() };
        let mut cluster = Cluster::format_sharded(shards, &settings);
        let ca = authority(&cluster, "ca");
        (1..=3).filter(|_| has_tls).for_each(|node| drop(certify(&cluster, &ca, node, 30)));
        let tls = if has_tls { "--credentials node-2/tls" } else { "" };
        cluster.start_all();
        // A backup has the settings only once the new cluster has raised its version.
        until_status(&cluster, tls, &format!("\"version\":{}", palisade_types::ClusterVersion::NEWEST));
        cluster.prints(&format!("palisade {tls} --timeout 1m backup saved"));
        cluster.kill_all();
        let start_new = |cluster: &Cluster| {
            restore(cluster, "saved", &[1], 1, "alone");
            cluster.prints(if has_tls { "cp -r node-1/tls alone" } else { "" });
            let new = cluster.spawn("palisade serve alone");
            locks_at(cluster, &[1], tls);
            new
        };
        let new = start_new(&cluster);

        [2, 3].into_iter().for_each(|node| cluster.start_node(node));
        [2, 3]
            .into_iter()
            .for_each(|node| exits_with(&mut cluster, node, "a restore has replaced this cluster"));
        until_status(&cluster, tls, "other_cluster");
        cluster.ends("palisade serve --check node-2", 78, "palisade log reinstate");
        cluster.ends("palisade log vouch node-2 >&2; palisade serve node-2", 78, "at an earlier start");

        for line in ["backup --offline node-2 stale", "log verify node-2 >&2", "log inspect node-2 >&2"] {
            cluster.ends(&format!("palisade {line}"), 78, "a restore has replaced");
        }
        has(
            &cluster.prints("palisade backup --offline node-2 --salvage stale 2>&1"),
            "a restore has replaced",
        );

        has(&cluster.prints("palisade log reinstate node-1"), "has not met");
        for node in [2, 3] {
            cluster.prints(&format!("palisade log reinstate node-{node}"));
            cluster.start_node(node);
        }
        locks_at(&cluster, &[2, 3], tls);
        locks_at(&cluster, &[1], tls);

        // The next restore counts again.
        cluster.kill_all();
        drop(new);
        let _new = start_new(&cluster);
        cluster.start_node(2);
        exits_with(&mut cluster, 2, "a restore has replaced this cluster");
    }
}

#[test]
fn a_restore_that_was_abandoned_stops_when_it_meets_the_next_one() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(1);
    cluster.prints("palisade --timeout 1m backup saved");
    restore_in_place(&mut cluster, "saved");
    cluster.start_all();
    locks_at(&cluster, &[1, 2, 3], "");
    // These nodes have a leader, but are frozen while the next restore begins.
    cluster.kill_node(3);
    [1, 2].into_iter().for_each(|node| cluster.signal_node(node, rustix::process::Signal::STOP));
    let _new = start_alone(&cluster, 3);
    locks_at(&cluster, &[3], "");
    [1, 2].into_iter().for_each(|node| cluster.signal_node(node, rustix::process::Signal::CONT));
    [1, 2].into_iter().for_each(|node| exits_with(&mut cluster, node, "a restore has replaced this cluster"));
}

#[test]
fn a_restore_that_is_repeated_with_the_same_options_waits_for_a_forgotten_host_and_stops_later_members() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(1);
    cluster.prints("palisade --timeout 1m backup saved");
    restore_in_place(&mut cluster, "saved");
    cluster.start_all();
    cluster.prints(&format!("palisade --timeout 1m member add 4={} node-4", cluster.endpoint(4)));
    cluster.start_newcomer(4);
    until("node 4 has caught up", || {
        finish(&mut cluster.shell("palisade member promote 4")).code.filter(|it| *it == 0)
    });
    (1..=3).for_each(|peer| until_logged(&cluster, 4, &format!("linked to a peer peer={peer}")));
    cluster.kill_all();

    for node in [1, 2] {
        restore(&cluster, "saved", &[1, 2, 3], node, &format!("node-{node}"));
    }
    cluster.start_all();
    [1, 2].into_iter().for_each(|node| until_logged(&cluster, node, "must be repeated on every host"));
    cluster.kill_node(3);
    restore(&cluster, "saved", &[1, 2, 3], 3, "node-3");
    cluster.start_node(3);
    locks_at(&cluster, &[1, 2, 3], "");
    cluster.start_node(4);
    exits_with(&mut cluster, 4, "a restore has replaced this cluster");
}

#[test]
fn a_drill_at_the_address_of_a_member_waits_for_as_long_as_production_has_a_leader() {
    for shards in [1, 4] {
        let _one = one_cluster();
        let mut cluster = Cluster::start_sharded(shards);
        cluster.prints("palisade --timeout 1m backup saved");
        cluster.stop_node(3);
        let drill = start_alone(&cluster, 3);
        until("the drill says why it waits", || drill.stderr().contains("still has a leader").then_some(()));
        let lock =
            format!("palisade --timeout 15s --endpoints {} lock --advisory k -- true", cluster.endpoint(3));
        cluster.ends(&lock, 69, "");
        locks_at(&cluster, &[1, 2], "");
        until_status(&cluster, &format!("--endpoints {}", cluster.endpoint(1)), "other_cluster");
        assert!(cluster.end_of(1).is_none() && cluster.end_of(2).is_none());
        // An old node without a quorum does not keep a restored cluster from starting.
        cluster.kill_node(2);
        locks_at(&cluster, &[3], "");
        exits_with(&mut cluster, 1, "a restore has replaced this cluster");
    }
}

#[test]
fn a_drill_stops_no_node_that_it_dials_or_that_reaches_it_by_mistake() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(1);
    cluster.prints("palisade --timeout 1m backup saved");
    // It has the list of peers of production.
    restore(&cluster, &format!("saved --listen {}", cluster.endpoint(5)), &[1, 2, 3], 3, "copied");
    let _copied = cluster.spawn("palisade serve copied");
    until_logged(&cluster, 1, "from before or after a restore");

    // Its host is added to production while it still runs.
    let spare = start_alone(&cluster, 4);
    locks_at(&cluster, &[4], "");
    cluster.prints(&format!("palisade --timeout 1m member add 4={} node-4", cluster.endpoint(4)));
    (1..=3).for_each(|node| until_logged(&cluster, node, "the node at this address belongs to a cluster"));
    cluster.prints("palisade --timeout 1m member remove 4");
    drop(spare);

    // The address of node 3 leads to a drill that believes it has another.
    cluster.kill_all();
    restore(&cluster, &format!("saved --listen {}", cluster.endpoint(3)), &[4], 1, "routed");
    let routed = cluster.spawn("palisade serve routed");
    until("the drill leads", || routed.stderr().contains("serving as the leader").then_some(()));
    for node in [1, 2] {
        cluster.start_node(node);
        until_logged(&cluster, node, "from before or after a restore");
    }
    locks_at(&cluster, &[1, 2], "");
    drop(routed);

    // The configurations still list node 3 after its removal, and its host is used for a drill.
    cluster.prints("palisade --timeout 1m member remove 3");
    locks_at(&cluster, &[1, 2], "");
    cluster.kill_all();
    let _reused = start_alone(&cluster, 3);
    locks_at(&cluster, &[3], "");
    for node in [1, 2] {
        cluster.start_node(node);
        until_logged(&cluster, node, "from before or after a restore");
    }
    locks_at(&cluster, &[1, 2], "");
}

#[test]
fn a_copy_that_one_peer_recognizes_in_one_shard_stays_out_of_all_and_its_original_returns() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(4, "suspect_after_ms = 2000");
    // Release 0.1.4 marks only the shard that was refused.
    cluster.ends("touch node-2/3/REFUSED; palisade serve node-2", 78, "old copy");
    for line in ["backup --offline node-2 stale", "backup --offline node-2 -", "log verify node-2 >&2"] {
        cluster.ends(&format!("palisade {line}"), 78, "old copy");
    }
    cluster.prints("rm node-2/3/REFUSED");
    cluster.start_all();
    for key in keys(4) {
        until("node 1 leads", || {
            (finish(&mut cluster.shell("palisade transfer --to 1")).code == Some(0)).then_some(())
        });
        cluster.until_applied("");
        cluster.signal_node(2, rustix::process::Signal::STOP);
        cluster.prints("cp -a node-2 copy");
        cluster.signal_node(2, rustix::process::Signal::CONT);
        // Node 2 is needed for this write, so the leader knows that it has it.
        cluster.stop_node(3);
        cluster.prints(&format!("palisade --timeout 1m set {key} 1"));
        cluster.start_node(3);
        cluster.until_applied("");
        cluster.kill_node(2);
        cluster.prints("mv node-2 original; mv copy node-2");
        cluster.start_node(2);
        exits_with(&mut cluster, 2, "runs from an old copy");
        until_status(&cluster, "", "node 2 was refused, because its data directory is an old copy");
        cluster.ends("palisade serve --check node-2", 78, "old copy");
        cluster.ends(
            &format!("rm -r node-2/{}; palisade serve node-2", shard_of(&key, 4)),
            78,
            "at an earlier start",
        );

        cluster.prints("rm -r node-2; mv original node-2");
        cluster.start_node(2);
        cluster.until_applied("");
        until("the refusal is no longer listed", || {
            let status = finish(&mut cluster.shell("palisade status"));
            (status.code == Some(0) && !status.stdout.contains("was refused")).then_some(())
        });
    }
}
