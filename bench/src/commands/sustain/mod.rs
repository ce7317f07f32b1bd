//! `sustain`: fenced locks on new keys for minutes, which shows the stalls and the growth that short runs miss.
//! A lost session, a refusal or a change of leader fails the run.

mod marks;
mod plan;
mod timeline;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;

use super::watch::changes;
use crate::clock::SECOND;
use crate::cluster::{Cluster, Launch};
use crate::driver::{Driver, Pace, fill_caches};
use crate::error::{BenchError, Result};
use crate::keys::NEW_KEY_BYTES;
use crate::measure::cpu::Sampler;
use crate::measure::delivery::WatchLoad;
use crate::measure::floor::Floor;
use crate::measure::{Measured, Monitor, metrics};
use crate::process::{descriptors, resident_mb};
use crate::report::{Report, Spread, host, report, within};
use crate::turns::{Order, turns};
use marks::Marker;
use plan::{NO_BACKGROUND, Plan, Work};
use timeline::{Timeline, quantiles};

const WARMUP: Duration = Duration::from_secs(2);
/// The floor of the idle machine is measured for a tenth of the run's time, and at most for so long.
const IDLE_FLOOR_MAX: Duration = Duration::from_secs(10);
const MB_PER_MIB: f64 = 1.048_576;

const PROGRESS: &str =
    "{second:5} s  {acquires} cycles/s  p99 {p99_ms:ms}  max {max_ms:ms}  {largest_mib:.0} MiB";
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
cycles          {acquire.acquires} in {seconds} s, {operations_per_s:.0} a second; {backlog} left waiting, {errors} deferred
at the leader   {leader.sessions} sessions, {leader.locks} locks, {leader.watches} watches, {leader.keys} keys; \
                {leader.snapshots} snapshots taken, {leader.expired} sessions expired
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
    /// What the cluster is given to do.
    #[arg(value_enum, default_value = "design")]
    work: Work,
    /// Seconds that are counted [default: 300; 60 for each half of `background`; as many as `memory` needs].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    duration: Option<u32>,
    /// Offers so many cycles a second, in place of the work's own rate.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// The length of a key's name.
    #[arg(long, default_value_t = NEW_KEY_BYTES as u16, value_parser = clap::value_parser!(u16).range(23..=512))]
    key_bytes: u16,
    /// Writes a plot of latency and memory over time to this file, as SVG, even if the run fails midway.
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// Measures this older executable and the current one in alternating rounds, and prints the ratios.
    #[arg(long, value_name = "PATH", conflicts_with = "plot")]
    against: Option<PathBuf>,
    /// The rounds of each build.
    #[arg(long, default_value_t = 2, requires = "against", value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Prints one line of JSON, with the figures of every second, instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    launch: Launch,
}

pub(super) fn run(options: &Options) -> Result<()> {
    descriptors()?;
    if options.against.is_some() {
        return compare(options);
    }
    // A file that cannot be written must not cost a whole run.
    Timeline::new().plot(options.plot.as_deref())?;
    let none = (options.work == Work::Background).then(|| measure(options, NO_BACKGROUND)).transpose()?;
    let report = measure(options, Plan::of(options.work))?.and(report! { "none": none, "host": host() });
    let ratio = report.number("acquire.p999_ms").zip(report.number("none.acquire.p999_ms"));
    let report = report.and(report! { "p999_ratio": ratio.map(|(all, none)| all / none) });
    if options.json {
        println!("{report}");
        return Ok(());
    }
    let latencies = [
        ("acquire", "acquire"),
        ("  in snapshots", "with_snapshot"),
        ("  otherwise", "without_snapshot"),
        ("no background", "none.acquire"),
        ("watch event", "watch"),
        ("floor, idle", "idle_floor"),
        ("floor, loaded", "floor"),
    ];
    for (label, name) in latencies.into_iter().filter(|(_, name)| !report.get(name).is_null()) {
        println!("{label:<16}{}", report.text(&within(name, LATENCY)));
    }
    if none.is_some() {
        println!("{}", report.text("p99.9 ratio     {p999_ratio:.2}; the backup took {backup_s:.1} s"));
    }
    println!("{}", report.text(LAYOUT));
    Ok(())
}

