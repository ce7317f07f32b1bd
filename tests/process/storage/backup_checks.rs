//! A backup checks what it reads, what it keeps and what it replaces.

use std::fs;
use std::io::Read;
use std::process::{Command, Stdio};

use palisade_types::{Edge, LogIndex, Term};
use palisade_wal::{BackupHeader, BackupReader, BackupWriter, snapshot_of};
use serde_json::Value;

use crate::storage::backup::lines;
use crate::support::asking::until_newest;
use crate::support::seccomp::{failing, without_links};
use crate::support::shell::has;
use crate::support::sys::kill_before;
use crate::support::{Cluster, finish, note, one_cluster, until};

/// The calls that change a directory or make a change durable.
#[cfg(target_arch = "x86_64")]
const STEPS: &[libc::c_long] =
    &[libc::SYS_rename, libc::SYS_renameat2, libc::SYS_unlink, libc::SYS_rmdir, libc::SYS_fsync];
#[cfg(not(target_arch = "x86_64"))]
const STEPS: &[libc::c_long] =
    &[libc::SYS_renameat, libc::SYS_renameat2, libc::SYS_unlinkat, libc::SYS_fsync];

fn start(shards: u32) -> Cluster {
    let cluster = Cluster::start_sharded(shards);
    until_newest(&cluster, shards);
    cluster
}

/// All disks are lost, and the hosts form a cluster with the same options.
fn form_again(cluster: &mut Cluster, shards: u32) {
    cluster.kill_all();
    let peers = [1, 2, 3].map(|node| format!("{node}={}", cluster.endpoint(node))).join(",");
    cluster.prints(&format!(
        "for n in 1 2 3; do mv node-$n/palisade.toml .; rm -r node-$n
        palisade format --cluster test --node $n --peers {peers} --shards {shards} node-$n; mv palisade.toml node-$n; done"
    ));
    cluster.start_all();
    until_newest(cluster, shards);
}

fn set_keys(cluster: &Cluster, count: u32) {
    cluster.prints(&format!("for n in $(seq {count}); do palisade --timeout 1m set key/$n intact; done"));
    cluster.until_applied("");
}

fn verified(cluster: &Cluster, name: &str) -> Vec<Value> {
    lines(&finish(&mut cluster.shell(&format!("palisade --json backup --verify {name}"))))
}

fn sum(shards: &[Value], field: &str) -> u64 {
    shards.iter().map(|shard| shard[field].as_u64().expect("a number")).sum()
}

#[test]
fn verifying_says_which_cluster_when_and_how_many_keys_and_jobs() {
    let _one = one_cluster();
    let mut cluster = start(2);
    cluster.prints("palisade once report --slot first -- true; palisade lock --advisory k -- true");
    set_keys(&cluster, 5);
    let status = lines(&finish(&mut cluster.shell("palisade --json status"))).remove(0);
    cluster.prints("palisade backup running");
    cluster.kill_all();
    cluster.prints("palisade backup --offline node-2 stopped");
    for name in ["running", "stopped"] {
        let shards = verified(&cluster, name);
        assert_eq!(["lasting_keys", "jobs", "locks"].map(|field| sum(&shards, field)), [5, 1, 2]);
        assert!(shards.iter().all(|shard| shard["identity"] == status["cluster"]), "{shards:?}");
        let said = cluster.prints(&format!("TZ=UTC palisade backup --verify {name}"));
        let time = format!("date -u -d @{} '+%F %T UTC'", shards[0]["taken_ms"].as_u64().unwrap() / 1_000);
        has(
            &said,
            &format!("({}), cluster ID {}, ", cluster.prints(&time), status["cluster"].as_str().unwrap()),
        );
    }
}

