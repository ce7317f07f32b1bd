//! Palisade beside its peers on one machine: one system at a time, fresh servers in every round, and the
//! order of the systems turned from round to round.

mod failover;
#[cfg(feature = "peers")]
mod peers;
mod presets;
mod results;
mod systems;
mod table;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;

use crate::cluster::{DataDir, Launch};
use crate::error::{BenchError, Result};
use crate::measure::Measured;
use crate::report::{Report, report};
use presets::{Arrangement, PRESETS, Peer, Preset, Task};
use results::Row;
use systems::{Running, System, SystemError};

const LAYOUT: &str = "{operations_per_s:8.0}/s  p50 {p50_us} us  p99 {p99_us} us  \
    servers {server_cpu_us_per_op:.1} us/op  others {others_cores:.2} cores  stolen {steal_cores:.2}";
const WATCH_LAYOUT: &str =
    "  told to all {changes_told_to_all}/{changes}  last p50 {to_last_p50_us} us  max {to_last_max_us} us";
const FAILOVER_LAYOUT: &str = "killed: p50 {kill.p50_ms:ms}, p95 {kill.p95_ms:ms}, {kill.terms} terms  \
    stopped: p50 {stop.p50_ms:ms}, p95 {stop.p95_ms:ms}, {stop.terms} terms  others {others_cores:.2} cores";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The systems beside Palisade. One that cannot be measured here is named and skipped.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "etcd,zookeeper,redis")]
    peers: Vec<Peer>,
    /// Where the peers are unpacked: see bench/peers.md.
    #[arg(long, value_name = "DIR")]
    peers_dir: Option<PathBuf>,
    /// Palisade's server [default: palisade beside this executable].
    #[arg(long, value_name = "PATH")]
    palisade: Option<PathBuf>,
    /// Palisade's node i listens on this port plus i.
    #[arg(long, default_value_t = 7900)]
    port: u16,
    /// Where all servers keep their data while they run: on a disk [default: in the user's cache].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The workloads by name, such as cycle-1000x4 [default: all but session-32, renew-256 and failover].
    #[arg(long, value_delimiter = ',', value_parser = presets::parse)]
    works: Vec<&'static Preset>,
    /// In each round every system starts afresh and does every workload.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds of each workload before anything is counted.
    #[arg(long, default_value_t = 2)]
    warmup: u64,
    /// Seconds of each workload that are counted.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..))]
    duration: u64,
    /// How often the workload failover kills the leader, and how often it stops it.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    faults: u32,
    /// Uses mutual TLS between clients and nodes, and among the nodes. Of the peers, only etcd is measured.
    #[arg(long)]
    tls: bool,
    /// Writes one line of JSON for each system, workload and round to this file.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let palisade = Launch::plain(options.palisade.clone(), options.port);
    palisade.program()?;
    let mut systems: Vec<Box<dyn System>> = vec![Box::new(palisade)];
    for peer in &options.peers {
        match systems::find(*peer, options.peers_dir.as_deref()) {
            Ok(_) if options.tls && *peer != Peer::Etcd => {
                println!("skipped: {}: it is not set up for TLS", peer.name());
            }
            Ok(system) => systems.push(system),
            Err(why) => println!("skipped: {}: {why}", peer.name()),
        }
    }
    let dir = DataDir::claim(options.dir.as_deref())?;
    let create = |path: &PathBuf| File::create(path).map_err(|e| BenchError::io(path.display(), e));
    let json = options.json.as_ref().map(create).transpose()?;
    let mut comparison = Comparison { options, json, rows: Vec::new(), failed: 0 };
    for round in 1..=options.rounds {
        for system in order(systems.len(), round).map(|n| systems[n].as_ref()) {
            println!("round {round}: {} {}", system.name(), system.version());
            let dir = dir.path().join(format!("compare-{}-{round}-{}", std::process::id(), system.name()));
            let done = comparison.measure(system, round, &dir);
            // Data left behind costs room, and is no reason to fail a run that is done.
            let _ = fs::remove_dir_all(&dir);
            done?;
        }
    }
    if options.tls {
        println!("\nAll links used mutual TLS.");
    }
    println!("{}", table::render(&comparison.rows));
    if comparison.failed > 0 { Err(BenchError::Failed(comparison.failed)) } else { Ok(()) }
}

