//! A cluster is lost under load, one survivor's directory is backed up, and a new cluster is made of that.

use std::collections::BTreeMap;
use std::path::Path;

use palisade_client::{Client, ClientConfig, Cursor, Epoch, Selector, Session, Watch, WatchError, WatchItem};
use serde_json::Value;

use crate::support::shell::has;
use crate::support::{Cluster, Finished, PATIENCE, finish, format_alone, half_the_host, palisade, until};

/// A snapshot every quarter of a megabyte, in segments of one.
const SETTINGS: &str = "snapshot_bytes = 262144\nsegment_bytes = 1048576";

fn client(endpoints: Vec<String>) -> Client {
    let mut config = ClientConfig::new(endpoints);
    config.call_timeout = PATIENCE;
    Client::connect(config).expect("a client")
}

/// Acquires and releases keys and puts a value, so many times; the newest epochs that were told.
async fn work(session: &Session, rounds: u64, told: &mut BTreeMap<String, Epoch>) {
    for round in 0..rounds {
        let key = format!("k{}", round % 8);
        let guard = session.advisory(&key).acquire().await.expect("a grant");
        told.insert(key, guard.fence().epoch());
        guard.release().await.expect("a release");
        session.put("value", vec![round as u8; 8_000]).await.expect("a put");
    }
}

async fn next_cursor(watch: &mut Watch) -> Cursor {
    loop {
        match watch.next().await.expect("the watch goes on") {
            WatchItem::Listed { cursor } | WatchItem::Progress { cursor } => return cursor,
            _ => {}
        }
    }
}

fn backup(dir: &Path, file: &Path, more: &[&str]) -> Finished {
    finish(palisade().args(["--json", "backup"]).args(more).arg("--offline").arg(dir).arg(file))
}

/// Does not wait for old leases.
pub(crate) fn restore(cluster: &Cluster, file: &Path, node: u16) -> Finished {
    let peers: Vec<String> = (1..=3).map(|n| format!("{n}={}", cluster.endpoint(n))).collect();
    let mut command = palisade();
    command.args(["--json", "restore", "--no-wait"]).arg(file);
    command.args(["--cluster", "test", "--node", &node.to_string(), "--peers", &peers.join(",")]);
    finish(command.arg(cluster.node_dir(node)))
}

/// Replaces the cluster by a new one from a backup in its directory.
pub(crate) fn restore_all(cluster: &mut Cluster, name: &str) {
    cluster.kill_all();
    for node in 1..=3 {
        std::fs::remove_dir_all(cluster.node_dir(node)).expect("a directory");
        lines(&restore(cluster, &cluster.path(name), node));
    }
    cluster.start_all();
}

pub(crate) fn lines(end: &Finished) -> Vec<Value> {
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    end.stdout.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
}

/// All files of a directory with their bytes.
fn bytes_of(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("a directory").flatten() {
        let name = entry.path().display().to_string();
        match entry.file_type().expect("a type").is_dir() {
            true => all.extend(bytes_of(&entry.path())),
            false => _ = all.insert(name, std::fs::read(entry.path()).expect("a file")),
        }
    }
    all
}

pub(crate) fn now() -> u64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970").as_secs()
}

