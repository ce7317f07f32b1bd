//! `sustain`: fenced locks on new keys for minutes, which shows the stalls and the growth that short runs miss.
//! A lost session, a refusal or a change of leader fails the run.

mod generators;
mod goal;
mod limit;
mod marks;
mod plan;
mod timeline;
mod trial;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::cluster::Launch;
use crate::cluster::running::Access;
use crate::error::{BenchError, Result};
use crate::keys::NEW_KEY_BYTES;
use crate::plot;
use crate::process::descriptors;
use crate::report::{Report, Spread, host, report, within};
use crate::turns::{Order, turns};
use generators::WARMUP;
pub(super) use plan::Plan;
use plan::{NO_BACKGROUND, Work};
use timeline::Timeline;
use trial::{Trial, temporary};

/// The open files that a run needs beside its clients' connections.
const SPARE_FILES: u64 = 100;

const LATENCY: &str = "p50 {p50_ms:ms}  p99 {p99_ms:ms}  p99.9 {p999_ms:ms}  max {max_ms:ms}";
/// What `--against` shows of each build.
const COMPARED: [&str; 9] = [
    "operations_per_s",
    "acquire.p50_ms",
    "acquire.p99_ms",
    "acquire.p999_ms",
    "with_snapshot.p99_ms",
    "without_snapshot.p99_ms",
    "pause_ms.median",
    "server_cpu_us_per_op",
    "memory_mib.second_half",
];
const LAYOUT: &str = "\
cycles          {acquire.acquires} in {seconds} s, {operations_per_s:.0} a second; {backlog} left waiting, {skipped} skipped, {errors} deferred
at the leader   {leader.sessions} sessions, {leader.locks} locks, {leader.watches} watches, {leader.keys} keys; \
                {leader.snapshots} snapshots taken, {leader.expired} sessions expired
mean times, ms  disk {limit.disk_ms:.2}  between nodes {limit.peer_network_ms:.2}  to the leader {limit.client_network_ms:.2}  \
                thread {limit.thread_ms:.2}  batching {limit.batch_ms:.2} (held {limit.batch_held_ms:.2})  generator {limit.generator_ms:.2}
leader's thread {limit.busy_percent:.0} % busy
limited by      {limit.cause}: {limit.why}";
const GOAL: &str =
    "{goal.late_percent:.2}% of the cycles got no lock within {goal.p99_ms:ms}, and the goal allows 1%";
/// What is known only of a temporary cluster.
const LOCAL_LAYOUT: &str = "\
memory, MiB     at most {memory_mib.first_half:.0} in the first half, {memory_mib.second_half:.0} in the second; \
                {memory_mib.end:.0} at the end
CPU us/op       servers {server_cpu_us_per_op}  generator {client_cpu_us_per_op}
threads, us/op  leader {thread_cpu_us_per_op.leader}
                follower {thread_cpu_us_per_op.follower}
cores           others {others_cores}  stolen {steal_cores}
machine pauses  {pause_ms.median:ms} in the median second, {pause_ms.max:ms} at most
host            {host}";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// What the cluster is given to do [default for a temporary cluster: design].
    #[arg(value_enum)]
    work: Option<Work>,
    /// Measures the running cluster that has these nodes, separated by commas [default: starts a temporary cluster].
    #[arg(long, env = "PALISADE_ENDPOINTS", value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Starts a temporary cluster of so many nodes, even if there are endpoints.
    #[arg(long, conflicts_with = "Access", value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: Option<u8>,
    /// Exits with status 3 unless 99% of the cycles get their locks in this time [default for a running cluster: 20].
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    p99_ms: Option<Duration>,
    /// Scales the work's sessions, held locks and watches to so many clients.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    clients: Option<u32>,
    /// Spreads the clients over so many connections.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    connections: Option<u32>,
    /// Gives the leader of a temporary cluster one CPU. The other nodes and the generator share the other CPUs.
    #[arg(long)]
    pin_leader: bool,
    /// Measures a temporary cluster of this etcd executable instead.
    #[cfg(feature = "peers")]
    #[arg(long, value_name = "PATH", conflicts_with_all = ["against", "plot", "p99_ms", "key_bytes", "Access"])]
    etcd: Option<PathBuf>,
    /// Seconds that are counted [default: 60; 300 for `design` and `rate`; as many as `memory` needs].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    duration: Option<u32>,
    /// Offers so many cycles a second, in place of the work's own rate.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// The length of a key's name, without the prefix.
    #[arg(long, default_value_t = NEW_KEY_BYTES as u16, value_parser = clap::value_parser!(u16).range(23..=512))]
    key_bytes: u16,
    /// Writes a plot of latency and memory over time to this file, as SVG, even if the run fails midway.
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// Measures this older executable and the current one in alternating rounds, and prints the ratios.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["plot", "p99_ms"])]
    against: Option<PathBuf>,
    /// The rounds of each build.
    #[arg(long, default_value_t = 2, requires = "against", value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Prints one line of JSON, with the figures of every second, instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    launch: Launch,
}

