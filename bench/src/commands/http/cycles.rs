//! Callers that acquire and release a fenced lock of their own, each on its own connection.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use tokio::task::JoinSet;

use super::caller::Caller;
use super::etcd::{self, Etcd};
use super::{gather, leader, lock};
use crate::cluster::Cluster;
use crate::cluster::others::free_ports;
use crate::commands::seconds;
use crate::driver::fill_caches;
use crate::error::Result;
use crate::keys::{NEW_KEY_BYTES, NewKeys};
use crate::measure::cpu::Sampler;
use crate::measure::{Measured, histogram};
use crate::report::{Report, Spread, quantile_ms, report};

const WARMUP: Duration = Duration::from_secs(1);
const ALONE: &str = "{callers} callers: {palisade.rate} cycles/s, p99 {palisade.p99_ms:ms}, \
    {palisade.cpu_us:.0} us of server CPU and {entries:.2} log entries a cycle";
const BESIDE: &str = "{callers} callers, medians of {rounds} rounds; others used {others_cores:.2} cores at most\n\
    Palisade {palisade.rate:7} cycles/s, p99 {palisade.p99_ms:ms}, {palisade.cpu_us:.0} us of server CPU and \
    {entries:.2} log entries a cycle\n\
    etcd     {etcd.rate:7} cycles/s, p99 {etcd.p99_ms:ms}, {etcd.cpu_us:.0} us of server CPU\n\
    ratio {ratio:.1} ({ratio_min:.1} to {ratio_max:.1})";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Callers, each with a session, a lock and a connection.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    callers: u32,
    /// In each round, each system is measured with all callers at its leader and spread over its nodes. The better
    /// counts.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Seconds of each measurement.
    #[arg(long, default_value = "4", value_parser = seconds)]
    duration: Duration,
    /// Takes a key that was never used for each cycle, after filling the nodes' records of free keys.
    #[arg(long)]
    new_keys: bool,
    /// etcd's executable, to measure it too.
    #[arg(long, value_name = "PATH")]
    etcd: Option<PathBuf>,
}

/// One caller's lock.
enum Lock {
    Palisade(lock::Lock),
    Etcd(etcd::Lock),
}

impl Lock {
    async fn open(caller: &mut Caller, number: u32, is_etcd: bool) -> Result<Lock> {
        match is_etcd {
            true => etcd::Lock::open(caller, number).await.map(Lock::Etcd),
            false => lock::Lock::open(caller, number).await.map(Lock::Palisade),
        }
    }

    fn rename(&mut self, key: &str) {
        match self {
            Lock::Palisade(lock) => lock.rename(key),
            Lock::Etcd(lock) => lock.rename(key),
        }
    }

    /// Returns how long the acquire took.
    async fn cycle(&mut self, caller: &mut Caller) -> Result<Duration> {
        let asked = Instant::now();
        match self {
            Lock::Palisade(lock) => lock.acquire(caller).await?,
            Lock::Etcd(lock) => lock.acquire(caller).await?,
        }
        let took = asked.elapsed();
        match self {
            Lock::Palisade(lock) => lock.release(caller).await?,
            Lock::Etcd(lock) => lock.release(caller).await?,
        }
        Ok(took)
    }
}