#[test]
fn a_lost_cluster_is_restored_from_one_survivors_directory() {
    let _half = half_the_host();
    let mut cluster = Cluster::start_with(SETTINGS);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let mut told = BTreeMap::new();
        let old = client(cluster.endpoints());
        let session = old.session().owner("worker").open().await.expect("a session");
        let held = session.advisory("held").acquire().await.expect("a grant");
        let closed = session.advisory("closed").quarantine().acquire().await.expect("a grant");
        told.insert("held".to_owned(), held.fence().epoch());
        work(&session, 120, &mut told).await;
        let mut watch = old.watch(Selector::prefix("").expect("a prefix")).start();
        let cursor = next_cursor(&mut watch).await;
        // The last ones are under way when all nodes die.
        let busy = session.clone();
        let load = tokio::spawn(async move {
            for n in 0_u64.. {
                let Ok(guard) = busy.advisory(format!("load {}", n % 50)).acquire().await else { return };
                if guard.release().await.is_err() {
                    return;
                }
            }
        });
        work(&session, 40, &mut told).await;
        for node in 1..=3 {
            cluster.kill_node(node);
        }
        load.abort();
        drop(watch);

        let (dir, file) = (cluster.node_dir(2), cluster.path("backup"));
        let before = bytes_of(&dir);
        let taken = lines(&backup(&dir, &file, &[])).remove(0);
        assert!(bytes_of(&dir) == before, "nothing in the directory has changed");
        assert!(taken["snapshot"].as_u64().is_some() && taken["index"].as_u64() > Some(160), "{taken}");
        let again = backup(&dir, &file, &[]);
        assert_eq!(again.code, Some(1), "{}", again.stderr);
        assert_eq!(lines(&backup(&dir, &file, &["--force"]))[0]["index"], taken["index"]);

        for node in 1..=3 {
            std::fs::rename(cluster.node_dir(node), cluster.path(&format!("old-{node}"))).expect("a rename");
        }
        let made: Vec<Vec<Value>> = (1..=3).map(|node| lines(&restore(&cluster, &file, node))).collect();
        for node in &made {
            assert_eq!(node[0]["cluster"], made[0][0]["cluster"], "all are of one cluster");
            assert_ne!(node[0]["cluster"], taken["cluster"], "which is not the old one");
            assert_eq!(node[1], made[0][1], "and begin with the same state");
            assert_eq!(node[1]["quarantined"], 1, "{}", node[1]);
        }
        let floor = Epoch(made[0][1]["epoch_floor"].as_u64().expect("a floor"));
        for node in 1..=3 {
            cluster.start_node(node);
        }

        let new = client(cluster.endpoints());
        let session = new.session().owner("successor").open().await.expect("a session of the new cluster");
        told.insert("never seen".to_owned(), Epoch(0));
        for (key, epoch) in &told {
            let guard = session.advisory(key).acquire().await.expect("a grant");
            let fence = guard.fence().clone();
            assert!(fence.epoch() > *epoch && fence.barrier() > floor, "{fence} after {epoch}");
        }
        assert_eq!(new.get("value").await.expect("a read").value, None, "its session is over");
        let shut = new.describe("closed").await.expect("a read").value;
        assert_eq!(shut.holders[0].session, closed.session(), "it is known who held it");
        assert!(session.advisory("closed").no_wait().acquire().await.is_err(), "and it is closed");
        assert_eq!(shut.epoch, closed.fence().epoch(), "under the epoch of its grant");
        let epoch = shut.epoch.to_string();
        let forced = ["force-release", "closed", "--epoch", &epoch, "--reason", "the host is gone"];
        assert_eq!(finish(&mut cluster.command(forced)).code, Some(0));
        let guard = session.advisory("closed").acquire().await.expect("a grant");
        assert!(guard.fence().epoch() > closed.fence().epoch().max(floor));
        let acts = finish(&mut cluster.command(["acts"])).stdout;
        assert!(acts.contains("restore above epoch"), "{acts}");

        // Who watched the old cluster is told, not left behind with a gap.
        let mut watch = new.watch(Selector::prefix("").expect("a prefix")).after(cursor).start();
        let told = watch.next().await;
        assert!(matches!(told, Err(WatchError::ClusterReset)), "{told:?}");
        drop(guard);
        session.close().await.expect("a close");
        // They are of the old cluster and must not wait for it.
        std::mem::forget((held, closed));
    });
}

