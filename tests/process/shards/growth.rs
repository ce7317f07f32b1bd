//! Backups of several shards, and more shards by a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use palisade_client::blocking::Client;
use palisade_client::{ClientConfig, Epoch, Standing};
use palisade_types::shards::{all_shards, shard_of};

use crate::support::asking::until_newest;
use crate::support::shell::has;
use crate::support::{Cluster, PATIENCE, finish, half_the_host, one_cluster, until};

fn client(cluster: &Cluster) -> Client {
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = PATIENCE;
    Client::connect(config).expect("a client")
}

/// One key for each of four shards.
fn keys(kind: &str) -> Vec<String> {
    let key = |shard| (0..).map(|n| format!("{kind}-{n}")).find(|key| shard_of(key, 4) == shard);
    all_shards(4).filter_map(key).collect()
}

/// Restores all nodes in the place of their directories, with their settings, and starts them.
fn restore(cluster: &mut Cluster, words: &str) {
    let peers: Vec<String> = (1..=3).map(|n| format!("{n}={}", cluster.endpoint(n))).collect();
    let restore = format!("palisade restore {words} --no-wait --cluster test --peers {}", peers.join(","));
    for node in 1..=3 {
        cluster.prints(&format!("mv node-{node}/palisade.toml .; rm -r node-{node}"));
        cluster.prints(&format!("{restore} --node {node} node-{node}; mv palisade.toml node-{node}"));
    }
    cluster.start_all();
}

/// Stops a cluster for good, and restores what the most advanced of its nodes have into so many shards.
fn grow(mut old: Cluster, from: u32, to: u32) -> Cluster {
    old.kill_all();
    let mut new = Cluster::format_sharded(to, "");
    let saved = new.path("saved").display().to_string();
    let end_of = |node: &u16| {
        let taken = old.object(&format!("backup --force --offline node-{node} {saved}"));
        (taken["term"].as_u64(), taken["index"].as_u64())
    };
    let nodes = if from == 1 { Vec::from_iter((1..=3).max_by_key(end_of)) } else { vec![1, 2, 3] };
    for node in nodes {
        old.prints(&format!("palisade backup --force --offline node-{node} {saved}"));
    }
    restore(&mut new, &format!("saved --shards {to}"));
    new
}

/// Takes each key once. Every epoch must be above the last.
fn rise(cluster: &Cluster, epochs: &mut BTreeMap<String, Epoch>) {
    let session = client(cluster).session().open().expect("a session");
    for key in [keys("lock"), keys("gone")].concat() {
        let guard = session.fenced(key.as_str(), format!("resource of {key}")).acquire().expect("a grant");
        let epoch = guard.fence().epoch();
        assert!(epochs.insert(key.clone(), epoch).is_none_or(|before| before < epoch), "{key}");
        guard.release().expect("a release");
    }
    session.close().expect("a close");
}