pub(super) async fn run(cluster: &mut Cluster, options: &Options) -> Result<(Report, &'static str)> {
    cluster.http = free_ports(3)?.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    cluster.start_all()?;
    if options.new_keys {
        fill_caches(&cluster.endpoints(), NEW_KEY_BYTES)?;
    }
    let etcd = match &options.etcd {
        Some(program) => Some(Etcd::start(program, cluster.dir().join("etcd")).await?),
        None => None,
    };
    let pids = [cluster.pids(), etcd.as_ref().map(Etcd::pids).unwrap_or_default()];
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let node = leader(cluster)?;
        let before = cluster.metric(node, "palisade_last_index")?;
        let (ours, cycles) = better_layout(options, &cluster.http, node, &pids[0], false).await?;
        let entries = (cluster.metric(node, "palisade_last_index")? - before) as f64 / cycles as f64;
        let mut round = report! { "palisade": ours, "entries": entries };
        if let Some(etcd) = &etcd {
            let (theirs, _) = better_layout(options, &etcd.addresses, etcd.leader, &pids[1], true).await?;
            let ratio = ours.number("rate").zip(theirs.number("rate")).map(|(ours, theirs)| ours / theirs);
            round = round.and(report! { "etcd": theirs, "ratio": ratio });
        }
        rounds.push(round);
    }
    let ratios = Spread::over(&rounds, "ratio");
    let others = ["palisade.others_cores", "etcd.others_cores"].map(|name| Spread::over(&rounds, name));
    let report = Report::medians(&rounds).and(report! {
        "callers": options.callers,
        "rounds": options.rounds,
        "ratio_min": ratios.map(|spread| spread.min),
        "ratio_max": ratios.map(|spread| spread.max),
        "others_cores": others.into_iter().flatten().map(|spread| spread.max).reduce(f64::max),
    });
    Ok((report, if etcd.is_some() { BESIDE } else { ALONE }))
}

/// The figures of the better layout, and how many cycles were done in all.
async fn better_layout(
    options: &Options,
    addresses: &[String],
    leader: usize,
    pids: &[u32],
    is_etcd: bool,
) -> Result<(Report, u64)> {
    let (at_leader, first) = measure(options, &addresses[leader..=leader], pids, is_etcd).await?;
    let (spread, second) = measure(options, addresses, pids, is_etcd).await?;
    let best = if at_leader.per_second() > spread.per_second() { at_leader } else { spread };
    let report = report! {
        "rate": best.per_second(),
        "p99_ms": quantile_ms(&best.latency, 0.99),
        "cpu_us": best.cpu_us(best.usage.servers),
        "others_cores": best.usage.others_cores(),
    };
    Ok((report.and(best.threads()), first + second))
}

async fn measure(
    options: &Options,
    addresses: &[String],
    pids: &[u32],
    is_etcd: bool,
) -> Result<(Measured, u64)> {
    let mut callers = Vec::new();
    for (number, address) in (0..options.callers).zip(addresses.iter().cycle()) {
        let mut caller = Caller::connect(address).await?;
        callers.push((Lock::open(&mut caller, number, is_etcd).await?, caller));
    }
    let start = Instant::now() + WARMUP;
    let (end, mut tasks) = (start + options.duration, JoinSet::new());
    // etcd reads the name as base64, in which four characters are three bytes.
    let bytes = if is_etcd { NEW_KEY_BYTES.div_ceil(3) * 4 } else { NEW_KEY_BYTES };
    for (mut lock, mut caller) in callers {
        let mut keys = options.new_keys.then(|| NewKeys::new("bench/", bytes)).transpose()?;
        tasks.spawn(async move {
            let (mut micros, mut cycles) = (Vec::new(), 0);
            while Instant::now() < end {
                if let Some(keys) = &mut keys {
                    lock.rename(keys.next());
                }
                let took = lock.cycle(&mut caller).await?;
                micros.extend((start..end).contains(&Instant::now()).then_some(took.as_micros() as u64));
                cycles += 1;
            }
            Ok((micros, cycles))
        });
    }
    let sampler = Sampler::new(pids);
    tokio::time::sleep_until(start.into()).await;
    let before = sampler.sample()?;
    tokio::time::sleep_until(end.into()).await;
    let usage = before.until(&sampler.sample()?);
    let (micros, cycles): (Vec<_>, Vec<u64>) = gather(tasks).await?.into_iter().unzip();
    let latency = histogram(micros.into_iter().flatten());
    Ok((Measured { latency, seconds: options.duration.as_secs_f64(), usage }, cycles.iter().sum()))
}
