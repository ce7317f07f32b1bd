//! `startup`: a node alone whose directory holds a snapshot and a long log behind it is started. Says how
//! much CPU time that takes until it serves.

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use rustix::fs::{Advice, fadvise};

use crate::cluster::{Cluster, Launch, READY_TIME};
use crate::driver::{Cohort, Driver, Scenario, fill_caches};
use crate::error::{BenchError, Result};
use crate::keys::NEW_KEY_BYTES;
use crate::measure::{cpu, metrics};
use crate::report::{Report, report};

/// Bytes of log between two snapshots while the state grows.
const SNAPSHOT_BYTES: u64 = 2 << 20;
/// A large state has fewer snapshots, but one for each eighth of this limit at least.
const LOG_BYTES_MAX: u64 = 1 << 30;
/// Cycles between two checks whether one was taken; they make less log than that.
const SNAPSHOT_CYCLES: u64 = 10_000;
/// The pause between two checks whether a snapshot is finished.
const SNAPSHOT_POLL: Duration = Duration::from_millis(100);
/// Cycles between two checks of the log's length.
const TAIL_CYCLES: u64 = 20_000;
/// The pause between two scrapes of a starting node. Each scrape counts in the CPU time that is measured.
const START_POLL: Duration = Duration::from_millis(200);

const LABELS: [&str; 2] = ["", "old "];
const LAYOUT: &str = "{cpu:.3} s of CPU ({user:.2} user, {system:.2} system), serves after {seconds:.1} s";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Times it is started.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// MiB of log behind the snapshot.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(0..=4_096))]
    tail_mib: u64,
    /// Locks in the snapshot.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    locks: u32,
    /// Sessions that hold them.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    sessions: u32,
    /// Sessions whose acquires and releases are the log.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    workers: u32,
    /// Keys that those use.
    #[arg(long, default_value_t = 8_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    keys: u32,
    /// Takes fenced locks on new keys, so that the snapshot also has as many records of such keys as a node keeps.
    #[arg(long)]
    new_keys: bool,
    /// Measures this executable of the server too, in alternating rounds on data of its own, and prints the ratio of the CPU times.
    #[arg(long, value_name = "PATH")]
    against: Option<PathBuf>,
    #[command(flatten)]
    launch: Launch,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let launch = &options.launch;
    let mut nodes = vec![prepare(options, launch)?];
    if let Some(old) = &options.against {
        let dir = Some(nodes[0].cluster.dir().join("old"));
        nodes.push(prepare(options, &Launch { palisade: Some(old.clone()), dir, ..launch.clone() })?);
    }
    for _ in 0..options.rounds {
        for (node, label) in nodes.iter_mut().zip(LABELS) {
            let round = start(&mut node.cluster, node.last_index)?;
            println!("{label}{}", round.text(LAYOUT));
            node.rounds.push(round);
        }
    }
    let mut times = Vec::new();
    for (node, label) in nodes.iter().zip(LABELS) {
        let median = Report::median_round(&node.rounds, "cpu");
        println!("{label}median: {}", median.text(LAYOUT));
        times.extend(median.number("cpu"));
    }
    if let [new, old] = times[..] {
        println!("CPU, new / old: {:.2}", new / old);
    }
    Ok(())
}

/// The stopped node of one executable.
struct Node {
    cluster: Cluster,
    last_index: u64,
    rounds: Vec<Report>,
}

fn prepare(options: &Options, launch: &Launch) -> Result<Node> {
    let Options { workers, keys, sessions, locks, .. } = *options;
    let mut scenario = Scenario::cycles_beside_locks(workers, keys, sessions, locks, 4)?;
    if options.new_keys {
        scenario =
            Scenario { new_keys: true, fenced: true, keys: workers, key_bytes: NEW_KEY_BYTES, ..scenario };
    }
    let mut cluster = Cluster::format(1, launch, false)?;
    make_snapshot(&mut cluster, scenario.clone())?;
    let workers_alone = Scenario { holders: Cohort::new(0, 0..1), locks: 0, ..scenario };
    let last_index = make_tail(&mut cluster, workers_alone, options.tail_mib << 20)?;
    let [snapshots, segments] = ["snap-", "wal-"].map(|prefix| {
        files(&cluster, prefix).flat_map(|file| file.metadata()).map(|it| it.len() as f64 / 1e6).sum::<f64>()
    });
    println!("snapshots {snapshots:.1} MB, segments of the log {segments:.1} MB");
    Ok(Node { cluster, last_index, rounds: Vec::new() })
}