#[test]
fn a_cluster_that_has_formed_again_never_overwrites_the_backup_of_the_lost_one() {
    let _one = one_cluster();
    for shards in [1, 2] {
        let mut cluster = start(shards);
        cluster.prints("palisade backup nightly");
        set_keys(&cluster, 3);
        assert_eq!(
            cluster.prints("palisade backup --force nightly 2>&1 >/dev/null; ls -d nightly*"),
            "nightly"
        );
        cluster.prints(
            "cp -r nightly good; cp -r good by-hand; palisade backup - >stream; cp stream stream.good",
        );
        form_again(&mut cluster, shards);
        // The new cluster gets further than the lost one, so only its ID tells them apart.
        cluster.prints("palisade --timeout 1m transfer; palisade --timeout 1m transfer");
        set_keys(&cluster, 20);
        let said = cluster.prints("palisade backup --force nightly 2>&1 >/dev/null");
        has(&said, "renamed to nightly.kept-1, because it is from another cluster");
        cluster
            .prints("palisade backup --force nightly; diff -r good nightly.kept-1; test ! -e nightly.kept-2");
        let [old, new] = ["good", "nightly"].map(|name| verified(&cluster, name).remove(0));
        assert!(old["cluster"] == new["cluster"] && old["identity"] != new["identity"], "{old}\n{new}");
        cluster.kill_all();
        cluster.prints("palisade backup --offline node-1 --force stream; cmp stream.good stream.kept-1");
        if shards > 1 {
            cluster.ends(
                "palisade backup --offline node-1 --force by-hand",
                1,
                "not a backup of this node's cluster",
            );
            cluster.prints("diff -r good by-hand; cp nightly/shard-1.backup by-hand");
            cluster.ends(
                "palisade backup --verify by-hand",
                78,
                "take all files from a backup of one cluster",
            );
        }
    }
}

#[test]
fn a_node_that_is_behind_or_a_refused_copy_does_not_cost_the_newer_backup() {
    let _one = one_cluster();
    let mut cluster = start(1);
    set_keys(&cluster, 1);
    cluster.kill_node(3);
    cluster.prints(
        "palisade --timeout 1m set late value; palisade backup saved; cp saved good; touch node-3/REFUSED",
    );
    for target in ["--force saved", "- >stream"] {
        cluster.ends(&format!("palisade backup --offline node-3 {target}"), 78, "add --salvage");
    }
    cluster.prints("cmp good saved && test ! -s stream");
    let said = cluster
        .prints("palisade backup --offline node-3 --salvage --force saved 2>&1; cmp good saved.kept-1");
    has(&said, "because it has data that the new backup lacks");
    cluster.ends("palisade backup --force node-3", 71, "it is a directory");
    has(&said, "node-3: the cluster has refused this directory as an old copy");
    let taken = cluster.object("backup --offline node-3 --salvage --force good");
    assert!(taken["earlier_renamed_to"] == "good.kept-1" && taken["warnings"][0].is_string(), "{taken}");
}

#[test]
fn after_a_kill_or_a_failure_at_any_step_the_earlier_backup_is_intact() {
    let _one = one_cluster();
    for shards in [1, 2] {
        let mut cluster = start(shards);
        cluster.prints("palisade backup lost");
        form_again(&mut cluster, shards);
        cluster.prints("palisade backup own");
        for (earlier, can_exchange) in [("lost", true), ("lost", false), ("own", true), ("own", false)] {
            let backup = || {
                cluster.prints(&format!("rm -rf saved*; cp -r {earlier} saved"));
                let mut command = cluster.command(["backup", "--force"]);
                command.arg(cluster.path("saved"));
                if !can_exchange {
                    without_links(&mut command);
                }
                command
            };
            // Only a whole, later backup of the same cluster may have taken its place.
            let or_newer = if earlier == "own" { "palisade backup --verify saved" } else { "false" };
            let is_intact =
                format!("diff -r {earlier} saved || diff -r {earlier} saved.kept-1 || {or_newer}");
            let check =
                || cluster.prints(&format!("{is_intact}; palisade backup --force saved; {is_intact}"));
            let steps = (0..).find(|step| {
                let status = kill_before(backup().stdout(Stdio::null()).stderr(Stdio::null()), STEPS, *step);
                let left = cluster.prints("ls -d saved* | xargs");
                check();
                let expected = if earlier == "own" { "saved" } else { "saved saved.kept-1" };
                status.inspect(|status| assert_eq!((*status, &*left), (0, expected))).is_some()
            });
            assert!(steps > Some(2), "{steps:?}");
            for call in STEPS {
                finish(failing(&mut backup(), *call, libc::EIO));
                check();
            }
        }
    }
}