#[test]
fn from_one_shard_to_two_and_four_every_fence_rises_no_slot_runs_again_and_quarantines_hold() {
    let _one = one_cluster();
    let (mut cluster, mut epochs) = (Cluster::start(), BTreeMap::new());
    // Epochs so high that the wall clock is of no use to later restores.
    cluster.prints("palisade backup first");
    cluster.kill_all();
    restore(&mut cluster, &format!("first --epoch-floor {}", 1_u64 << 60));
    rise(&cluster, &mut epochs);
    let holder = client(&cluster).session().ttl(Duration::from_secs(300)).open().expect("a session");
    let closed = |key: &String| holder.advisory(key.as_str()).quarantine().acquire().expect("a grant");
    let _guards: Vec<_> = keys("closed").iter().map(closed).collect();
    for pool in keys("pool") {
        cluster.prints(&format!("palisade lock --advisory --of 3 {pool} -- true"));
    }
    let mut slots = Vec::new();
    for (from, to) in [(1, 2), (2, 4)] {
        slots.push(format!("of-{from}"));
        for job in keys("job") {
            cluster
                .prints(&format!("palisade once {job} --slot of-{from} -- palisade note set {job}-{from}"));
        }
        // Their epochs live on only in the floor.
        for key in keys("gone") {
            cluster.prints(&format!("palisade retire {key}"));
        }
        cluster = grow(cluster, from, to);
        rise(&cluster, &mut epochs);
        for (job, slot) in keys("job").iter().flat_map(|job| slots.iter().map(move |slot| (job, slot))) {
            assert_eq!(cluster.prints(&format!("palisade once {job} --slot {slot} -- echo again")), "");
            assert_eq!(cluster.prints(&format!("palisade note get {job}")), format!("{job}-{from}"));
        }
        let (client, mut parts) = (client(&cluster), BTreeSet::new());
        for key in keys("closed") {
            let holder = &client.describe(&key).expect("a read").value.holders[0];
            assert_eq!((holder.standing, holder.session.shard), (Standing::Quarantined, shard_of(&key, to)));
            parts.insert(holder.session);
        }
        assert_eq!(parts.len(), to as usize);
        let rows = |words: &str| cluster.prints(&format!("palisade --json {words} | grep -c '\"key'"));
        assert_eq!([rows("pool list"), rows("resources")], ["4", "8"]);
    }
    // The old holder's parts have one token, so one report opens all its keys.
    let part = client(&cluster).describe(&keys("closed")[3]).expect("a read").value.holders[0].session;
    cluster.prints(&format!("palisade report-dead --session {part} --evidence test"));
    for key in keys("closed") {
        cluster.prints(&format!("palisade lock -n --advisory {key} -- true"));
    }
}

#[test]
fn no_fence_or_revision_repeats_after_a_restore_whatever_the_floor_of_epochs() {
    let _one = one_cluster();
    let (mut cluster, mut epochs) = (Cluster::start(), BTreeMap::new());
    let set = |cluster: &Cluster, value: &str| -> u64 {
        cluster.prints(&format!("palisade --timeout 1m set kept {value}")).parse().expect("a revision")
    };
    until_newest(&cluster, 1);
    for (floor, has_new_backup) in [(0, true), (1_u64 << 60, true), (1 << 60, false), (0, true), (0, false)] {
        if has_new_backup {
            set(&cluster, "saved");
            cluster.prints("palisade backup --force file");
        }
        let last = (0..20).map(|_| set(&cluster, "lost")).max();
        rise(&cluster, &mut epochs);
        cluster.kill_all();
        restore(&mut cluster, &format!("file --epoch-floor {floor}"));
        assert_eq!(cluster.prints("palisade --timeout 1m get kept"), "saved");
        assert!(Some(set(&cluster, "new")) > last, "{floor}");
        rise(&cluster, &mut epochs);
    }
}