fn milliseconds(text: &str) -> Result<Duration, String> {
    let ms = text.parse::<f64>().ok().filter(|ms| (0.001..=60_000.0).contains(ms));
    ms.map(|ms| Duration::from_secs_f64(ms / 1e3)).ok_or_else(|| "must be from 0.001 to 60000".to_owned())
}

impl Options {
    fn is_temporary(&self) -> bool {
        self.nodes.is_some() || self.endpoints.iter().all(String::is_empty)
    }

    fn goal(&self) -> Option<Duration> {
        self.p99_ms.or((!self.is_temporary()).then_some(goal::DEFAULT_P99))
    }

    fn plan(&self) -> Plan {
        self.adjust(Plan::of(self.work.unwrap_or(Work::Design)))
    }

    fn adjust(&self, plan: Plan) -> Plan {
        let plan = plan.with_clients(self.clients.unwrap_or(plan.sessions));
        // A node stops reading a connection that has 1,024 requests under way, which would look like a slow thread.
        let needed = if self.is_temporary() { 1 } else { plan.sessions.div_ceil(1_000) };
        Plan {
            nodes: self.nodes.map_or(plan.nodes, usize::from),
            connections: self.connections.unwrap_or(plan.connections.max(needed)).min(plan.sessions),
            seconds: self.duration.unwrap_or(plan.seconds),
            rate: self.rate.or(plan.rate),
            ..plan
        }
    }

    fn check(&self) -> Result<()> {
        let Launch { palisade, dir, sign, socket_cores, .. } = &self.launch;
        let starts_nodes = self.pin_leader
            || *sign
            || socket_cores.is_some()
            || [palisade, dir, &self.against].iter().any(|path| path.is_some());
        let is_running = !self.is_temporary();
        let wrong = if descriptors()? < u64::from(self.plan().connections) + SPARE_FILES {
            "the limit on open files is too low\nhint: raise `ulimit -Hn`, or lower --connections"
        } else if !is_running && self.access.is_given() {
            "the options are for a running cluster, but there are no endpoints\nhint: add --endpoints"
        } else if is_running && starts_nodes {
            "the options are for a temporary cluster, but there are endpoints\nhint: add --nodes N"
        } else if is_running && matches!(self.work, None | Some(Work::Background | Work::Memory)) {
            "name the workload for the running cluster: small, typical, large, design or rate"
        } else {
            // A file that cannot be written must not cost a whole run.
            return Timeline::new().plot(self.plot.as_deref());
        };
        Err(BenchError::Usage(wrong.to_owned()))
    }
}

pub(super) fn run(options: &Options) -> Result<()> {
    #[cfg(feature = "peers")]
    if let Some(program) = &options.etcd {
        descriptors()?;
        let report = super::compare::sustain_etcd(
            program,
            &options.plan(),
            options.launch.dir.as_deref(),
            options.pin_leader,
        )?;
        println!("{}", if options.json { report.to_string() } else { report.text(super::compare::LAYOUT) });
        return Ok(());
    }
    options.check()?;
    if !options.is_temporary() {
        return visit(options);
    }
    if options.against.is_some() {
        return compare(options);
    }
    let is_twice = options.work == Some(Work::Background);
    let none = is_twice.then(|| temporary(options, &options.adjust(NO_BACKGROUND))).transpose()?;
    let report = temporary(options, &options.plan())?.and(report! { "none": none, "host": host() });
    let ratio = report.number("acquire.p999_ms").zip(report.number("none.acquire.p999_ms"));
    conclude(options, &report.and(report! { "p999_ratio": ratio.map(|(all, none)| all / none) }))
}

