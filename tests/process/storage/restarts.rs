//! Kills, crash loops and torn writes, while only two of three nodes run.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;

use palisade_datadir::directory::{identity, raise_boot};
use palisade_wal::{BOOT_FILE, DATA_START, PAGE, SLOTS_BYTES, segment_file};
use rustix::process::Signal;

use crate::cluster::kill::everybody_caught_up;
use crate::storage::snapshots::client;
use crate::support::asking::run;
use crate::support::shell::has;
use crate::support::tls_kit::until_logged;
use crate::support::{Cluster, finish, one_cluster, until};

/// Three stopped nodes whose logs have a lasting key, and then a lock.
fn stopped_cluster(settings: &str) -> Cluster {
    let mut cluster = Cluster::format_sharded(1, &format!("segment_bytes = 1048576\n{settings}"));
    cluster.start_all();
    until("a write", || (finish(&mut cluster.command(["set", "kept", "yes"])).code == Some(0)).then_some(()));
    run(everybody_caught_up(&cluster));
    serves(&cluster);
    run(everybody_caught_up(&cluster));
    // A node that outlived the leader would vote, and its hard state would prove that its last write was complete.
    (1..=3).for_each(|node| cluster.signal_node(node, Signal::STOP));
    cluster.kill_all();
    cluster
}

fn serves(cluster: &Cluster) {
    let script = "palisade --timeout 60s lock --advisory k$$ -- true; palisade --timeout 60s get kept";
    assert_eq!(cluster.prints(script), "yes");
}

fn start_two(cluster: &mut Cluster) {
    (1..=2).for_each(|node| cluster.start_node(node));
}

fn log_command(cluster: &Cluster, node: u16, verb: &str) -> String {
    format!("palisade log {verb} {}", cluster.node_dir(node).display())
}

/// What `status` prints once it says these words.
fn status_with(cluster: &Cluster, words: &str) -> String {
    until(words, || {
        let end = finish(&mut cluster.command(["status"]));
        Some(end.stdout + &end.stderr).filter(|said| said.contains(words))
    })
}

#[test]
fn two_nodes_that_are_killed_under_load_serve_without_the_third() {
    let _one = one_cluster();
    for io in ["threads", "auto"] {
        let mut cluster = stopped_cluster(&format!("io = \"{io}\""));
        for round in 0..4 {
            start_two(&mut cluster);
            serves(&cluster);
            run(async {
                let session = client(cluster.endpoints()).session().open().await.expect("a session");
                let put = async |key: &str, times: u32| {
                    for _ in 0..times {
                        session.put(&format!("{key}{round}"), vec![1; 9_000]).await.expect("a put");
                    }
                };
                tokio::select! {
                    _ = async { tokio::join!(put("a", u32::MAX), put("b", u32::MAX)) } => {}
                    () = put("c", 10 + round) => {}
                }
                (1..=2).for_each(|node| cluster.signal_node(node, Signal::KILL));
            });
            for node in 1..=2 {
                assert!(!cluster.log_of(node).contains("in repair"), "{}", cluster.logs());
                cluster.kill_node(node);
            }
        }
    }
}

/// Counts starts as a node does that fails right afterwards.
fn crash_loop(cluster: &Cluster, node: u16) {
    let dir = cluster.node_dir(node);
    (0..70).for_each(|_| drop(raise_boot(&dir, &identity(&dir).expect("an identity")).expect("a start")));
}

#[test]
fn a_crash_loop_is_harmless_and_an_operator_can_vouch_for_that_of_an_old_release() {
    let _one = one_cluster();
    let mut cluster = stopped_cluster("");
    (1..=2).for_each(|node| crash_loop(&cluster, node));
    start_two(&mut cluster);
    serves(&cluster);
    for node in 1..=2 {
        cluster.kill_node(node);
        crash_loop(&cluster, node);
        // Releases up to 0.1.2 wrote only the slots.
        let boot = OpenOptions::new().write(true).open(cluster.node_dir(node).join(BOOT_FILE)).unwrap();
        boot.set_len(SLOTS_BYTES as u64).unwrap();
    }
    start_two(&mut cluster);
    status_with(&cluster, "palisade log vouch DIR");
    for node in 1..=2 {
        cluster.ends(&log_command(&cluster, node, "vouch"), 78, "in use");
        cluster.kill_node(node);
        has(&cluster.prints(&log_command(&cluster, node, "vouch")), "vouched: ");
    }
    cluster.start_all();
    serves(&cluster);
    run(everybody_caught_up(&cluster));
}

