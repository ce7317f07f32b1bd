//! `curve`: the latency, disk writes and CPU time of each system against the rate that it is offered, on new keys.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::presets::Arrangement;
use super::systems::{System, SystemError};
use super::{Peer, Stage, results};
use crate::cluster::DataDir;
use crate::commands::load::Workload;
use crate::commands::{counted_seconds, seconds};
use crate::driver::Mix;
use crate::error::Result;
use crate::measure::floor::Floor;
use crate::plot::{self, Panel, Scale};
use crate::report::{Report, latency_ms, report};

/// A system that completes less than this share of a rate is offered no higher rate.
const KEPT_UP: f64 = 0.95;
/// Enough for a node to write as many batches as it may.
const AGING_RATE: u64 = 3_000;
const LAYOUT: &str = "  {offered:8} offered {operations_per_s:8.0}/s  p50 {p50_ms:ms}  p99 {p99_ms:ms}  \
    a node: {node_mb_per_s:.1} MB/s written, {node_cores:.2} cores  others {others_cores:.2} cores  \
    stolen {steal_cores:.2}";
/// The title and the figure of each panel.
const PANELS: [(&str, &str); 3] = [
    ("Median time to acquire, ms", "p50_ms"),
    ("99th percentile, ms", "p99_ms"),
    ("Disk writes of the busiest node, MB/s", "node_mb_per_s"),
];

#[derive(Args, Clone, Debug)]
#[command(mut_arg("peers", |peers| peers.default_value("etcd,redis")))]
pub(crate) struct Options {
    #[command(flatten)]
    stage: Stage,
    /// Cycles a second. A system stops at the lowest rate that it cannot hold.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    #[arg(default_value = "300,1000,3000,10000,20000,50000,100000,200000")]
    rates: Vec<u64>,
    /// Seconds that are counted at each rate, after a warm-up of a tenth of that.
    #[arg(long, default_value = "10", value_parser = counted_seconds)]
    duration: Duration,
    /// Seconds of load before Palisade is measured. Until a node reuses its log files, it writes each of them twice.
    #[arg(long, default_value = "90", value_parser = seconds)]
    aging: Duration,
    /// Writes the plot to this file, as SVG.
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

/// The figures at each offered rate.
type Curve = Vec<Report>;

pub(crate) fn run(options: &Options) -> Result<()> {
    // A file that cannot be written must not cost a whole run.
    plot::write(options.plot.as_deref(), "", Scale::Linear, &[])?;
    let mut options = options.clone();
    options.rates.sort_unstable();
    let systems = options.stage.systems(false, &mut |_| Ok(()))?;
    let dir = DataDir::claim(options.stage.dir.as_deref())?;
    let floor = Floor::alone(dir.path(), None, options.duration)?;
    println!("{}", latency_ms(&floor).text("floor: p50 {p50_ms:ms}, p99 {p99_ms:ms}"));
    let mut curves = Vec::new();
    for system in systems {
        println!("{} {}", system.name(), system.version());
        let curve = measure(&options, system.as_ref(), dir.below(&format!("curve-{}", std::process::id())));
        curves.push((system.name(), curve?));
    }
    let panels = PANELS.map(|(title, figure)| {
        let point = |figures: &Report| figures.number("offered").zip(figures.number(figure));
        let lines = curves.iter().map(|(name, curve)| (*name, curve.iter().filter_map(point).collect()));
        Panel { title, scale: Scale::Log, lines: lines.collect(), shaded: Vec::new() }
    });
    plot::write(options.plot.as_deref(), "Offered cycles a second", Scale::Log, &panels)
}

fn measure(options: &Options, system: &dyn System, dir: DataDir) -> Result<Curve, SystemError> {
    let mut live = options.stage.start(system, dir, false)?;
    live.running.fill()?;
    let connections = if system.peer() == Some(Peer::Zookeeper) { 1_000 } else { 4 };
    let cycles = Workload::new(Mix::Cycle, 1_000, connections, options.duration / 10, options.duration);
    let at = |rate| Workload { fenced: true, new_keys: true, rate: Some(rate), ..cycles };
    if system.peer().is_none() && !options.aging.is_zero() {
        live.running.measure(&Workload { duration: options.aging, ..at(AGING_RATE) }, Arrangement::Leader)?;
    }
    let mut curve = Vec::new();
    for &rate in &options.rates {
        let measured = live.running.measure(&at(rate), Arrangement::Leader)?;
        live.idlers.check()?;
        let figures = results::figures(&measured).and(latency_ms(&measured.latency));
        let figures = figures.and(report! { "offered": rate });
        println!("{}", figures.text(LAYOUT));
        let has_kept_up = measured.per_second() >= KEPT_UP * rate as f64;
        curve.push(figures);
        if !has_kept_up {
            break;
        }
    }
    Ok(curve)
}
