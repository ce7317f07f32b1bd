//! One process that runs several shards.

use std::fs;
use std::process::Command;

use palisade_client::{NodeId, ShardId, Suffrage};
use palisade_tls::TokenHash;
use palisade_tuning::Topology;
use palisade_types::shard_of;
use palisade_wire::{ClientHello, Kind, VERSION};
use rustix::process::Signal;

use crate::cluster::forming::{begin, until_says};
use crate::node::cores::of_thread;
use crate::storage::snapshots::client;
use crate::support::asking::{eventually, run};
use crate::support::shell::has;
use crate::support::tls_kit::{FILES, Link, authority, certify, certify_client, until_logged};
use crate::support::{Cluster, Process, finish, many_free_ports, note, one_cluster, palisade, until};

/// A key of each of so many shards, in their order.
pub(super) fn keys(shards: u32) -> Vec<String> {
    let of = |shard| (0..).map(|n| format!("k{n}")).find(|key| shard_of(key, shards) == ShardId(shard));
    (0..shards).filter_map(of).collect()
}

pub(super) fn lock_each(cluster: &Cluster, options: &str, keys: &[String]) {
    keys.iter().for_each(|key| {
        drop(cluster.prints(&format!("palisade {options} lock --timeout 1m --advisory {key} -- true")))
    });
}

pub(super) fn until_ready(cluster: &Cluster, node: u16) {
    cluster.until_listening(node);
    until("it is ready", || cluster.ask(node, "/readyz").ends_with("\r\nready\n").then_some(()));
}

#[test]
fn each_shard_has_a_leader_and_all_stop_with_their_node() {
    let _permit = one_cluster();
    let mut cluster = Cluster::start_sharded(4);
    (1..=3).for_each(|node| until_ready(&cluster, node));
    let leaders = || (1..=3).map(|node| cluster.metric(node, "palisade_leads")).sum::<u64>();
    until("four leaders", || (leaders() == 4).then_some(()));
    let log = cluster.stop_node(1);
    for shard in 0..4 {
        let is_its_stop =
            |line: &str| line.contains(&format!(" shard-{shard} ")) && line.ends_with("stopping");
        assert!(log.lines().any(is_its_stop), "{log}");
    }
    assert_eq!(cluster.prints("palisade log verify node-1"), "everything was read and is intact");
    has(&cluster.prints("palisade log inspect node-1"), "shard-0003/wal-");
    has(&cluster.prints("palisade doctor --quick node-1 || true"), "each shard needs one CPU");
    cluster.ends("palisade serve node-1/2", 78, "give the node's data directory");
    fs::write(cluster.path("node-1/2/shard-0002/HARDSTATE"), "lost").unwrap();
    has(&cluster.prints("! palisade log verify node-1"), "shard 2: ");
}

#[test]
fn a_peer_that_is_named_by_the_port_of_another_shard_ends_no_node() {
    let _permit = one_cluster();
    let mut cluster = Cluster::start_sharded(2);
    (1..=3).for_each(|node| until_ready(&cluster, node));
    cluster.stop_node(1);
    let file = cluster.path("node-1/palisade.toml");
    let shifted = |text: String, node| {
        text.replace(&cluster.endpoint(node), &format!("127.0.0.1:{}", cluster.port(node) + 1))
    };
    fs::write(&file, [2, 3].into_iter().fold(fs::read_to_string(&file).unwrap(), shifted)).unwrap();
    cluster.start_node(1);
    until_logged(&cluster, 2, "shard 1 of node 2 is connected to shard 0 of node 1");
    until_logged(&cluster, 1, "`peers` must list the first port");
    lock_each(&cluster, "", &keys(2));
    for node in 1..=3 {
        let log = cluster.stop_node(node);
        assert!(!log.contains("exiting") && !log.contains("stopping this shard"), "{log}");
    }
}

