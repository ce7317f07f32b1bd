//! A cluster is backed up while it works and while its leader dies, and is restored at the same addresses:
//! what was acknowledged before is in the backup, and whoever held something of the old cluster is told.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use palisade_client::blocking::Client;
use palisade_client::{ClientConfig, Cursor, Epoch, LostReason, Selector, WatchError, WatchItem};
use rustix::process::Signal;
use serde_json::Value;

use crate::cluster::kill::{Ledger, WORKERS, all, work};
use crate::storage::backup::{lines, restore};
use crate::support::asking::{leader, status};
use crate::support::{Cluster, Finished, PATIENCE, Process, finish, half_the_host, palisade, until};

/// A snapshot every quarter of a megabyte, in segments of one.
const SETTINGS: &str = "snapshot_bytes = 262144\nsegment_bytes = 1048576";
/// Values that the state is made of, so that a backup takes a while.
const VALUES: usize = 300;
/// Nobody is to find out by himself.
const TTL: Duration = Duration::from_secs(300);

fn config(cluster: &Cluster) -> ClientConfig {
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = PATIENCE;
    config
}

fn wait_for<T>(what: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(what)
}

/// Runs this while clients acquire and release; they are acknowledged what is in the ledger.
fn under_load<T>(config: ClientConfig, then: impl FnOnce(&Ledger) -> T) -> T {
    let ledger = &Ledger::default();
    std::thread::scope(|scope| {
        // Dropped at the end of this, however it comes: that ends the load.
        let (_stop, stopped) = tokio::sync::oneshot::channel::<()>();
        scope.spawn(move || {
            wait_for(async {
                let client = palisade_client::Client::connect(config).expect("a client");
                let session = client.session().owner("load").open().await.expect("a session");
                let workers = (0..WORKERS).map(|w| Box::pin(work(session.clone(), w, ledger)) as _).collect();
                tokio::select! {
                    () = all(workers) => unreachable!("workers work for ever"),
                    _ = stopped => (),
                }
            });
        });
        until("the load is on", || ledger.read(|a| (a.grants > 50).then_some(())));
        then(ledger)
    })
}

fn backup(endpoint: &str, file: &Path) -> Command {
    let mut command = palisade();
    command.env("PALISADE_ENDPOINTS", endpoint).args(["--json", "backup", "--force"]).arg(file);
    command
}

/// Takes a backup from the leader, which dies when a part of it is here.
fn backup_of_a_dying_leader(cluster: &mut Cluster, file: &Path) -> Finished {
    let beside = file.with_extension("tmp");
    for _ in 0..20 {
        let led = wait_for(leader(cluster));
        let mut process = Process::start(&mut backup(&cluster.endpoint(led), file));
        until("something is written", || (beside.exists() || file.exists()).then_some(()));
        process.signal(Signal::STOP);
        let is_under_way = beside.exists();
        if is_under_way {
            cluster.kill_and_restart(led);
        }
        process.signal(Signal::CONT);
        let status = process.wait();
        let end = process.finished(status);
        if is_under_way {
            return end;
        }
        std::fs::remove_file(file).expect("it was done already");
    }
    panic!("a backup is always faster than we are");
}

/// Everything acknowledged before each of the two began; the second is left in the file.
fn back_up(cluster: &mut Cluster, file: &Path) -> BTreeMap<String, Epoch> {
    under_load(config(cluster), |ledger| {
        let mut told = BTreeMap::new();
        for dies in [false, true] {
            told = ledger.read(|a| a.epochs.clone());
            let led = wait_for(leader(cluster));
            let committed = wait_for(status(cluster, led)).expect("it answers").commit.0;
            let end = match dies {
                false => finish(&mut backup(&cluster.endpoint(led % 3 + 1), file)),
                true => {
                    std::fs::remove_file(file).expect("the first one");
                    backup_of_a_dying_leader(cluster, file)
                }
            };
            let taken = lines(&end).remove(0);
            assert!(taken["index"].as_u64() >= Some(committed), "{taken}, {committed} was committed before");
            assert_eq!(taken["index"], taken["committed"], "nothing in it is in doubt");
            assert!(taken["snapshot"].as_u64().is_some() && taken["blocks"].as_u64() > Some(0), "{taken}");
        }
        told
    })
}