#[test]
fn a_backup_that_is_a_mount_point_is_refused_and_stays_as_it_is() {
    let _one = one_cluster();
    if !Command::new("unshare").args(["-m", "true"]).status().is_ok_and(|end| end.success()) {
        return note("SKIPPED: no mount namespaces");
    }
    for shards in [1, 2] {
        let cluster = start(shards);
        cluster.prints("palisade backup saved; cp -r saved good");
        let mounted = "unshare -m sh -c 'mount --bind saved saved && palisade backup --force saved'";
        cluster.ends(mounted, 71, "it is a mount point");
        assert_eq!(cluster.prints("diff -r good saved; ls -d saved*"), "saved");
    }
}

#[test]
fn adding_a_node_to_a_backup_fails_if_any_of_its_files_is_damaged() {
    let _one = one_cluster();
    let mut cluster = start(2);
    set_keys(&cluster, 2);
    cluster.kill_all();
    cluster.prints("palisade backup --offline node-1 saved");
    let (file, whole) =
        (cluster.path("saved/shard-1.backup"), fs::read(cluster.path("saved/shard-1.backup")).unwrap());
    let flipped =
        [&whole[..whole.len() / 2], &[!whole[whole.len() / 2]], &whole[whole.len() / 2 + 1..]].concat();
    for damaged in [&whole[..whole.len() - 1], &whole[..5], &[], &flipped] {
        fs::write(&file, damaged).unwrap();
        for node in ["node-1", "node-1 --force", "node-1/0 --force"] {
            cluster.ends(
                &format!("palisade backup saved --offline {node}"),
                1,
                "saved/shard-1.backup is unusable",
            );
        }
        assert_eq!(fs::read(&file).unwrap(), damaged);
    }
    cluster.prints(
        "rm saved/shard-1.backup; palisade backup --offline node-1 saved; palisade backup --verify saved",
    );
}

#[test]
fn adding_a_node_to_a_backup_prefers_a_later_term_to_a_longer_log() {
    const CHUNK: &[u8] = b"a state";
    let _one = one_cluster();
    let mut cluster = start(2);
    set_keys(&cluster, 2);
    cluster.kill_all();
    cluster.prints("palisade backup --offline node-1 saved");
    let file = cluster.path("saved/shard-1.backup");
    let mut opened = fs::File::open(&file).unwrap();
    let mut pull = |to: &mut [u8]| opened.read(to).map_err(|error| error.to_string());
    let own = BackupReader::begin(&mut pull).unwrap().header().clone();
    let end = Edge { term: Term(own.end.term.0 + 1), index: LogIndex(own.end.index.0 - 1), ..own.end };
    let snapshot = Some(snapshot_of(end, [CHUNK]));
    let (mut writer, begin) =
        BackupWriter::begin(&BackupHeader { end, committed: end.index, snapshot, blocks: 0, ..own });
    let later = [begin, writer.chunk(CHUNK), writer.finish()].concat();
    fs::write(&file, &later).unwrap();
    cluster.prints("palisade backup --offline node-1 --force saved");
    assert!(fs::read(&file).unwrap() == later, "the file with the later term was replaced");
}