#[test]
fn a_shard_that_is_removed_ends_alone_and_the_node_with_its_last() {
    let _permit = one_cluster();
    let mut cluster = Cluster::start_sharded(2);
    (1..=3).for_each(|node| until_ready(&cluster, node));
    let remove = |cluster: &Cluster, shard| {
        run(async {
            let operator = client(cluster.endpoints()).shard(ShardId(shard)).operator("test").unwrap();
            eventually("the removal", || async {
                operator.change_voters(None, Some(NodeId(3)), "test").await.ok()
            })
            .await
        })
    };
    remove(&cluster, 0);
    let warning = r#"palisade_trouble{scope="warning",reason="degraded"}"#;
    until_logged(&cluster, 3, "stopping this shard, which must not use its directory");
    until_says(cluster.port(3), "/metrics", &format!("{warning} 1"));
    until_says(cluster.port(1), "/metrics", r#"severity="warning",reason="degraded",node="3""#);
    until_ready(&cluster, 3);
    has(&cluster.ask(3, "/healthz"), " 200 ");
    until("its lock is given up", || {
        // A removed shard begins no further write, so it can stop between the two copies of its hard state.
        let verify = finish(&mut cluster.shell("palisade log verify node-3/0 2>&1"));
        (verify.code == Some(0) || verify.stdout.contains("HARDSTATE: rewritten")).then_some(())
    });
    fs::remove_dir_all(cluster.path("node-3/0")).unwrap();
    until_says(cluster.port(3), "/metrics", &format!("{warning} 0"));
    cluster.stop_node(3);
    has(
        &finish(&mut cluster.shell("palisade log verify node-3")).stderr,
        "missing the shard directories node-3/0",
    );
    cluster.start_node(3);
    until_ready(&cluster, 3);
    has(&cluster.log_of(3), "this node is missing the shard directories");
    lock_each(&cluster, "", &keys(2));
    remove(&cluster, 1);
    let end = cluster.ended_node(3);
    assert!(end.code == Some(78) && end.stderr.contains("has left the cluster"), "{}", end.stderr);
}

#[test]
fn each_shard_runs_on_its_cpu() {
    let Some(&[first, second]) = Topology::of_host().unwrap().cores.first_chunk() else {
        return note("SKIPPED: pinning needs two CPUs");
    };
    let _permit = one_cluster();
    let mut cluster = Cluster::format_sharded(3, &format!("cores = [{second}, {first}]"));
    cluster.start_node(1);
    let cpus = |name: &str| of_thread(cluster.process(1), name, "Cpus_allowed_list");
    for (shard, cpu) in [second, first, second].into_iter().enumerate() {
        until("it is pinned", || (cpus(&format!("shard-{shard}")) == cpu.to_string()).then_some(()));
        assert_eq!(cpus(&format!("scrub-{shard}")), cpus("admin"), "its helpers are not");
    }
}

#[test]
fn every_shard_requires_tls_and_closes_the_clients_of_a_token_that_is_taken_out() {
    let _permit = one_cluster();
    let mut cluster =
        Cluster::format_sharded(3, &format!("tls = \"require\"\ntokens = \"../tokens\"\n{FILES}"));
    let authority = authority(&cluster, "ca");
    (1..=3).for_each(|node| drop(certify(&cluster, &authority, node, 30)));
    let settings = certify_client(&cluster, &authority, "app", 86_400);
    fs::write(cluster.path("tokens"), format!("nightly {}", TokenHash::of(b"secret"))).unwrap();
    cluster.start_all();
    lock_each(&cluster, "--credentials app", &keys(3));
    cluster.ends(&format!("palisade lock --advisory {} -- true", keys(3)[2]), 77, "TLS");
    let hello = ClientHello {
        version_min: VERSION,
        version_max: VERSION,
        cluster: None,
        credentials: b"secret".to_vec(),
    };
    let mut links =
        [0, 1, 2].map(|shard| Link::open(&format!("127.0.0.1:{}", cluster.port(1) + shard), &settings));
    for link in &mut links {
        link.queue(|out| hello.encode(out));
        assert_eq!(link.kind(), Some(Kind::ServerHello));
    }
    fs::write(cluster.path("tokens"), format!("other {}", TokenHash::of(b"other"))).unwrap();
    cluster.signal_node(1, Signal::HUP);
    for link in &mut links {
        while link.kind().is_some() {}
    }
    until_logged(&cluster, 1, "the token was removed");
}

#[test]
fn dev_puts_its_nodes_as_far_apart_as_they_have_shards() {
    let (_permit, dir, port) = (one_cluster(), tempfile::tempdir().unwrap(), many_free_ports() + 50);
    let dev = |shards: &str| {
        let mut command = palisade();
        command.args(["dev", "--shards", shards, "--port", &port.to_string(), "--dir"]).arg(dir.path());
        command
    };
    let mut running = Process::start(&mut dev("4"));
    let endpoints = [1, 5, 9].map(|n| format!("127.0.0.1:{}", port + n)).join(",");
    assert_eq!(running.line(), format!("ready: {endpoints}"));
    let export = format!("export PALISADE_ENDPOINTS={endpoints}");
    until("the line for clients", || running.stderr().contains(&export).then_some(()));
    let lock = ["--endpoints", &endpoints, "lock", "--advisory", &keys(4)[3], "--", "true"];
    assert_eq!(finish(palisade().args(lock)).code, Some(0));
    running.signal(Signal::TERM);
    running.wait();
    let end = finish(&mut dev("2"));
    assert!(
        end.code == Some(78) && end.stderr.contains("created with --nodes 3 --shards 4"),
        "{}",
        end.stderr
    );
}

#[test]
fn format_takes_the_number_of_shards_from_its_option_or_else_from_the_environment() {
    let dir = tempfile::tempdir().unwrap();
    let format = |name: &str, variable: &str, option: &[&str]| {
        let mut command = palisade();
        command.args(["format", "--cluster", "test", "--node", "1", "--peers", "1=127.0.0.1:7400"]);
        finish(command.args(option).arg(dir.path().join(name)).env("PALISADE_SHARDS", variable))
    };
    has(&format("a", "4", &[]).stdout, "node 1 of test with 4 shards (");
    has(&format("b", "4", &["--shards", "2"]).stdout, "node 1 of test with 2 shards (");
    has(&format("c", "", &[]).stdout, "node 1 of test (");
    has(&format("d", "four", &[]).stderr, "PALISADE_SHARDS");
}

#[test]
fn empty_volumes_found_all_shards_and_a_lost_one_is_replaced_in_all() {
    let (_permit, dir, base) = (one_cluster(), tempfile::tempdir().unwrap(), many_free_ports());
    let ports = [base + 1, base + 11, base + 21];
    let endpoints = ports.map(|port| format!("127.0.0.1:{port}"));
    let serve = |pod: usize| -> Command {
        let mut command = palisade();
        command.arg("serve").arg(dir.path().join(pod.to_string())).envs([
            ("PALISADE_PEERS", format!("1={},2={},3={}", endpoints[0], endpoints[1], endpoints[2]).as_str()),
            ("PALISADE_NODE", &(pod + 1).to_string()),
            ("PALISADE_CLUSTER_NAME", "test"),
            ("PALISADE_SHARDS", "3"),
            ("PALISADE_SEGMENT_BYTES", "1048576"),
        ]);
        command
    };
    let end = finish(serve(0).env("PALISADE_SHARDS", "65"));
    assert!(end.code == Some(78) && end.stderr.contains("from 1 to 64"), "{}", end.stderr);
    let [_first, _second, third] = [0, 1, 2].map(|pod| Process::start(&mut serve(pod)));
    begin(&serve(1));
    ports.iter().for_each(|port| until_says(*port, "/readyz", " 200 "));

    drop(third);
    fs::remove_dir_all(dir.path().join("2")).unwrap();
    let end = finish(&mut serve(2));
    assert!(end.code == Some(78) && end.stderr.contains("PALISADE_REPLACE=yes"), "{}", end.stderr);
    // The first try is killed midway.
    let replace = || Process::start(serve(2).env("PALISADE_REPLACE", "yes"));
    let doomed = replace();
    until("the first removal", || {
        doomed.stderr().contains("removed the member whose volume was lost").then_some(())
    });
    drop(doomed);
    let _third = replace();
    until_says(ports[2], "/readyz", " 200 ");
    run(async {
        let client = client(endpoints.to_vec());
        for shard in 0..3 {
            let members = client.shard(ShardId(shard)).members().await.unwrap().value.members;
            let seen: Vec<_> = members.iter().map(|row| (row.member.node.0, row.member.suffrage)).collect();
            assert_eq!(seen, [1, 2, 4].map(|node| (node, Suffrage::Voter)), "shard {shard}");
        }
    });
}