/// All nodes are lost, and a new cluster is made of the backup, at their addresses. The floor of its epochs.
fn replace(cluster: &mut Cluster, file: &Path) -> Epoch {
    cluster.kill_all();
    let mut floor = Epoch(0);
    for node in 1..=3 {
        std::fs::rename(cluster.node_dir(node), cluster.path(&format!("old-{node}"))).expect("a rename");
        let made: Vec<Value> = lines(&restore(cluster, file, node));
        assert_eq!(made[1]["quarantined"], 1, "{}", made[1]);
        floor = Epoch(made[1]["epoch_floor"].as_u64().expect("a floor"));
    }
    cluster.start_all();
    floor
}

fn end_of(process: &mut Process) -> Finished {
    let status = process.wait();
    process.finished(status)
}

#[test]
fn a_backup_of_a_working_cluster_is_restored_and_old_clients_are_told() {
    let _half = half_the_host();
    let mut cluster = Cluster::start_steady(SETTINGS);
    let client = Client::connect(config(&cluster)).expect("a client");
    let session = client.session().owner("worker").ttl(TTL).open().expect("a session");
    let held = session.advisory("held").acquire().expect("a grant");
    let closed = session.advisory("closed").quarantine().acquire().expect("a grant");
    for n in 0..VALUES {
        session.put(&format!("value {n}"), vec![n as u8; 15_000]).expect("a put");
    }
    let mut watch = client.watch(Selector::key("held").expect("a key")).start();
    let cursor: Cursor = loop {
        if let WatchItem::Listed { cursor } = watch.next().expect("it goes on").expect("an item") {
            break cursor;
        }
    };
    let by_hand = ["lock", "--advisory", "--ttl", "5m", "by hand", "--", "sh", "-c", "echo runs; sleep 1000"];
    let mut lock = Process::start(&mut cluster.command(by_hand));
    assert_eq!(lock.line(), "runs");
    let mut printed = Process::start(&mut cluster.command(["watch", "--key", "held"]));
    printed.line();

    let file = cluster.path("backup");
    let told = back_up(&mut cluster, &file);
    assert!(held.is_valid(), "and nobody has noticed");
    let floor = replace(&mut cluster, &file);

    assert_eq!(held.lost_within(PATIENCE), Some(LostReason::ClusterReset));
    assert_eq!(closed.lost_within(PATIENCE), Some(LostReason::ClusterReset));
    let over = std::iter::from_fn(|| Some(watch.next_within(PATIENCE))).find_map(Result::err);
    assert_eq!(over, Some(WatchError::ClusterReset));
    let end = end_of(&mut lock);
    assert_eq!(end.code, Some(84), "{}", end.stderr);
    assert!(end.stderr.contains("restored from a backup"), "{}", end.stderr);
    for end in [end_of(&mut printed), finish(&mut cluster.command(["watch", "--from", &cursor.to_string()]))]
    {
        assert_eq!(end.code, Some(1), "{}", end.stderr);
        assert!(end.stderr.contains("start a new watch"), "{}", end.stderr);
    }

    // The same client goes on with the new cluster.
    let session = client.session().owner("successor").open().expect("a session of the new cluster");
    assert!(told.len() > 8, "{told:?}");
    for (key, epoch) in &told {
        let fence = session.advisory(key).acquire().expect("a grant").fence().clone();
        assert!(floor >= *epoch && fence.barrier() > floor, "{fence} after {epoch}, above {floor}");
    }
    let shut = client.read().describe("closed").expect("a read").value;
    assert_eq!(shut.holders[0].session, closed.session(), "it is known who held it");
    assert!(session.advisory("closed").no_wait().acquire().is_err(), "and it is closed");
    session.close().expect("a close");
}
