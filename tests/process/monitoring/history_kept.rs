//! The history outlasts traffic, reboots and new nodes, and says when it is not recorded.

use palisade_client::{Client, ClientConfig};
use palisade_types::ClusterVersion;
use serde_json::json;

use crate::cluster::members::join;
use crate::monitoring::history::{fields, read_at};
use crate::support::asking::{all_at, run};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{CALM, Cluster, PATIENCE, half_the_host, one_cluster, until};

const WORKERS: u64 = 128;

/// Ends grants whose rows add up to more than so many MiB. Half are of one key, and half of keys that are used once.
fn traffic(cluster: &Cluster, round: u16, mib: u64) {
    run(async {
        let mut config = ClientConfig::new(cluster.endpoints());
        config.call_timeout = PATIENCE;
        let (client, mut workers) = (Client::connect(config).expect("a client"), tokio::task::JoinSet::new());
        for worker in 0..WORKERS {
            let client = client.clone();
            workers.spawn(async move {
                let owner = "x".repeat(500);
                let session = client.session().owner(&owner).ttl(PATIENCE).open().await.expect("a session");
                for n in 0..mib * 1_024 / WORKERS {
                    let key = if n % 2 == 0 {
                        "hot".repeat(160)
                    } else {
                        format!("order/{round}/{worker}/{n:0470}")
                    };
                    let guard = session.advisory(&key).shared().acquire().await.expect("a grant");
                    guard.release().await.expect("a release");
                }
                session.close().await.expect("a close");
            });
        }
        workers.join_all().await;
    });
}

fn last_night_outlasts(mib_per_round: u64) {
    let _half = half_the_host();
    let settings =
        "history_bytes = 1048576\nwatch_history = 100\nsnapshot_bytes = 262144\nsegment_bytes = 1048576";
    let mut cluster = Cluster::format_sharded(1, &format!("{settings}\n{CALM}"));
    cluster.start_all();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster.prints("palisade --timeout 1m once --owner runner --slot s report -- true");
    cluster.prints("palisade --timeout 1m elect --owner chief --value v scheduler -- true");
    traffic(&cluster, 0, mib_per_round);
    for node in 1..=3 {
        cluster.stop_node(node);
        cluster
            .prints(&format!("palisade --timeout 1m lock --advisory --owner reboot-{node} backup -- true"));
        traffic(&cluster, node, mib_per_round);
        cluster.start_node(node);
    }
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        let endpoints = format!("--endpoints {},{}", cluster.endpoint(old + 1), cluster.endpoint(old + 2));
        until("the cluster serves", || {
            cluster
                .prints(&format!("palisade {endpoints} member list || true"))
                .contains("leads")
                .then_some(())
        });
        join(&mut cluster, &[old + 1, old + 2], new);
        cluster.prints(&format!("palisade {endpoints} --timeout 2m member replace {old} {new}"));
        cluster.kill_node(old);
    }
    let ask = format!("--timeout 1m --endpoints {}", [4, 5, 6].map(|node| cluster.endpoint(node)).join(","));
    for (key, owners) in [
        ("report", json!([["runner"]])),
        ("scheduler", json!([["chief"]])),
        ("backup", json!([["reboot-3"], ["reboot-2"], ["reboot-1"]])),
    ] {
        // A gap would be one more line.
        until(key, || {
            (fields(&cluster, &format!("{ask} history {key}"), &["owner"]) == owners).then_some(())
        });
    }
    until("the owner", || {
        cluster.prints(&format!("palisade {ask} describe backup")).contains("reboot-3").then_some(())
    });
    has(
        &cluster.prints(&format!("palisade {ask} history {} --limit 9999", "hot".repeat(160))),
        "may be missing",
    );
    assert!((4..=6).all(|node| cluster.metric(node, "palisade_history_bytes") <= 1 << 20));
}

