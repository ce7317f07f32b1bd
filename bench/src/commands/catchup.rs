//! `catchup`: a follower is killed, the cluster goes on until its log no longer reaches back to it, and
//! then it is started again under load. Says how long it takes until it has caught up, and how clients
//! fare meanwhile beside how they fared before.

use std::time::{Duration, Instant};

use clap::Args;

use super::seconds;
use crate::clock::NEVER;
use crate::cluster::{Cluster, Launch};
use crate::driver::{Driver, Pace, Scenario};
use crate::error::{BenchError, Result};
use crate::measure::cpu::Sampler;
use crate::measure::{Monitor, metrics};
use crate::report::{Report, latency_ms, report, within};

/// Between two readings of what a node has applied: as often as it publishes that, or half as often.
const POLL: Duration = Duration::from_millis(30);
const CATCH_UP_TIME: Duration = Duration::from_secs(120);

const WINDOW_LAYOUT: &str = "{seconds:6.2} s  p50 {p50_ms:6.2} ms  p99 {p99_ms:6.2} ms  max {max_ms:7.2} ms  \
    cores: leader {leader:.2}, other {other:.2}, started {started:.2}, generator {generator:.2}, \
    strangers {strangers:.2}, steal {steal:.2}";
const ROUND_LAYOUT: &str = "{passed} commands passed; snapshot of {snapshot_mb:.1} MB, {chunks} chunks sent; \
    p99 {ratio:.2} times that before";
const RATIOS_LAYOUT: &str =
    "p99 while it catches up: {ratio:.2} times that while it was down; afterwards {ratio_after:.2} times";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Times the follower is killed and started.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Commands that pass while it is down, at least.
    #[arg(long, default_value_t = 1_000_000)]
    commands: u64,
    /// Cycles a second before, while and after it catches up.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: u64,
    /// Seconds of that while it is down, and after it has caught up.
    #[arg(long, default_value = "10", value_parser = seconds)]
    window: Duration,
    /// Locks held all along.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    locks: u32,
    /// Sessions that hold them.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    sessions: u32,
    /// Sessions that acquire and release.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    workers: u32,
    /// Keys that those use.
    #[arg(long, default_value_t = 8_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    keys: u32,
    /// Connections they all share.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    connections: u32,
    /// Bytes of log after which each node takes a snapshot.
    #[arg(long, default_value_t = 16 << 20, value_parser = clap::value_parser!(u64).range(65_536..))]
    snapshot_bytes: u64,
    #[command(flatten)]
    launch: Launch,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let Options { workers, keys, sessions, locks, connections, .. } = *options;
    let scenario = Scenario::cycles_beside_locks(workers, keys, sessions, locks, connections)?;
    let mut cluster = Cluster::format(3, &options.launch, false)?;
    cluster.configure(&format!("snapshot_bytes = {}\nsegment_bytes = 8388608", options.snapshot_bytes))?;
    cluster.start_all()?;
    let driver = Driver::start(scenario, &cluster.endpoints())?;
    let leader = (0..3).find(|node| cluster.endpoint(*node) == driver.leader.address).unwrap_or(0);
    let mut run = Run { options, cluster, driver, leader, victim: (leader + 1) % 3, other: (leader + 2) % 3 };
    let windows =
        ["down", "catches up", "after"].map(|name| format!("  {name:<10} {}", within(name, WINDOW_LAYOUT)));
    let windows = windows.join("\n");
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let round = run.round()?;
        eprintln!("{}", round.text(&format!("{ROUND_LAYOUT}\n{windows}")));
        rounds.push(round);
    }
    println!("medians of {} rounds", rounds.len());
    println!("{}", Report::medians(&rounds).text(&format!("{windows}\n{RATIOS_LAYOUT}")));
    Ok(())
}

struct Run<'a> {
    options: &'a Options,
    cluster: Cluster,
    driver: Driver,
    leader: usize,
    /// The follower that is killed and started, and the one that runs on.
    victim: usize,
    other: usize,
}

