//! Palisade beside its peers on one machine: one system at a time, fresh servers in every round, and the
//! order of the systems turned from round to round.

pub(super) mod curve;
mod failover;
#[cfg(feature = "peers")]
mod peers;
mod presets;
mod results;
mod systems;
mod table;

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

#[cfg(feature = "peers")]
pub(super) use peers::sustain_etcd;
pub(super) use presets::{Peer, parse as preset};
pub(super) use results::PALISADE;

use super::{counted_seconds, seconds};
use crate::cluster::{DataDir, Launch};
use crate::error::{BenchError, Result};
use crate::idlers::{IDLE_SESSIONS, Idlers};
use crate::measure::Measured;
use crate::report::{Report, report};
use crate::sys;
use crate::turns::{Order, turns};
use presets::{Arrangement, PRESETS, Preset, Task};
use results::{Results, Row};
use systems::{Running, System, SystemError};

pub(super) const LAYOUT: &str = "{operations_per_s:8.0}/s  p50 {p50_us} us  p99 {p99_us} us  \
    servers {server_cpu_us_per_op:.1} us/op  others {others_cores:.2} cores  stolen {steal_cores:.2}";
const WATCH_LAYOUT: &str =
    "  told to all {changes_told_to_all}/{changes}  last p50 {to_last_p50_us} us  max {to_last_max_us} us";
const FAILOVER_LAYOUT: &str = "killed: p50 {kill.p50_ms:ms}, p95 {kill.p95_ms:ms}, {kill.terms} terms  \
    stopped: p50 {stop.p50_ms:ms}, p95 {stop.p95_ms:ms}, {stop.terms} terms  others {others_cores:.2} cores";

/// The systems, and what they have in common.
#[derive(Args, Clone, Debug)]
pub(super) struct Stage {
    /// The systems beside Palisade. One that cannot be measured here is named and skipped.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "etcd,zookeeper,redis")]
    pub(super) peers: Vec<Peer>,
    /// Where the peers are unpacked: see bench/peers.md.
    #[arg(long, value_name = "DIR")]
    pub(super) peers_dir: Option<PathBuf>,
    /// Palisade's server [default: palisade beside this executable].
    #[arg(long, value_name = "PATH")]
    pub(super) palisade: Option<PathBuf>,
    /// Palisade's node i listens on this port plus i.
    #[arg(long, default_value_t = 7900)]
    pub(super) port: u16,
    /// Where all servers keep their data while they run: on a disk [default: in the user's cache].
    #[arg(long, value_name = "DIR")]
    pub(super) dir: Option<PathBuf>,
    /// Sessions of every system that only hold a lock and are renewed, beside every workload.
    #[arg(long, default_value_t = IDLE_SESSIONS)]
    pub(super) idle: u32,
}

impl Stage {
    pub(super) fn launch(&self) -> Launch {
        Launch { dir: self.dir.clone(), ..Launch::plain(self.palisade.clone(), self.port) }
    }

    /// Palisade, and the peers that can be measured here.
    fn systems(&self, tls: bool, listener: Listener<'_>) -> Result<Vec<Box<dyn System>>> {
        let palisade = self.launch();
        palisade.program()?;
        let mut systems: Vec<Box<dyn System>> = vec![Box::new(palisade)];
        for &peer in &self.peers {
            let why = match systems::find(peer, self.peers_dir.as_deref()) {
                Ok(_) if tls && peer != Peer::Etcd => "it is not set up for TLS".to_owned(),
                Ok(system) => {
                    systems.push(system);
                    continue;
                }
                Err(why) => why,
            };
            println!("skipped: {}: {why}", peer.name());
            listener(Err(format!("{}: {why}", peer.name())))?;
        }
        Ok(systems)
    }

    fn start(&self, system: &dyn System, dir: DataDir, tls: bool) -> Result<Live, SystemError> {
        let running = system.start(dir.path(), tls)?;
        Ok(Live { idlers: running.idle(self.idle)?, running, _dir: dir })
    }
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(super) stage: Stage,
    /// The workloads by name, such as cycle-1000x4 [default: all but new-1, write-32x1, session-32, renew-256 and
    /// failover].
    #[arg(long, value_delimiter = ',', value_parser = presets::parse)]
    pub(super) works: Vec<&'static Preset>,
    /// In each round every system starts afresh and does every workload.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) rounds: u32,
    /// Seconds of each workload before anything is counted.
    #[arg(long, default_value = "2", value_parser = seconds)]
    pub(super) warmup: Duration,
    /// Seconds of each workload that are counted.
    #[arg(long, default_value = "8", value_parser = counted_seconds)]
    pub(super) duration: Duration,
    /// The same for workloads on new keys [default: --duration].
    #[arg(long, value_parser = counted_seconds)]
    pub(super) new_keys_duration: Option<Duration>,
    /// How often the workload failover kills the leader, and how often it stops it.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) faults: u32,
    /// Saves time: ZooKeeper's servers last through all rounds and are warmed up once, after the first round a
    /// peer is measured only in its better arrangement, and no peer repeats its cycle as a fenced one.
    #[arg(long)]
    pub(super) brief: bool,
    /// Uses mutual TLS between clients and nodes, and among the nodes. Of the peers, only etcd is measured.
    #[arg(long)]
    pub(super) tls: bool,
    /// Writes one line of JSON for each system, workload and round to this file.
    #[arg(long, value_name = "FILE")]
    pub(super) json: Option<PathBuf>,
}

/// Is told of each line of JSON as it comes, and of what could not be measured. Its error ends the comparison.
pub(super) type Listener<'a> = &'a mut dyn FnMut(Result<Report, String>) -> Result<()>;

