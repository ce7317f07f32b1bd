//! `deaths`: an owner with thousands of sessions and hundreds of thousands of locks is reported dead
//! at once, or falls silent at once, while others acquire and release at a fixed rate. Says how the
//! others fare before, meanwhile and after, and how long it takes until every key of the dead is free.

use std::time::{Duration, Instant};

use clap::{Arg, Args};

use super::seconds;
use crate::clock::{MILLISECOND, SECOND};
use crate::cluster::Target;
use crate::cluster::running::Access;
use crate::driver::{Cohort, Driver, Pace, RenewalPlan, Scenario};
use crate::error::{BenchError, Result};
use crate::measure::{Histogram, Monitor, cpu, metrics};
use crate::report::{latency_ms, report};

/// Of sessions that do not fall silent. Only a slow set-up lasts until their first renewal.
const TTL: Duration = Duration::from_secs(300);
/// How long until all is free, at most.
const FREE_TIME: u64 = 120 * SECOND;
/// Between two readings of the keys that wait for their release. A node publishes them sooner than that.
const POLL: Duration = Duration::from_millis(50);

const WINDOW_LAYOUT: &str = "others {window}: {acquires} acquires, p50 {p50_ms:.2} ms, p99 {p99_ms:.2} ms, \
    max {max_ms:.2} ms, {busy} times busy, {skipped} skipped";

#[derive(Args, Clone, Debug)]
#[command(mut_arg("endpoints", only_explicit))]
pub(crate) struct Options {
    /// Sessions that die.
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    sessions: u32,
    /// Locks each of them holds.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    locks: u32,
    /// Connections they share; the others have as many.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    connections: u32,
    /// Sessions of others.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    others: u32,
    /// What others acquire a second, all together, begun when it is due.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: u64,
    /// Seconds of that before the deaths, and after them if nobody reports them.
    #[arg(long, default_value = "5", value_parser = seconds)]
    before: Duration,
    /// Nobody reports them: they stop renewing, all at one moment, and this is their TTL in seconds.
    #[arg(long, value_name = "TTL", value_parser = seconds)]
    silent: Option<Duration>,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    target: Target,
}

/// The run is meant to strain a cluster, so neither a variable nor a default may choose one.
fn only_explicit(endpoints: Arg) -> Arg {
    endpoints.env(None::<&str>).default_value(None::<&str>).required_unless_present("nodes")
}

impl Options {
    /// The holders die and the workers are the others. They share no connection.
    fn scenario(&self) -> Scenario {
        let Options { sessions, others, connections, .. } = *self;
        let renewal = |ttl: Duration| Some(RenewalPlan { spread: false, ..RenewalPlan::every(ttl / 3) });
        Scenario {
            workers: Cohort {
                ttl: TTL,
                renewal: renewal(TTL),
                owner: Some("other"),
                ..Cohort::new(others, 0..connections)
            },
            keys: others,
            holders: Cohort {
                ttl: self.silent.unwrap_or(TTL),
                renewal: renewal(self.silent.unwrap_or(TTL)),
                owner: Some("doomed"),
                ..Cohort::new(sessions, connections..2 * connections)
            },
            locks: sessions * self.locks,
            ..Scenario::default()
        }
    }
}

/// The run up to a moment between two windows.
struct Checkpoint {
    at: u64,
    server_cpu: f64,
    retries: u64,
    skipped: u64,
}

pub(super) fn run(options: &Options) -> Result<()> {
    options.access.play(&options.target, options.scenario(), options.rate, |driver, pids| {
        let checkpoint = |driver: &Driver| Checkpoint {
            at: driver.clock.now(),
            server_cpu: cpu::total_seconds(pids),
            retries: driver.totals().retries,
            skipped: driver.totals().skipped,
        };
        let mut checkpoints = vec![checkpoint(driver)];
        driver.next_window();
        driver.set_pace(Pace::open(options.rate));
        run_before(options, driver)?;
        let mut latencies = vec![driver.next_window().latency()];
        checkpoints.push(checkpoint(driver));

        let confirmed = run_deaths(options, driver)?;
        latencies.push(driver.next_window().latency());
        checkpoints.push(checkpoint(driver));

        if options.silent.is_some() {
            driver.run_for(options.before)?;
            let after = driver.next_window();
            latencies[1] += after.carried_over;
            latencies.push(after.own);
            checkpoints.push(checkpoint(driver));
        }
        print(options, &checkpoints, &latencies, confirmed, !pids.is_empty());
        Ok(())
    })
}

/// Runs until the holders are about to die.
fn run_before(options: &Options, driver: &mut Driver) -> Result<()> {
    driver.run_for(options.before)?;
    if driver.totals().ended > 0 {
        return Err(BenchError::Unable("sessions expired before their time: raise --silent".to_owned()));
    }
    let Some(ttl) = options.silent else { return Ok(()) };
    driver.silence_holders();
    // A server with the default configuration adds 1 % and half a second.
    driver.run_for(ttl + ttl / 100 + Duration::from_millis(500))
}

/// Runs until all keys of the dead are free. Returns when the last death was confirmed.
fn run_deaths(options: &Options, driver: &mut Driver) -> Result<u64> {
    let deadline = driver.clock.now() + FREE_TIME;
    if options.silent.is_none() {
        driver.report_holders_dead();
    }
    driver.run_until(deadline, |totals| totals.ended == options.sessions)?;
    let (confirmed, leader) = (driver.clock.now(), driver.leader.address.clone());
    let free = Monitor::spawn(move |sleep_until| {
        loop {
            sleep_until(Instant::now() + POLL)?;
            if metrics::read(&leader, "palisade_ending_keys") == Some(0) {
                return Ok(());
            }
        }
    });
    driver.run_until(deadline, |_| free.is_finished())?;
    if !free.is_finished() {
        return Err(BenchError::Lost("keys of the dead are not free in time".to_owned()));
    }
    free.join().map(|()| confirmed)
}

fn print(
    options: &Options,
    checkpoints: &[Checkpoint],
    latencies: &[Histogram],
    confirmed: u64,
    with_cpu: bool,
) {
    let Options { sessions, locks, rate, .. } = *options;
    let how =
        options.silent.map_or("reported dead".to_owned(), |ttl| format!("silent at once, TTL {ttl:?},"));
    println!("{sessions} sessions with {locks} locks each {how} beside {rate} acquires/s of others");
    let mut cpu = Vec::new();
    for (n, window) in ["before", "meanwhile", "after"].into_iter().enumerate().take(latencies.len()) {
        let (from, to) = (&checkpoints[n], &checkpoints[n + 1]);
        let report = latency_ms(&latencies[n]).and(report! {
            "window": window,
            "busy": to.retries - from.retries,
            "skipped": to.skipped - from.skipped,
            "cpu": to.server_cpu - from.server_cpu,
            "seconds": (to.at - from.at) as f64 / SECOND as f64,
        });
        println!("{}", report.text(WINDOW_LAYOUT));
        cpu.push(report.text("{window} {cpu:.2} s in {seconds:.2} s"));
    }
    let [confirmed, free] = [confirmed, checkpoints[2].at].map(|at| (at - checkpoints[1].at) / MILLISECOND);
    let keys_per_s = u64::from(sessions * locks) * 1_000 / free.max(1);
    println!(
        "all deaths confirmed after {confirmed} ms, everything free after {free} ms: {keys_per_s} keys/s"
    );
    if with_cpu {
        println!("CPU of all servers: {}", cpu.join(", "));
    }
}
