//! Nodes on disks that fail: see tests/DISK_FAULTS.md.

mod alerts;
mod errors;
mod fences;
mod full;
mod power;
mod slow;
mod ties;

use std::fs;
use std::time::{Duration, Instant};

use palisade_client::{Client, ClientConfig};
use palisade_disk_faults::Disk;

pub(crate) use full::with_partition;

use crate::cluster::kill::{Ledger, WORKERS, all, work};
use crate::support::asking::eventually;
use crate::support::numbers::is_next;
use crate::support::{Cluster, Finished, PATIENCE, note};

/// Segments that change several times a second under load.
const SETTINGS: &str = "segment_bytes = 1048576";
/// For those who elect often, and do not mind one more.
const QUICK: &str =
    "heartbeat_ms = 50\nelection_min_ms = 300\nelection_max_ms = 600\nsuspect_after_ms = 450\n";

/// Three nodes, each on a disk of its own.
struct Machines {
    cluster: Cluster,
    disks: Vec<Disk>,
}

impl Machines {
    /// Formats and starts them; where there are no such disks, says what is SKIPPED and why.
    fn start(settings: &str) -> Option<Machines> {
        let cluster = Cluster::format_steady(&format!("{SETTINGS}\n{settings}"));
        let mut machines = Machines { cluster, disks: Vec::new() };
        for node in 1..=3 {
            let (at, below) =
                (machines.cluster.node_dir(node), machines.cluster.path(&format!("disk-{node}")));
            fs::create_dir(&below).expect("a directory");
            fs::rename(&at, below.join(Disk::NAMED)).expect("what was formatted is on the disk");
            fs::create_dir(&at).expect("a directory");
            match Disk::mount(&below, &at) {
                Ok(disk) => machines.disks.push(disk),
                Err(why) => {
                    note(&format!("SKIPPED: no disk that can fail (FUSE, as root): {why}"));
                    return None;
                }
            }
        }
        machines.cluster.start_all();
        Some(machines)
    }

    fn disk(&self, node: u16) -> &Disk {
        &self.disks[usize::from(node) - 1]
    }

    /// The names of a node's segments.
    fn segments(&self, node: u16) -> Vec<String> {
        let entries = fs::read_dir(self.cluster.node_dir(node).join("shard-0000")).expect("a shard");
        let names = entries.map(|e| e.expect("an entry").file_name().to_string_lossy().into_owned());
        names.filter(|name| name.starts_with("wal-")).collect()
    }

    /// A client of all nodes that waits for them.
    fn client(&self) -> Client {
        let mut config = ClientConfig::new(self.cluster.endpoints());
        config.call_timeout = PATIENCE;
        Client::connect(config).expect("a client")
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::thread::panicking() {
            note(&self.cluster.logs());
        }
        // Who waits for a disk does not even end when killed.
        self.disks.iter().for_each(Disk::heal);
        self.cluster.kill_all();
        self.disks.clear();
    }
}

/// Runs a test while workers acquire and release, and checks in the end that nothing they were told is lost.
fn under_load<T>(machines: &mut Machines, test: impl AsyncFnOnce(&mut Machines, &Client, &Ledger) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let ledger = Ledger::default();
    runtime.block_on(async {
        let client = machines.client();
        let session = client.session().ttl(TTL).owner("worker").open().await.expect("a session");
        let workers: Vec<_> = (0..WORKERS).map(|w| Box::pin(work(session.clone(), w, &ledger))).collect();
        let done = {
            let mut working = std::pin::pin!(all(workers));
            let mut testing = std::pin::pin!(test(machines, &client, &ledger));
            tokio::select! {
                () = &mut working => unreachable!("workers work for ever"),
                done = &mut testing => done,
            }
        };
        nothing_is_lost(&client, &ledger, 1).await;
        done
    })
}

/// Waits for a node to end by itself.
async fn end_of(cluster: &mut Cluster, node: u16) -> Finished {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(end) = cluster.end_of(node) {
            return end;
        }
        assert!(Instant::now() < deadline, "node {node} does not end\n{}", cluster.logs());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Waits for so many grants more.
async fn grants_go_on(ledger: &Ledger, more: u64) {
    let wanted = ledger.read(|a| a.grants) + more;
    eventually("acquires go on", || async { ledger.read(|a| a.grants >= wanted).then_some(()) }).await;
}

/// Longer than a cluster is away.
const TTL: Duration = Duration::from_secs(30);

/// Every key has the epoch of the last grant that was acknowledged, or up to so many more: a worker may have been
/// stopped between a grant and its record.
async fn nothing_is_lost(client: &Client, ledger: &Ledger, more: u64) {
    for (key, epoch) in ledger.read(|a| a.epochs.clone()) {
        let seen = client.describe(&key).await.expect("a read").value.epoch;
        // The workers may be at work again.
        let since = ledger.read(|a| a.epochs[&key]);
        let is_explained = seen.0 <= since.0 + more || (more > 0 && is_next(since.0, seen.0));
        assert!(seen >= epoch && is_explained, "{key}: {seen:?}, not in {epoch:?}..={since:?}");
    }
}