impl Run<'_> {
    fn round(&mut self) -> Result<Report> {
        let Options { commands, window, .. } = *self.options;
        self.cluster.kill(self.victim);
        let had = self.metric("palisade_last_index")?;
        let mut passed = 0;
        // Until the log that is kept no longer reaches back to the node.
        while passed < commands || self.metric("palisade_snapshot_index")? <= had {
            self.driver.run_operations((commands / 20).max(1_000))?;
            passed = self.metric("palisade_applied_index")?.saturating_sub(had);
        }
        let down = self.window(window, None)?;
        let applied = self.metric("palisade_applied_index")?;
        let sent = self.metric("palisade_snapshot_chunks_sent_total")?;
        self.cluster.start(self.victim)?;
        let meanwhile = self.window(CATCH_UP_TIME, Some(applied))?;
        let chunks = self.metric("palisade_snapshot_chunks_sent_total")? - sent;
        let snapshot_bytes = self.metric("palisade_snapshot_bytes")?;
        if self.cluster.metric(self.victim, "palisade_snapshots_installed_total")? == 0 {
            return Err(BenchError::Usage(
                "the node caught up without a snapshot: lower --snapshot-bytes or raise --commands"
                    .to_owned(),
            ));
        }
        let after = self.window(window, None)?;
        let ratio = |later: &Report| Some(later.number("p99_ms")? / down.number("p99_ms")?);
        Ok(report! {
            "passed": passed,
            "snapshot_mb": snapshot_bytes as f64 / 1e6,
            "chunks": chunks,
            "down": down,
            "catches up": meanwhile,
            "after": after,
            "ratio": ratio(&meanwhile),
            "ratio_after": ratio(&after),
        })
    }

    fn metric(&self, name: &str) -> Result<u64> {
        self.cluster.metric(self.leader, name)
    }

    /// Load at the rate: for so long, or until the victim has applied an index, which may take so long.
    fn window(&mut self, length: Duration, until_applied: Option<u64>) -> Result<Report> {
        let [leader, other] = [self.cluster.pid(self.leader)?, self.cluster.pid(self.other)?];
        let victim = self.cluster.pid(self.victim).ok();
        // Every window polls some node, so that all pay as much for that.
        let endpoint = self.cluster.endpoint(if victim.is_some() { self.victim } else { self.other });
        let sampler = Sampler::new(&self.cluster.pids());
        let monitor = Monitor::spawn(move |sleep_until| {
            let (end, before) = (Instant::now() + length, sampler.sample()?);
            loop {
                let applied = metrics::read(&endpoint, "palisade_applied_index");
                match (until_applied, Instant::now() >= end) {
                    (None, true) => break,
                    (Some(index), _) if applied >= Some(index) => break,
                    (Some(_), true) => {
                        return Err(BenchError::Cluster(format!(
                            "{endpoint} has not caught up in {length:?}"
                        )));
                    }
                    (_, false) => sleep_until(end.min(Instant::now() + POLL))?,
                }
            }
            Ok((before, sampler.sample()?))
        });
        self.driver.next_window();
        self.driver.set_pace(Pace::open(self.options.rate));
        self.driver.run_until(NEVER, |_| monitor.is_finished())?;
        let (before, after) = monitor.join()?;
        let usage = before.until(&after);
        let cores = |pid| before.seconds_of(pid, &after) / usage.seconds;
        // What was carried over has waited while the driver stood still between two windows.
        Ok(latency_ms(&self.driver.next_window().own).and(report! {
            "seconds": usage.seconds,
            "leader": cores(leader),
            "other": cores(other),
            "started": victim.map_or(0.0, cores),
            "generator": usage.own / usage.seconds,
            "strangers": usage.others_cores(),
            "steal": usage.steal_cores(),
        }))
    }
}