pub(super) fn run(options: &Options) -> Result<()> {
    let create = |path: &PathBuf| File::create(path).map_err(|e| BenchError::io(path.display(), e));
    let mut json = options.json.as_ref().map(create).transpose()?;
    let mut write = |news| match (&mut json, news) {
        (Some(file), Ok(line)) => writeln!(file, "{line}").map_err(|e| BenchError::io("--json", e)),
        _ => Ok(()),
    };
    let mut comparison = Comparison::new(options, &mut write);
    comparison.play()?;
    if options.tls {
        println!("\nAll links used mutual TLS.");
    }
    println!("{}", table::render(&comparison.rows));
    if comparison.failed > 0 { Err(BenchError::Failed(comparison.failed)) } else { Ok(()) }
}

/// Servers with their idle sessions and their data, in the order in which they end.
struct Live {
    idlers: Idlers,
    running: Box<dyn Running>,
    _dir: DataDir,
}

/// The rounds so far.
pub(super) struct Comparison<'a> {
    options: &'a Options,
    listener: Listener<'a>,
    rows: Vec<Row>,
    failed: u32,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(options: &'a Options, listener: Listener<'a>) -> Comparison<'a> {
        Comparison { options, listener, rows: Vec::new(), failed: 0 }
    }

    /// Plays all rounds.
    pub(super) fn play(&mut self) -> Result<()> {
        let Options { stage, rounds, brief, tls, .. } = self.options;
        let systems = stage.systems(*tls, self.listener)?;
        let dir = DataDir::claim(stage.dir.as_deref())?;
        let mut kept: Vec<Option<Live>> = systems.iter().map(|_| None).collect();
        for (round, n) in turns(systems.len(), *rounds, Order::Rotated) {
            let system = systems[n].as_ref();
            println!("round {round}: {} {}", system.name(), system.version());
            let own = || dir.below(&format!("compare-{}-{round}-{}", std::process::id(), system.name()));
            match kept[n].take().map_or_else(|| stage.start(system, own(), *tls), Ok) {
                Ok(mut live) => {
                    self.measure(system, round, &mut live)?;
                    kept[n] = (*brief && system.peer() == Some(Peer::Zookeeper)).then_some(live);
                }
                Err(error) => self.fail(system, "start", error)?,
            }
        }
        Ok(())
    }

    /// One system's part of a round.
    fn measure(&mut self, system: &dyn System, round: u32, live: &mut Live) -> Result<()> {
        let Options { stage, works, tls, warmup, duration, faults, brief, .. } = self.options;
        let version = format!("{}{}", system.version(), if *tls { " with mutual TLS" } else { "" });
        let mut works = if works.is_empty() { PRESETS.iter().collect() } else { works.clone() };
        // New keys come last, because they leave a large state behind.
        works.sort_by_key(|preset| preset.new_keys);
        for preset in works {
            if *brief && preset.only_adds_a_fence() && system.peer().is_some() {
                continue;
            }
            let duration = self.options.new_keys_duration.filter(|_| preset.new_keys).unwrap_or(*duration);
            let task = preset.task(*warmup, duration);
            let plan = preset.plan(system.peer());
            for &at in plan.inspect_err(|why| println!("  {:<20} skipped: {why}", preset.name)).unwrap_or(&[])
            {
                let has_choice = *brief && matches!(task, Task::Operations(_));
                if has_choice && Results::of(preset.name, &self.rows).has_lost((system.name(), at)) {
                    continue;
                }
                sys::count_allocations(preset.client);
                let found = perform(live.running.as_mut(), system.name(), &task, at, *faults);
                let warm = live.running.is_warm();
                match found {
                    Ok(found) => found.into_iter().try_for_each(|(name, figures)| {
                        let figures =
                            figures.and(report! { "version": version, "idle": stage.idle, "warm": warm });
                        self.record(
                            &task,
                            Row { contender: (name, at), workload: preset.name, round, figures },
                        )
                    })?,
                    Err(error) => self.fail(system, preset.name, error)?,
                }
                live.idlers.check().or_else(|error| self.fail(system, preset.name, error.into()))?;
            }
        }
        Ok(())
    }

    /// What fails is shown and counted, and the rest goes on; but a broken promise ends everything.
    fn fail(&mut self, system: &dyn System, what: &str, error: SystemError) -> Result<()> {
        if let SystemError::Bench(violation @ BenchError::Violation(_)) = error {
            return Err(violation);
        }
        let why = format!("{}, {what}: {error}", system.name());
        eprintln!("palisade-bench: {why}");
        self.failed += 1;
        (self.listener)(Err(why))
    }

    fn record(&mut self, task: &Task, row: Row) -> Result<()> {
        let mark = if row.figures.is_quiet() { "" } else { ": not counted" };
        let figures = row.figures.text(&match task {
            Task::Operations(_) => LAYOUT.to_owned(),
            Task::Watch(_) => format!("{LAYOUT}{WATCH_LAYOUT}"),
            Task::Failover => format!("{:<17}{FAILOVER_LAYOUT}", row.contender.0),
        });
        println!("  {:<20} {:<10} {figures}{mark}", row.workload, row.contender.1.name());
        (self.listener)(Ok(row.report()))?;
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
        Task::Operations(workload) => {
            if workload.new_keys {
                running.fill()?;
            }
            results::figures(&running.measure(workload, at)?)
        }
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
    fn a_peer_that_cannot_be_measured_is_named() {
        let nowhere = PathBuf::from("/nonexistent");
        let why = systems::find(Peer::Etcd, Some(&nowhere)).map(|s| s.name()).unwrap_err();
        assert!(why.starts_with("not "), "{why}");
    }
}