#[test]
fn last_night_outlasts_traffic_a_rolling_reboot_and_the_replacement_of_all_nodes() {
    last_night_outlasts(1);
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn last_night_outlasts_a_hundred_times_the_size_of_the_history() {
    last_night_outlasts(25);
}

#[test]
fn nodes_that_record_nothing_say_so_and_report_a_gap_until_they_have_copied() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(1, "");
    cluster.prints("sed -i '1i history_days = 0' node-1/palisade.toml");
    cluster.start_all();
    let lock = || cluster.prints("palisade --timeout 1m lock --advisory --owner ann k -- true");
    let status_says = |words: &str| {
        until(words, || cluster.prints("palisade status 2>&1 || true").contains(words).then_some(()));
    };
    let until_stopped = |value| {
        until("the metric", || {
            lock();
            (cluster.metric(2, "palisade_history_stopped") == value).then_some(())
        });
    };
    status_says("`history_days` differs: 0 on node 1; 30 on nodes 2, 3");
    status_says("  history ");
    cluster.prints("until rm -r node-2/history && echo > node-2/history; do :; done 2>/dev/null");
    until_stopped(1);
    status_says("node 2: this node records no history, because it cannot write");
    let ask =
        |node| format!("palisade history k --limit 9999 --stale --endpoints {} 2>&1", cluster.endpoint(node));
    for (node, gap) in [(1, "GAP: node 1 keeps no history"), (2, "GAP: grants that ended")] {
        let said = cluster.prints(&ask(node));
        has(&said, gap);
        has(&said, "hint: to ask another node, add --stale");
    }
    until_whole(&cluster, 3);
    cluster.prints("rm node-2/history");
    until_stopped(0);
    until_whole(&cluster, 2);
    cluster.stop_node(1);
    cluster.prints("sed -i 1d node-1/palisade.toml");
    cluster.start_node(1);
    until_whole(&cluster, 1);
}

/// Waits until a node lists, without a gap, the same released grants of `k` as node 3.
fn until_whole(cluster: &Cluster, node: u16) {
    let page_at = |node| read_at(cluster, node, "locks/history", json!({"key": "k", "limit": 250}));
    until("a whole answer", || {
        let page = page_at(node);
        let is_whole = page["items"][0]["ended"] == "released" && page["gaps"] == json!([]);
        (is_whole && page["items"] == page_at(3)["items"]).then_some(())
    });
}

#[test]
fn damage_that_a_search_finds_is_a_gap_until_the_node_has_copied() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(1, "");
    cluster.start_all();
    cluster.prints("palisade --timeout 1m lock --advisory k -- true");
    until_whole(&cluster, 1);
    // Byte 360 is in a file's first chunk. A selection may be written only after the first attempt.
    let damage = "for f in $(find node-1/history -type f -size +360c); do \
                  printf damage | dd of=$f bs=1 seek=360 conv=notrunc status=none; done";
    until("a gap", || {
        cluster.prints(damage);
        let page = read_at(&cluster, 1, "locks/history", json!({"key": "k"}));
        page["gaps"].as_array()?.iter().any(|gap| gap["why"] == "damaged").then_some(())
    });
    until_whole(&cluster, 1);
}

#[test]
fn a_node_is_not_removed_unseen_while_another_lacks_the_history() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(1, "");
    cluster.start_all();
    cluster.prints("palisade --timeout 1m lock --advisory k -- true");
    until("node 2 has a history", || cluster.path("node-2/history").exists().then_some(()));
    cluster.kill_node(2);
    // The node cannot find out what it lacks until this pipe is opened.
    cluster.prints("mkfifo node-2/history/slow.rows");
    cluster.start_node(2);
    until("all nodes answer", || {
        let listed = cluster.prints("palisade member list || true");
        (listed.contains("leads")
            && !listed.contains("not answer")
            && cluster.prints("palisade status || true").matches("  history ").count() == 3)
            .then_some(())
    });
    // Node 9 does not exist, so an attempt during an election changes nothing, and can be repeated.
    let mut waiting = until("the command waits", || {
        let mut command = cluster.spawn("palisade member replace 3 9");
        until("its first words", || {
            (command.stderr().contains("waiting") || command.ended().is_some()).then_some(())
        });
        command.stderr().contains("node 2 is still copying the history; waiting").then_some(command)
    });
    cluster.prints(": > node-2/history/slow.rows");
    waiting.wait();
}