#[test]
fn a_backup_of_shards_is_whole_and_of_one_cluster_and_grows_only_by_a_multiple_after_the_longest_ttl() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(2);
    let mut epochs = BTreeMap::new();
    rise(&cluster, &mut epochs);
    cluster.prints("palisade limits set ttl-max=1h");
    has(&cluster.prints("palisade backup saved/"), "has a file for every shard");
    assert_eq!(cluster.prints("ls -d saved* saved/*"), "saved\nsaved/shard-0.backup\nsaved/shard-1.backup");
    has(&cluster.prints("palisade backup --verify saved"), "can be restored: shard 1 of test");
    cluster.ends("palisade backup saved", 1, "--force");
    cluster.ends("palisade backup --force node-1", 1, "not part of a backup");
    let whole = async {
        palisade_client::Client::connect(ClientConfig::new(cluster.endpoints())).unwrap().backup().await
    };
    let refused = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(whole);
    assert!(refused.is_err_and(|error| error.to_string().contains("Client::shard")));
    rise(&cluster, &mut epochs);
    cluster.kill_all();

    // Hosts add their files, and a later file replaces an earlier one only on demand.
    has(
        &cluster.prints("palisade backup --offline node-1/1 part"),
        "cannot be restored yet: run the same command on a node that has shard 0",
    );
    let new = |backup: &str| {
        format!("palisade restore {backup} --cluster test --node 1 --peers 1={} new", cluster.endpoint(1))
    };
    cluster.ends(&new("part"), 78, "is missing part/shard-0.backup");
    has(
        &cluster.prints("palisade backup --offline node-1 part"),
        "kept the existing backup of shard 1, which already has all of this node's data",
    );
    cluster.ends("palisade backup --offline node-1 saved >/dev/null", 1, "has newer data for shards 0,1");

    cluster.ends(&format!("{} --shards 1", new("saved")), 64, "cannot be merged");
    cluster.ends(&format!("{} --shards 3", new("saved")), 64, "a multiple of 2, such as 4");
    cluster.ends(&new("saved/shard-0.backup"), 78, "the directory that contains the files of all shards");
    cluster.ends(
        &format!("cp -r saved twice; cp saved/shard-0.backup twice/shard-1.backup; {}", new("twice")),
        78,
        "not shard 1",
    );
    has(&cluster.prints(&new("saved --no-wait")), "restored into 2 shards");
    for force in ["", "--force"] {
        let mixing = format!("palisade backup --offline new saved {force}");
        cluster.ends(&mixing, 1, "not a backup of this node's cluster");
    }
    cluster.prints("palisade backup --offline new mixed; cp saved/shard-1.backup mixed; rm -r new");
    cluster.ends(&new("mixed"), 78, "take all files from a backup of one cluster");

    // Whoever ends the wait has no node, and can begin again.
    let mut waiting = cluster.spawn(&format!("{} --shards 4", new("saved")));
    until("it waits", || waiting.stderr().contains('\n').then_some(()));
    has(&waiting.stderr(), "waiting 1 h");
    assert!(waiting.ended().is_none());
    waiting.kill();
    assert!(!cluster.path("new/IDENTITY").exists());
    has(&cluster.prints(&format!("{} --shards 4 --no-wait", new("saved"))), "restored into 4 shards");
}

#[test]
fn a_restore_waits_for_the_longest_ttl_whichever_shard_has_it() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(2);
    cluster.prints("palisade --timeout 1m backup short");
    cluster.prints("palisade --timeout 1m limits set ttl-max=20m && palisade --timeout 1m backup long");
    cluster.kill_all();
    let restore =
        format!("palisade restore mixed --cluster test --node 1 --peers 1={} new", cluster.endpoint(1));
    for (shard, shards) in [(0, 2), (1, 2), (1, 4)] {
        // The files of one backup can be of different times.
        cluster.prints(&format!("rm -rf mixed new; cp -r short mixed; cp long/shard-{shard}.backup mixed"));
        let mut waiting = cluster.spawn(&format!("{restore} --shards {shards}"));
        until("it waits", || waiting.stderr().contains("--no-wait").then_some(()));
        has(&waiting.stderr(), "waiting 20 min");
        waiting.kill();
    }
}

#[test]
fn a_backup_of_several_shards_goes_through_pipes_and_is_refused_if_it_is_cut_short() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(4);
    for key in keys("kept") {
        cluster.prints(&format!("palisade --timeout 1m set {key} saved"));
    }
    cluster.until_applied("");
    cluster.prints("palisade backup - | gzip >running.gz; palisade backup files");
    cluster.prints("mkfifo pipe; gzip <pipe >named.gz & palisade backup pipe; wait");
    cluster.kill_all();
    let rows = cluster
        .prints("palisade --json backup --offline node-1 - 2>&1 >stopped | grep '^{'; gzip -k stopped");
    let bytes =
        |row: &str| serde_json::from_str::<serde_json::Value>(row).unwrap()["bytes"].as_u64().unwrap();
    let sizes: Vec<u64> = rows.lines().map(bytes).collect();
    assert_eq!((sizes.len(), sizes.iter().sum()), (4, cluster.path("stopped").metadata().unwrap().len()));
    let two = sizes[0] + sizes[1];
    for (stream, words) in [
        (format!("head -c {two} stopped"), "only shards 0 to 1 of 4"),
        (format!("head -c {} stopped", two + sizes[2]), "only shards 0 to 2 of 4"),
        (format!("head -c {} stopped", two + 1), "truncated"),
        ("cat stopped stopped".to_owned(), "unexpected data after the trailer"),
        ("cat files/shard-[023].backup".to_owned(), "not shard 1"),
    ] {
        cluster.ends(&format!("{stream} | palisade backup --verify -"), 78, words);
    }
    cluster.ends("palisade backup --offline node-1/2 -", 1, "has only 1 of the 4 shards");
    for stream in ["running", "named", "stopped"] {
        let said = cluster.prints(&format!("gunzip <{stream}.gz | palisade backup --verify -"));
        assert_eq!(said.matches(" 1 lasting keys").count(), 4, "{said}");
    }
    cluster.prints("gunzip running.gz");
    restore(&mut cluster, "- <running");
    for key in keys("kept") {
        assert_eq!(cluster.prints(&format!("palisade --timeout 1m get {key}")), "saved");
    }
}

