//! `page`: all that the benchmarks page shows, in one run. Each measurement is a line of JSON, and the tables and the
//! chart are made of those lines alone.

mod chart;
mod command_line;
mod journal;
mod loads;
mod rounds;
mod tables;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::compare::{self, Comparison, Peer, Stage};
use super::{counted_seconds, seconds};
use crate::error::{BenchError, Result};
use crate::process::{descriptors, said};
use crate::report::{Report, commit, host, report};
use journal::Journal;

/// What the earlier build is called in the lines.
const OLD: &str = "old";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// A directory for rounds.jsonl, tables.md and chart.svg. They grow during the run.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// An earlier build of the server, to be measured by turns with this one.
    #[arg(long, value_name = "PATH")]
    against: Option<PathBuf>,
    /// The executable whose command line is timed [default: that of --palisade].
    #[arg(long, value_name = "PATH")]
    cli: Option<PathBuf>,
    /// The earlier executable that is timed beside it [default: that of --against].
    #[arg(long, value_name = "PATH")]
    old_cli: Option<PathBuf>,
    #[command(flatten)]
    stage: Stage,
    /// What is measured, in this order.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "costs,command-line,peers,failover,growth,watchers,tls"
    )]
    parts: Vec<Part>,
    /// How often each workload is measured.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Seconds of each workload before anything is counted. Those that must first fill a large state take longer.
    #[arg(long, default_value = "0.5", value_parser = seconds)]
    warmup: Duration,
    /// Seconds of each workload that are counted.
    #[arg(long, default_value = "2", value_parser = counted_seconds)]
    duration: Duration,
    /// The same for the headline workloads, which use new keys.
    #[arg(long, default_value = "20", value_parser = counted_seconds)]
    new_keys_duration: Duration,
    /// How often each system's leader is killed, and how often it is stopped.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    faults: u32,
    /// No measurement begins in the last 20 seconds of so many minutes. What is left out is named.
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Measures nothing, and makes the tables and the chart anew from rounds.jsonl.
    #[arg(long)]
    redraw: bool,
}

impl Options {
    fn with_only(&self, peers: &[Peer]) -> Options {
        let mut options = self.clone();
        options.stage.peers.retain(|peer| peers.contains(peer));
        options
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// What idle sessions, fences and signatures cost, and this build beside the earlier one.
    Costs,
    /// The time of `palisade lock`.
    CommandLine,
    /// Rates, latencies and CPU beside the peers.
    Peers,
    /// The time without a grant when the leader fails.
    Failover,
    /// More sessions, keys and nodes.
    Growth,
    /// Watchers of one key, beside etcd.
    Watchers,
    /// Mutual TLS beside plain connections.
    Tls,
}

pub(super) fn run(options: &Options) -> Result<()> {
    if options.redraw {
        return journal::redraw(&options.out);
    }
    descriptors()?;
    let setting = setting(options)?;
    let mut journal =
        Journal::begin(&options.out, Duration::from_secs(60 * u64::from(options.minutes) - 20))?;
    journal.add(setting)?;
    for part in &options.parts {
        let done = journal.check_time().and_then(|()| match part {
            Part::Costs => loads::measure(options, &loads::COSTS, &mut journal),
            Part::CommandLine => command_line::measure(options, &mut journal),
            Part::Peers => beside_peers(options, &tables::WORKS.map(|work| work.name), &mut journal),
            Part::Failover => beside_peers(
                &Options { rounds: 1, ..options.with_only(&[Peer::Etcd, Peer::Zookeeper]) },
                &["failover"],
                &mut journal,
            ),
            Part::Watchers => beside_peers(&options.with_only(&[Peer::Etcd]), &[tables::WATCH], &mut journal),
            Part::Tls => loads::measure(options, &loads::TLS, &mut journal),
            Part::Growth => loads::measure(options, &loads::GROWTH, &mut journal),
        });
        done.or_else(|error| journal.fail(&format!("the part {part:?}"), error))?;
    }
    journal.end()
}

/// The first line: what is measured, where and how. An executable that does not run is found before anything begins.
fn setting(options: &Options) -> Result<Report> {
    let version = |path: &PathBuf| {
        let why =
            || BenchError::Usage(format!("{} does not run: name an executable of Palisade", path.display()));
        said(path, &["--version"]).ok_or_else(why)
    };
    options.cli.iter().chain(&options.old_cli).try_for_each(|path| version(path).map(drop))?;
    Ok(commit().and(report! {
        "date": said("date", &["-u", "+%F"]),
        "host": host(),
        "palisade": version(&options.stage.launch().program()?)?,
        OLD: options.against.as_ref().map(version).transpose()?,
        "idle": options.stage.idle,
        "rounds": options.rounds,
        "warmup": options.warmup.as_secs_f64(),
        "duration": options.duration.as_secs_f64(),
        "new_keys_duration": options.new_keys_duration.as_secs_f64(),
        "faults": options.faults,
    }))
}

fn beside_peers(options: &Options, works: &[&str], journal: &mut Journal) -> Result<()> {
    let Options { rounds, warmup, duration, new_keys_duration, faults, .. } = *options;
    let works = works.iter().map(|name| compare::preset(name)).collect::<Result<_, _>>();
    let (stage, works) = (options.stage.clone(), works.map_err(BenchError::Usage)?);
    let options = compare::Options {
        stage,
        works,
        rounds,
        warmup,
        duration,
        new_keys_duration: Some(new_keys_duration),
        faults,
        brief: true,
        tls: false,
        json: None,
    };
    let mut listener = |news: Result<Report, String>| {
        journal.add(news.unwrap_or_else(|why| report! { "failed": why }))?;
        journal.check_time()
    };
    Comparison::new(&options, &mut listener).play()
}