#[test]
fn a_damaged_node_is_backed_up_only_on_demand_and_then_with_everything_before_the_damage() {
    let _one = one_cluster();
    for shards in [1, 2] {
        let mut cluster = start(shards);
        set_keys(&cluster, 6);
        for value in ["about-to-rot", "later", "last"] {
            cluster.prints(&format!("palisade --timeout 1m set late {value}"));
            cluster.until_applied("");
        }
        cluster.kill_all();
        let file = cluster.path(&cluster.prints("grep -rl --include='wal-*' about-to-rot node-1"));
        let mut bytes = fs::read(&file).unwrap();
        let at = bytes.windows(12).position(|text| text == b"about-to-rot").unwrap();
        bytes[at] ^= 1;
        fs::write(&file, bytes).unwrap();
        for is_in_repair in [false, true] {
            if is_in_repair {
                cluster.start_node(1);
                until("the repair has begun", || cluster.log_of(1).contains("in repair").then_some(()));
                cluster.kill_node(1);
            }
            cluster.ends("palisade backup --offline node-1 saved", 78, "add --salvage");
            cluster.ends("palisade backup --offline node-1 - >stream", 78, "add --salvage");
            let said =
                cluster.prints("test ! -e saved; palisade backup --offline node-1 --salvage saved 2>&1");
            has(&said, "lacks any changes after index");
            assert!(!said.contains("all data"), "{said}");
            assert_eq!(sum(&verified(&cluster, "saved"), "lasting_keys"), 6);
            let again = "palisade backup --offline node-1 --salvage --force saved 2>&1; rm -r saved";
            has(&cluster.prints(again), "lacks any changes after index");
        }
        let said = cluster.prints("palisade backup --offline node-2 --salvage saved 2>&1 >/dev/null");
        assert!(!said.contains("the node is damaged"), "{said}");
        assert_eq!(sum(&verified(&cluster, "saved"), "lasting_keys"), 7);
    }
}

#[test]
fn nodes_that_have_lost_different_shards_are_salvaged_into_one_backup_and_an_empty_node_adds_nothing() {
    let _one = one_cluster();
    let mut cluster = start(2);
    set_keys(&cluster, 6);
    cluster.kill_all();
    cluster.prints("rm node-1/1/shard-*/wal-* node-2/0/shard-*/wal-* node-3/?/shard-*/wal-*");
    let said = cluster.prints("palisade backup --offline node-1 --salvage saved 2>&1");
    has(&said, "node-1/1: nothing of this shard can be salvaged");
    has(&said, "run the same command on a node that has shard 1");
    cluster.prints("palisade backup --offline node-2 --salvage saved");
    assert_eq!(sum(&verified(&cluster, "saved"), "lasting_keys"), 6);
    cluster.ends("palisade backup --offline node-3 --salvage saved", 78, "use another node");
    let peers = [1, 2, 3].map(|node| format!("{node}={}", cluster.endpoint(node))).join(",");
    cluster.prints(&format!("palisade format --cluster test --node 1 --peers {peers} --shards 2 empty"));
    cluster.ends("palisade backup --offline empty --force saved", 1, "the node's log is empty");
}

#[test]
fn a_lack_of_permission_is_not_taken_for_damage_and_is_never_silent() {
    let _one = one_cluster();
    let mut cluster = start(2);
    // Root ignores a file's mode unless it drops these capabilities.
    let is_root = rustix::process::geteuid().is_root();
    let user = if is_root { "setpriv --bounding-set -dac_override,-dac_read_search" } else { "" };
    let said = cluster.prints(&format!(
        "palisade backup saved; chmod 500 saved; {user} palisade backup --force saved 2>&1"
    ));
    has(&said, "the earlier backup was replaced, but not deleted");
    cluster.kill_all();
    cluster.prints("chmod 700 saved.tmp; chmod 0 node-1/1/shard-*/wal-*");
    for option in ["", "--salvage"] {
        let end =
            finish(&mut cluster.shell(&format!("{user} palisade backup --offline node-1 {option} new")));
        assert!(end.code == Some(78) && !end.stderr.contains("salvage"), "{}", end.stderr);
        has(&end.stderr, "Permission denied");
    }
}

#[test]
fn a_pipe_gets_a_whole_backup_through_a_follower_whose_snapshot_the_leader_lacks() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(1, "suspect_after_ms = 2000");
    cluster.prints("sed -i '1i snapshot_bytes = 65536' node-3/palisade.toml");
    cluster.start_all();
    until("node 1 leads", || {
        finish(&mut cluster.shell("palisade transfer --to 1")).code.filter(|code| *code == 0)
    });
    cluster.prints("for n in $(seq 10); do palisade set k$n $(head -c 16000 /dev/zero | tr '\\0' x); done");
    until("a snapshot", || (cluster.metric(3, "palisade_snapshot_index") > 0).then_some(()));
    let piped = format!("palisade --endpoints {} backup - | palisade backup --verify -", cluster.endpoint(3));
    has(&cluster.prints(&piped), " 10 lasting keys");
}