/// Sessions and locks, and cycles until all of that is in the older of the node's snapshots too, so that the log is
/// cut behind it. The cycles end as soon as a snapshot is there, so little of the log lies behind it.
fn make_snapshot(cluster: &mut Cluster, scenario: Scenario) -> Result<()> {
    cluster.configure(&format!(
        "snapshot_bytes = {SNAPSHOT_BYTES}\nlog_bytes_max = {LOG_BYTES_MAX}\nsegment_bytes = 1048576"
    ))?;
    cluster.start_all()?;
    if scenario.new_keys {
        fill_caches(&cluster.endpoints(), scenario.key_bytes)?;
    }
    let mut driver = Driver::start(scenario, &cluster.endpoints())?;
    for _ in 0..2 {
        let all = cluster.metric(0, "palisade_last_index")?;
        while let finished = cluster.metric(0, "palisade_snapshot_index")?
            && finished < all
        {
            if files(cluster, "snap-").filter_map(|file| index_of(&file)).any(|index| index > finished) {
                thread::sleep(SNAPSHOT_POLL);
                continue;
            }
            driver.run_operations(SNAPSHOT_CYCLES)?;
            driver.drain()?;
        }
    }
    cluster.stop(0)
}

/// Cycles until the log has grown by so many bytes, and no snapshot. Returns where it ends.
fn make_tail(cluster: &mut Cluster, scenario: Scenario, bytes: u64) -> Result<u64> {
    cluster.configure("snapshot_bytes = 1099511627776\nsegment_bytes = 33554432")?;
    cluster.start_all()?;
    let mut driver = Driver::start(scenario, &cluster.endpoints())?;
    let from = cluster.metric(0, "palisade_log_bytes")?;
    while cluster.metric(0, "palisade_log_bytes")? < from + bytes {
        driver.run_operations(TAIL_CYCLES)?;
    }
    driver.drain()?;
    let last_index = cluster.metric(0, "palisade_last_index")?;
    println!("{} entries follow the snapshot", last_index - cluster.metric(0, "palisade_snapshot_index")?);
    cluster.stop(0).map(|()| last_index)
}

/// The node's files whose names begin so.
fn files(cluster: &Cluster, prefix: &str) -> impl Iterator<Item = fs::DirEntry> {
    let files = fs::read_dir(cluster.node_dir(0).join("shard-0000")).into_iter().flatten().flatten();
    files.filter(move |file| file.file_name().to_string_lossy().starts_with(prefix))
}

/// The index in the name of a snapshot's file, finished or not.
fn index_of(file: &fs::DirEntry) -> Option<u64> {
    file.file_name().to_str()?.split(['-', '.']).nth(1)?.parse().ok()
}

fn start(cluster: &mut Cluster, last_index: u64) -> Result<Report> {
    // Otherwise the node would pay for dropping what the last round has left in the page cache.
    for file in files(cluster, "").flat_map(|file| fs::File::open(file.path())) {
        let _ = fadvise(file, 0, None, Advice::DontNeed);
    }
    let since = Instant::now();
    cluster.start(0)?;
    while metrics::read(&cluster.endpoint(0), "palisade_applied_index") < Some(last_index)
        && since.elapsed() < READY_TIME
    {
        thread::sleep(START_POLL);
    }
    let exact = cpu::exact_seconds(&[cluster.pid(0)?]);
    cluster.wait_for(0, "palisade_applied_index", last_index, START_POLL)?;
    let used = cpu::seconds(cluster.pid(0)?);
    let (user, system) = used.ok_or_else(|| BenchError::Cluster("the node has ended".to_owned()))?;
    let seconds = since.elapsed().as_secs_f64();
    cluster.stop(0)?;
    Ok(report! { "cpu": exact, "user": user, "system": system, "seconds": seconds })
}