/// Leaves only the mark of the last batch with commands, and nothing of the later batches. See `wal/FORMAT.md`.
fn tear_last_write(cluster: &Cluster, node: u16) {
    let path = cluster.node_dir(node).join(segment_file(palisade_client::ShardId(0), 1));
    let file = OpenOptions::new().write(true).open(&path).expect("a segment");
    file.lock().expect("the writes of the killed node end");
    let bytes = std::fs::read(&path).expect("a segment");
    let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
    let has_commands = |at: &usize| bytes[*at..].starts_with(b"PBAT") && number(at + 88) > 0;
    let batch = (0..bytes.len()).step_by(PAGE).rfind(has_commands).expect("a batch");
    let later_marks =
        (PAGE..DATA_START as usize).step_by(PAGE).filter(|at| number(at + 72) > number(batch + 80));
    for at in later_marks.chain((batch..bytes.len()).step_by(PAGE)) {
        file.write_all_at(&[0; PAGE], at as u64).expect("a write");
    }
}

fn waiting_for_the_third() -> Cluster {
    let mut cluster = stopped_cluster("");
    (1..=2).for_each(|node| tear_last_write(&cluster, node));
    let advice = finish(&mut cluster.shell(&log_command(&cluster, 1, "verify"))).stdout;
    assert!(advice.contains("The other members repair") && !advice.contains("automatically"), "{advice}");
    cluster.ends(&log_command(&cluster, 1, "drop-tail --force"), 1, "start the node");
    start_two(&mut cluster);
    let said = status_with(&cluster, "2 of 3 nodes answer, but the cluster is waiting for node 3,");
    assert!(!said.contains("it is applying its log"), "{said}");
    until_logged(&cluster, 1, "waiting for node 3,");
    assert!(!said.contains("restore") && !cluster.log_of(1).contains("restore"), "{said}{}", cluster.logs());
    cluster
}

#[test]
fn status_does_not_ask_for_the_start_of_an_awaited_node_that_runs_with_damaged_files() {
    let _one = one_cluster();
    let mut cluster = waiting_for_the_third();
    let segment = cluster.node_dir(3).join(segment_file(palisade_client::ShardId(0), 1));
    OpenOptions::new().write(true).open(segment).unwrap().write_all_at(&[0; PAGE], DATA_START).unwrap();
    cluster.start_node(3);
    let said = status_with(&cluster, "a node with damaged files cannot answer");
    assert!(said.contains("drop-tail") && !said.contains("start or reconnect"), "{said}");
}

#[test]
fn after_a_torn_write_the_node_that_status_names_ends_the_outage() {
    let _one = one_cluster();
    let mut cluster = waiting_for_the_third();
    cluster.start_node(3);
    serves(&cluster);
}

#[test]
fn a_torn_write_can_be_given_up_if_the_awaited_node_is_lost() {
    let _one = one_cluster();
    let mut cluster = waiting_for_the_third();
    for node in 1..=2 {
        cluster.stop_node(node);
        cluster.ends(&log_command(&cluster, node, "drop-tail"), 1, "add --force");
        has(&cluster.prints(&log_command(&cluster, node, "drop-tail --force")), "dropped: ");
    }
    start_two(&mut cluster);
    serves(&cluster);
    cluster.prints("palisade member remove 3");
    serves(&cluster);
}

#[test]
fn a_node_with_a_torn_write_is_backed_up_with_a_warning() {
    let _one = one_cluster();
    let mut cluster = waiting_for_the_third();
    cluster.kill_all();
    let said = cluster.prints("palisade backup --offline node-1 saved 2>&1 >/dev/null");
    has(&said, "this node may have lost its log entries from index");
}

#[test]
fn damage_cannot_be_given_up_as_a_torn_write() {
    let _one = one_cluster();
    let mut cluster = stopped_cluster("");
    crate::storage::repair::damage_first_batch(&cluster, 1);
    cluster.ends(&log_command(&cluster, 1, "drop-tail --force"), 78, "is damaged");
    start_two(&mut cluster);
    let said = status_with(&cluster, "2 of 3 nodes answer, but a quorum needs 2 that are not in repair");
    assert!(!said.contains("restore"), "{said}");
    cluster.kill_node(1);
    cluster.ends(&log_command(&cluster, 1, "drop-tail --force"), 1, "more than the last write");
}

#[test]
fn a_damaged_majority_is_told_to_back_up_the_intact_node() {
    let _one = one_cluster();
    let mut cluster = stopped_cluster("");
    for node in [1, 2] {
        crate::storage::repair::damage_first_batch(&cluster, node);
    }
    start_two(&mut cluster);
    cluster.start_node(3);
    status_with(&cluster, "palisade backup --offline");
}
