//! `shards`: what shards gain and what they cost. Each part is measured in rounds, in which its set-ups take turns.

mod costs;
mod pinned;
mod scrapes;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::{counted_seconds, load, seconds};
use crate::cluster::{Cluster, DataDir, Launch};
use crate::error::{BenchError, Result};
use crate::report::{Report, Spread, host, report};
use crate::turns::{Order, turns};

/// Room for the ports of a cluster of three nodes with four shards.
const PORTS: u16 = 20;

#[derive(Args, Debug)]
pub(crate) struct Options {
    /// What is measured, separated by commas [default: all].
    #[arg(long, value_enum, value_delimiter = ',')]
    parts: Vec<Trial>,
    /// How often each set-up is measured.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds before anything is counted, in each round.
    #[arg(long, default_value = "0.5", value_parser = seconds)]
    warmup: Duration,
    /// Seconds that are counted, in each round.
    #[arg(long, default_value = "1.5", value_parser = counted_seconds)]
    duration: Duration,
    /// Busy sessions: of each generator in `pinned`, and of all together in `rate`.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(16..))]
    sessions: u32,
    /// Cycles a second of all shards together, in `rate`, `backup` and `scrape`.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(4..))]
    rate: u64,
    /// Seconds between two deaths. Clients take a few to connect to a node that is back.
    #[arg(long, default_value = "3", value_parser = seconds)]
    rest: Duration,
    /// The server's executable [default: palisade beside this one].
    #[arg(long, value_name = "PATH")]
    palisade: Option<PathBuf>,
    /// Where the clusters keep their data: on a disk [default: in the user's cache, removed at the end].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The nodes listen on the 160 ports behind this one.
    #[arg(long, default_value_t = 7900, value_parser = clap::value_parser!(u16).range(..65_300))]
    port: u16,
    /// Prints one line of JSON instead of tables, with every round.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Trial {
    /// Flat out on one node: one shard, two processes, and two shards in one process, each pinned with its generator.
    Pinned,
    /// CPU and memory of three nodes without clients.
    Idle,
    /// The CPU that one rate costs three nodes with 1, 2 and 4 shards.
    Rate,
    /// The pause of clients when a host is killed that leads all shards.
    Failover,
    /// How long requests to four shards take at one rate, without backups and during backups.
    Backup,
    /// How long requests to one shard with 10,000 jobs take at one rate, without scrapes and during scrapes.
    Scrape,
}

/// The name of a figure, what it says, and its digits behind the point.
type Row = (&'static str, &'static str, usize);

pub(super) fn run(options: &Options) -> Result<()> {
    let dir = DataDir::claim(options.dir.as_deref())?;
    let wants = |trial| options.parts.is_empty() || options.parts.contains(&trial);
    let mut all = report! { "host": host() };
    let mut show = |name: &str, rows: &[Row], rounds: Vec<Report>| {
        if !options.json {
            println!("{}", table(name, rows, &rounds));
        }
        all = all.clone().and(report! { name: { "medians": Report::medians(&rounds), "rounds": rounds } });
    };
    if wants(Trial::Pinned) {
        show("pinned", pinned::ROWS, pinned::measure(options, &dir)?);
    }
    if wants(Trial::Scrape) {
        show("scrape", scrapes::ROWS, scrapes::measure(options, &dir)?);
    }
    if [Trial::Idle, Trial::Rate, Trial::Failover, Trial::Backup].into_iter().any(wants) {
        let mut clusters = costs::Clusters::start(options, &dir)?;
        // First, while no load has made the nodes grow.
        if wants(Trial::Idle) {
            show("idle", costs::IDLE, clusters.idle()?);
        }
        if wants(Trial::Rate) {
            show("rate", costs::RATE, clusters.at_one_rate()?);
        }
        if wants(Trial::Backup) {
            show("backup", costs::BACKUP, clusters.during_backups()?);
        }
        if wants(Trial::Failover) {
            show("failover", costs::FAILOVER, clusters.failovers()?);
        }
    }
    println!("{}", if options.json { all.to_string() } else { all.text("host: {host}") });
    Ok(())
}

impl Options {
    /// Starts the nth of the clusters that run at one time.
    fn cluster(&self, dir: &DataDir, nth: u16, nodes: usize, shards: u32, settings: &str) -> Result<Cluster> {
        let dir = Some(dir.path().join(format!("cluster-{nth}")));
        let launch = Launch { dir, shards, ..Launch::plain(self.palisade.clone(), self.port + nth * PORTS) };
        let mut cluster = Cluster::format(nodes, &launch, false)?;
        cluster.configure(settings)?;
        cluster.start_all()?;
        Ok(cluster)
    }

    /// Fenced cycles beside the usual idle sessions.
    fn load(&self) -> load::Options {
        let (warmup, duration) = (self.warmup, self.duration);
        load::Options { sessions: self.sessions, warmup, duration, ..load::parse(&["--fenced"]) }
    }

    /// Measures that load at the one rate.
    fn at_rate(&self, cluster: &Cluster) -> Result<Report> {
        self.load_at_rate(cluster, self.load())
    }

    fn load_at_rate(&self, cluster: &Cluster, load: load::Options) -> Result<Report> {
        let mut load = load::Options { rate: Some(self.rate), ..load };
        (load.target.endpoints, load.target.pids) = (cluster.endpoints(), cluster.pids());
        Ok(load::measure(&load)?.1)
    }

    /// Measures N set-ups in every round, and sums each round up.
    fn by_turns<T, const N: usize>(
        &self,
        mut measure: impl FnMut(usize) -> Result<T>,
        sum_up: impl Fn([T; N]) -> Report,
    ) -> Result<Vec<Report>> {
        let (mut found, mut reports) = (BTreeMap::new(), Vec::new());
        for (round, nth) in turns(N, self.rounds, Order::Rotated) {
            found.insert(nth, measure(nth)?);
            if found.len() == N {
                let all = Vec::from_iter(std::mem::take(&mut found).into_values());
                let report = sum_up(all.try_into().map_err(|_| BenchError::Thread)?);
                eprintln!("round {round}: {report}");
                reports.push(report);
            }
        }
        Ok(reports)
    }
}

fn table(name: &str, rows: &[Row], rounds: &[Report]) -> String {
    let head = format!("{name}, {} rounds", rounds.len());
    let mut text = format!("{head:<72} {:>10} {:>10} {:>10}\n", "median", "least", "most");
    for &(figure, what, digits) in rows {
        text += &match Spread::over(rounds, figure) {
            Some(Spread { median, min, max }) => {
                format!("  {what:<70} {median:>10.digits$} {min:>10.digits$} {max:>10.digits$}\n")
            }
            None => format!("  {what:<70} {:>10}\n", "unknown"),
        };
    }
    text
}