#[test]
fn what_is_not_a_backup_is_refused_and_leaves_nothing() {
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let (node, file) = (dir.path().join("node"), dir.path().join("backup"));
    format_alone(&node);
    let empty = backup(&node, &file, &[]);
    assert_eq!(empty.code, Some(1), "{}", empty.stderr);
    let strange = backup(dir.path(), &file, &[]);
    assert_eq!(strange.code, Some(78), "{}", strange.stderr);
    assert!(!file.exists() && !dir.path().join("backup.tmp").exists());
    std::fs::write(&file, b"PBAK, or so it says").expect("a file");
    let new = dir.path().join("new");
    let words = ["restore", "--cluster", "new", "--node", "1", "--peers", "1=127.0.0.1:7401"];
    let damaged = finish(palisade().args(words).arg(&file).arg(&new));
    assert_eq!(damaged.code, Some(78), "{}", damaged.stderr);
    assert!(!new.exists(), "nothing was begun");
}

#[test]
fn a_backup_is_verified_without_a_cluster_and_any_damage_is_found() {
    let _half = half_the_host();
    let mut cluster = Cluster::start();
    cluster.prints("palisade lock --advisory k -- palisade backup whole");
    cluster.kill_all();
    let said = cluster.prints("palisade backup --verify whole; palisade backup --verify - <whole");
    assert_eq!(said.matches("can be restored").count(), 2, "{said}");
    assert!(said.contains("with 1 sessions"), "{said}");
    let whole = std::fs::read(cluster.path("whole")).expect("a backup");
    let flipped = |at: usize| [&whole[..at], &[!whole[at]], &whole[at + 1..]].concat();
    let last = whole.len() - 1;
    for bytes in [Vec::new(), whole[..last].to_vec(), flipped(0), flipped(last / 2), flipped(last)] {
        std::fs::write(cluster.path("damaged"), bytes).expect("a file");
        let end = finish(&mut cluster.shell("palisade backup --verify damaged"));
        assert_eq!((end.code, end.stdout.as_str()), (Some(78), ""), "{}", end.stderr);
    }
}

#[test]
fn every_restore_waits_for_the_old_leases_and_leaves_no_node_if_it_is_ended_before() {
    let _half = half_the_host();
    let mut cluster = Cluster::start();
    cluster.prints(
        "palisade --timeout 1m backup empty; palisade limits set ttl-max=10m
        palisade lock --advisory --ttl 10m k -- palisade backup held",
    );
    cluster.kill_all();
    let restore = "palisade restore --cluster test --node 1 --peers 1=127.0.0.1:7401";
    for (words, time) in [
        ("empty new", "5 min"),
        ("held new", "10 min"),
        ("- new <held", "10 min"),
        ("held new --shards 2", "10 min"),
        ("held new --wait 1h", "1 h"),
    ] {
        let mut waiting = cluster.spawn(&format!("{restore} {words}"));
        until("it waits", || waiting.stderr().contains("--no-wait").then_some(()));
        has(&waiting.stderr(), &format!("waiting {time}"));
        assert!(waiting.ended().is_none(), "{words}");
        waiting.kill();
        assert!(!cluster.path("new/IDENTITY").exists(), "{words}");
    }
    assert_eq!(cluster.object("backup --verify held")["longest_ttl_ms"], 600_000);
    cluster.ends(&format!("{restore} held new --wait 1 --no-wait"), 64, "--no-wait");
    has(&cluster.prints(&format!("{restore} held new --wait 50ms 2>&1")), "--wait is shorter than 10 min");
    assert!(cluster.path("new/IDENTITY").exists());
}

#[test]
fn a_holder_that_cannot_reach_the_restored_cluster_has_given_up_before_that_exists() {
    let _half = half_the_host();
    let mut cluster = Cluster::start();
    cluster.prints("palisade --timeout 1m backup saved");
    let client =
        palisade_client::blocking::Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
    // Its session is not in the backup. On a busy host it may not last until the grant.
    let (_session, held) = until("a grant", || {
        let session = client.session().ttl(std::time::Duration::from_secs(2)).open().ok()?;
        session.advisory("k").acquire().ok().map(|held| (session, held))
    });
    cluster.kill_all();
    cluster.prints("palisade restore saved new --wait 2s --cluster test --node 1 --peers 1=127.0.0.1:7401");
    assert!(!held.is_valid());
}