fn compare(new: &Options) -> Result<()> {
    let old =
        Options { launch: Launch { palisade: new.against.clone(), ..new.launch.clone() }, ..new.clone() };
    let mut rounds = [Vec::new(), Vec::new()];
    for (round, side) in turns(2, new.rounds, Order::Rotated) {
        eprintln!("round {round}, {} build", ["old", "new"][side]);
        rounds[side].push(measure([&old, new][side], Plan::of(new.work))?);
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

fn measure(options: &Options, mut plan: Plan) -> Result<Report> {
    (plan.seconds, plan.rate) = (options.duration.unwrap_or(plan.seconds), options.rate.or(plan.rate));
    let length = Duration::from_secs(plan.seconds.into());
    let mut cluster =
        Cluster::format(plan.nodes, &Launch { delay: plan.delay, ..options.launch.clone() }, false)?;
    let idle_floor = Floor::alone(cluster.dir(), plan.delay, IDLE_FLOOR_MAX.min(length / 10))?;
    cluster.configure(plan.settings)?;
    cluster.start_all()?;
    fill_caches(&cluster.endpoints(), options.key_bytes.into())?;
    let mut driver = Driver::start(plan.scenario(options.key_bytes.into()), &cluster.endpoints())?;
    driver.watch_locks(plan.watches)?;
    let floor = Floor::start(cluster.dir(), plan.delay)?;
    let marker = Marker::start((0..plan.nodes).map(|node| cluster.node_dir(node)).collect());

    let (start, sampler) = (Instant::now() + WARMUP, Sampler::new(&cluster.pids()));
    let observers = (plan.observers > 0).then(|| observe(&cluster, plan.observers, length));
    let backup = plan.has_backup.then(|| back_up(&cluster, start + length / 2));
    let first_sampler = sampler.clone();
    let before = Monitor::spawn(move |sleep_until| sleep_until(start).and_then(|()| first_sampler.sample()));
    driver.set_pace(Pace::of(plan.rate, Pace::TICK_US));
    driver.run_for(WARMUP)?;
    let (mut timeline, retries) = (Timeline::new(), driver.totals().retries);
    let end = follow(&plan, &mut driver, &floor, &marker, &cluster.pids(), &mut timeline);
    let after = sampler.sample()?;
    timeline.plot(options.plot.as_deref())?;
    end?;

    let (usage, seconds) = (before.join()?.until(&after), timeline.seconds.len() as f64);
    let measured = Measured { latency: timeline.latency.clone(), seconds, usage };
    Ok(timeline.figures().and(measured.threads()).and(report! {
        "leader": state(&driver.leader.address),
        "rate": plan.rate,
        "operations_per_s": measured.per_second(),
        "backlog": driver.totals().backlog,
        "errors": driver.totals().retries - retries,
        "idle_floor": quantiles(&idle_floor),
        "watch": observers.map(Monitor::join).transpose()?,
        "backup_s": backup.map(Monitor::join).transpose()?,
        "server_cpu_us_per_op": measured.cpu_us(measured.usage.servers),
        "client_cpu_us_per_op": measured.cpu_us(measured.usage.own),
        "others_cores": measured.usage.others_cores(),
        "steal_cores": measured.usage.steal_cores(),
    }))
}

/// Runs the counted seconds.
fn follow(
    plan: &Plan,
    driver: &mut Driver,
    floor: &Floor,
    marker: &Marker,
    pids: &[u32],
    timeline: &mut Timeline,
) -> Result<()> {
    let start = driver.clock.now();
    driver.next_window();
    floor.take()?;
    marker.take();
    for second in 1..=u64::from(plan.seconds) {
        driver.run_until(start + second * SECOND, |_| false)?;
        let memory: Option<Vec<f64>> = pids.iter().map(|pid| Some(resident_mb(*pid)? / MB_PER_MIB)).collect();
        let memory = memory.ok_or_else(|| BenchError::Clients("a node has ended".to_owned()))?;
        let figures = timeline.add(&driver.next_window().latency(), &floor.take()?, marker.take(), memory);
        if second % 10 == 0 {
            eprintln!("{}", figures.text(PROGRESS));
        }
        if timeline.latency.len() >= plan.cycles {
            break;
        }
    }
    Ok(())
}

/// The leader's own account, which shows that the load was the planned one.
fn state(leader: &str) -> Report {
    let read = |name| metrics::read(leader, name);
    report! {
        "sessions": read("palisade_sessions"),
        "locks": read("palisade_locks_held"),
        "watches": read("palisade_watches"),
        "keys": read("palisade_keys"),
        "snapshots": read("palisade_snapshots_taken_total"),
        "expired": read("palisade_sessions_expired_total"),
    }
}

/// The delay from a change of one key to each of its watchers.
fn observe(cluster: &Cluster, watchers: u32, duration: Duration) -> Monitor<Report> {
    let load = WatchLoad { watchers, connections: 20, changes_per_second: 1, warmup: WARMUP, duration };
    let endpoints = cluster.endpoints();
    Monitor::spawn(move |_| {
        let (deliveries, _) = changes::measure(&load, false, &endpoints, &[])?;
        match deliveries.changes() - deliveries.complete() {
            0 => Ok(quantiles(&deliveries.to_each)),
            missed => Err(BenchError::Clients(format!("{missed} changes did not reach all watchers"))),
        }
    })
}

/// Takes a backup onto the nodes' disk at this time, and returns the seconds that it took.
fn back_up(cluster: &Cluster, at: Instant) -> Monitor<f64> {
    let (mut command, file) =
        (cluster.command(), cluster.dir().join(format!("backup-{}", std::process::id())));
    Monitor::spawn(move |sleep_until| {
        sleep_until(at)?;
        let output =
            command.arg("backup").arg(&file).output().map_err(|e| BenchError::io("the backup", e))?;
        if !output.status.success() {
            return Err(BenchError::Clients(String::from_utf8_lossy(&output.stderr).into_owned()));
        }
        Ok(at.elapsed().as_secs_f64())
    })
}