#[test]
fn before_and_during_growth_the_writes_that_would_span_shards_are_named() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(1);
    let (locks, values) = (keys("lock"), keys("value"));
    let write = |lock: &str, key: &str| {
        cluster.prints(&format!(
            "palisade --timeout 1m lock --advisory {lock} -- palisade set --if-held {key} 1"
        ))
    };
    write(&locks[0], &values[0]);
    write(&locks[0], &format!("'{{{}}}/checkpoint'", locks[0]));
    let said =
        cluster.prints("palisade backup saved >/dev/null; palisade backup --verify saved --shards 4 2>&1");
    has(&said, "none of the 2 recent writes");
    assert!(!said.contains("warning") && said.matches("can be restored").count() == 1, "{said}");

    // Only the first pair stays together in two shards.
    for value in [2, 2, 1] {
        write(&locks[0], &values[value]);
    }
    cluster.prints("palisade backup --force saved");
    let split =
        |shards: &str| cluster.object(&format!("backup --verify saved {shards}"))["split_writes"].as_u64();
    assert_eq!(["", "--shards 1", "--shards 2", "--shards 4"].map(split), [None, None, Some(1), Some(3)]);
    let restore = "palisade restore saved --no-wait --cluster test --node 1 --peers 1=127.0.0.1:7401";
    let said = cluster.prints(&format!("{restore} --shards 4 new 2>&1"));
    has(&said, "warning: with 4 shards, 3 of the 5 recent writes in the backup would fail");
    for value in &values[1..3] {
        assert_eq!(said.matches(&format!("{value:?} and {:?}", locks[0])).count(), 1, "{said}");
    }
    assert!(!cluster.prints(&format!("{restore} same 2>&1")).contains("recent writes"));
}

#[test]
fn a_backup_has_all_that_was_acknowledged_before_any_write_in_it_whichever_shards_those_are_in() {
    let _half = half_the_host();
    let mut cluster = Cluster::start_sharded(4);
    let session = client(&cluster).session().open().expect("a session");
    let (keys, is_done) = (keys("step"), AtomicBool::new(false));
    std::thread::scope(|scope| {
        // It counts up in all shards, always in the same order.
        scope.spawn(|| {
            for step in (0_u64..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                keys.iter().for_each(|key| {
                    _ = session.write().set(key, step.to_string()).commit().expect("a write")
                });
            }
        });
        let taken = finish(&mut cluster.shell(&format!(
            "until palisade get {} >/dev/null; do :; done; palisade backup 1 & palisade backup - >2 & \
             palisade backup 3; wait; palisade backup - >4",
            keys[3]
        )));
        is_done.store(true, Ordering::Relaxed);
        assert!(taken.code == Some(0) && !taken.stderr.contains("cannot back up"), "{}", taken.stderr);
    });
    for file in 1..=4 {
        cluster.kill_all();
        restore(&mut cluster, &file.to_string());
        let step = |key: &String| {
            cluster.prints(&format!("palisade --timeout 1m get {key}")).parse().expect("a step")
        };
        let steps: Vec<u64> = keys.iter().map(step).collect();
        assert!(steps.is_sorted_by(|a, b| a >= b) && steps[0] <= steps[3] + 1, "backup {file}: {steps:?}");
    }
}