/// Measures a running cluster, after saying what that will do to it.
fn visit(options: &Options) -> Result<()> {
    let plan = &options.plan();
    let Plan { sessions, connections, locks, seconds, .. } = *plan;
    let visit = options.access.visit(&options.endpoints, options.key_bytes.into(), plan.rate)?;
    let (rate, watches) = (plan.rate.unwrap_or(1), plan.watches + plan.observers);
    let setup_rate = options.access.setup_rate.unwrap_or(rate);
    let [setup, cleanup] = [sessions + locks + watches, sessions].map(|n| u64::from(n).div_ceil(setup_rate));
    let warmup = WARMUP.as_secs();
    visit.announce(Some(u64::from(locks + plan.observers.min(1)) + rate * (warmup + u64::from(seconds))));
    eprintln!(
        "during the run  {sessions} sessions, {connections} connections, {locks} held locks, {watches} watches"
    );
    eprintln!("load            {rate} cycles a second for {seconds} s, after a warm-up of {warmup} s");
    eprintln!(
        "set-up          {setup_rate} requests a second: at least {setup} s, and {cleanup} s to clean up"
    );
    visit.check_room(locks)?;
    if options.access.dry_run {
        return Ok(());
    }
    let trial = Trial { options, plan, leader: &visit.leader, local: None, setup_rate: Some(setup_rate) };
    conclude(options, &trial.run()?)
}

fn conclude(options: &Options, report: &Report) -> Result<()> {
    if options.json {
        println!("{report}")
    } else {
        print(report, options.is_temporary())
    }
    if report.get("goal.passed") == false { Err(BenchError::Missed) } else { Ok(()) }
}

fn print(report: &Report, is_temporary: bool) {
    let seconds = report.get("timeline").as_array().into_iter().flatten();
    println!("p99, ms\n{} s", plot::bars(&Vec::from_iter(seconds.map(|second| second["p99_ms"].as_f64()))));
    let latencies = [
        ("acquire", "acquire", true),
        ("  in snapshots", "with_snapshot", is_temporary),
        ("  otherwise", "without_snapshot", is_temporary),
        ("no background", "none.acquire", is_temporary),
        ("watch event", "watch", true),
        ("floor, idle", "idle_floor", is_temporary),
        ("floor, loaded", "floor", is_temporary),
    ];
    for (label, name, is_measured) in latencies {
        if is_measured && !report.get(name).is_null() {
            println!("{label:<16}{}", report.text(&within(name, LATENCY)));
        }
    }
    if !report.get("none").is_null() {
        println!("{}", report.text("p99.9 ratio     {p999_ratio:.2}; the backup took {backup_s:.1} s"));
    }
    println!("{}", report.text(LAYOUT));
    if is_temporary {
        println!("{}", report.text(LOCAL_LAYOUT));
    }
    if let Some(has_passed) = report.get("goal.passed").as_bool() {
        let why = report.get("aborted").as_str().map_or_else(|| report.text(GOAL), str::to_owned);
        println!("{:<16}{why}", if has_passed { "PASS" } else { "FAIL" });
    }
}

fn compare(new: &Options) -> Result<()> {
    let old =
        Options { launch: Launch { palisade: new.against.clone(), ..new.launch.clone() }, ..new.clone() };
    let mut rounds = [Vec::new(), Vec::new()];
    for (round, side) in turns(2, new.rounds, Order::Rotated) {
        eprintln!("round {round}, {} build", ["old", "new"][side]);
        rounds[side].push(temporary([&old, new][side], &new.plan())?);
    }
    if new.json {
        println!("{}", report! { "old": rounds[0], "new": rounds[1], "host": host() });
        return Ok(());
    }
    println!("{:<24} {:>12} {:>12} {:>12}", "medians", "old", "new", "new / old");
    for name in COMPARED {
        let [old, new] = rounds.each_ref().map(|side| Spread::over(side, name).map(|it| it.median));
        let row = report! { "old": old, "new": new, "ratio": new.zip(old).map(|(new, old)| new / old) };
        println!("{name:<24} {}", row.text("{old:12.2} {new:12.2} {ratio:12.3}"));
    }
    Ok(())
}