/// The order of a round: each system comes first in turn.
fn order(systems: usize, round: u32) -> impl Iterator<Item = usize> {
    (0..systems).map(move |n| (n + round as usize - 1) % systems)
}

/// The rounds so far.
struct Comparison<'a> {
    options: &'a Options,
    json: Option<File>,
    rows: Vec<Row>,
    failed: u32,
}

impl Comparison<'_> {
    /// One system's part of a round.
    fn measure(&mut self, system: &dyn System, round: u32, dir: &Path) -> Result<()> {
        let Options { works, tls, warmup, duration, faults, .. } = self.options;
        let mut running = match system.start(dir, *tls) {
            Ok(running) => running,
            Err(error) => return self.fail(system, "start", error),
        };
        let version = format!("{}{}", system.version(), if *tls { " with mutual TLS" } else { "" });
        for preset in if works.is_empty() { PRESETS.iter().collect() } else { works.clone() } {
            let task = preset.task(Duration::from_secs(*warmup), Duration::from_secs(*duration));
            let plan = preset.plan(system.peer());
            for &at in plan.inspect_err(|why| println!("  {:<14} skipped: {why}", preset.name)).unwrap_or(&[])
            {
                match perform(running.as_mut(), system.name(), &task, at, *faults) {
                    Ok(found) => found.into_iter().try_for_each(|(name, figures)| {
                        let figures = figures.and(report! { "version": version });
                        self.record(
                            &task,
                            Row { contender: (name, at), workload: preset.name, round, figures },
                        )
                    })?,
                    Err(error) => self.fail(system, preset.name, error)?,
                }
            }
        }
        Ok(())
    }

    /// What fails is shown and counted, and the rest goes on; but a broken promise ends everything.
    fn fail(&mut self, system: &dyn System, what: &str, error: SystemError) -> Result<()> {
        if let SystemError::Bench(violation @ BenchError::Violation(_)) = error {
            return Err(violation);
        }
        eprintln!("palisade-bench: {}, {what}: {error}", system.name());
        self.failed += 1;
        Ok(())
    }

    fn record(&mut self, task: &Task, row: Row) -> Result<()> {
        let mark = if row.figures.is_quiet() { "" } else { ": not counted" };
        let figures = row.figures.text(&match task {
            Task::Operations(_) => LAYOUT.to_owned(),
            Task::Watch(_) => format!("{LAYOUT}{WATCH_LAYOUT}"),
            Task::Failover => format!("{:<17}{FAILOVER_LAYOUT}", row.contender.0),
        });
        println!("  {:<14} {:<10} {figures}{mark}", row.workload, row.contender.1.name());
        if let Some(file) = &mut self.json {
            writeln!(file, "{}", row.report()).map_err(|e| BenchError::io("--json", e))?;
        }
        self.rows.push(row);
        Ok(())
    }
}

/// The figures of a system, under its name; or those of each kind of its clients.
fn perform(
    running: &mut dyn Running,
    name: &'static str,
    task: &Task,
    at: Arrangement,
    faults: u32,
) -> Result<Vec<(&'static str, Report)>, SystemError> {
    let figures = match task {
        Task::Operations(workload) => results::figures(&running.measure(workload, at)?),
        Task::Watch(load) => {
            let (deliveries, usage) = running.watch(load, at)?;
            let events = Measured { latency: deliveries.to_each.clone(), seconds: usage.seconds, usage };
            results::figures(&events).and(results::delivery_figures(&deliveries))
        }
        Task::Failover => return failover::run(running.victim()?.as_mut(), faults),
    };
    Ok(vec![(name, figures)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_system_comes_first_in_turn() {
        let orders: Vec<Vec<_>> = (1..=4).map(|round| order(3, round).collect()).collect();
        assert_eq!(orders, [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]]);
    }

    #[test]
    fn a_peer_that_cannot_be_measured_is_named() {
        let nowhere = PathBuf::from("/nonexistent");
        let why = systems::find(Peer::Etcd, Some(&nowhere)).map(|s| s.name()).unwrap_err();
        assert!(why.starts_with("not "), "{why}");
    }
}
