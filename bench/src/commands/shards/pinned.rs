//! Whether shards in one process share anything: two of them against two processes, and against one shard alone.

use super::{Options, Row};
use crate::cluster::{Cluster, DataDir};
use crate::driver::{Generator, Team};
use crate::error::{BenchError, Result};
use crate::measure::Monitor;
use crate::measure::cpu::Sampler;
use crate::report::{Report, report};
use crate::wire::Part;

pub(super) const ROWS: &[Row] = &[
    ("alone_per_s", "one shard, cycles/s", 0),
    ("processes_per_s", "two processes, cycles/s", 0),
    ("shards_per_s", "two shards in one process, cycles/s", 0),
    ("rate_to_processes", "  against two processes", 3),
    ("rate_to_alone", "  against one shard", 3),
    ("alone_us", "one shard, us of its thread a cycle", 2),
    ("processes_us", "two processes, us of their threads a cycle", 2),
    ("shard_0_to_alone", "the thread of shard 0 against one shard", 3),
    ("shard_1_to_alone", "the thread of shard 1 against one shard", 3),
    ("processes_to_alone", "the threads of two processes against one shard", 3),
    ("others_cores", "cores that others used", 2),
];

/// What one set-up did.
struct Found {
    per_s: f64,
    /// Microseconds of each consensus thread for one of its cycles.
    thread_us: Vec<f64>,
    others_cores: f64,
}

pub(super) fn measure(options: &Options, dir: &DataDir) -> Result<Vec<Report>> {
    let allowed = core_affinity::get_core_ids().unwrap_or_default();
    let [a, b] = match allowed[..] {
        [a, b, ..] => [a.id, b.id],
        _ => return Err(BenchError::Usage("`pinned` needs two CPUs: choose others with --parts".to_owned())),
    };
    // For each process, the CPUs of its shards.
    let set_ups: [&[&[usize]]; 3] = [&[&[a]], &[&[a], &[b]], &[&[a, b]]];
    options.by_turns(|nth| flat_out(options, dir, set_ups[nth]), figures)
}

/// Starts fresh processes of one node each, and gives every shard a generator on its CPU.
fn flat_out(options: &Options, dir: &DataDir, processes: &[&[usize]]) -> Result<Found> {
    let (mut clusters, mut generators) = (Vec::new(), Vec::new());
    for (nth, cpus) in (0..).zip(processes) {
        let shards = cpus.len() as u32;
        let cluster = options.cluster(dir, nth, 1, shards, &format!("cores = {cpus:?}"))?;
        let mut load = options.load();
        // Every generator does the same, however many there are.
        (load.sessions, load.idle) = (load.sessions * shards, load.idle * shards);
        for (part, cpu) in Part::all(shards).zip(*cpus) {
            generators.push(Generator { cpu: Some(*cpu), ..load.generator(part, &cluster.endpoints()) });
        }
        clusters.push(cluster);
    }
    let pids: Vec<u32> = clusters.iter().flat_map(Cluster::pids).collect();
    let sampler = Sampler::new(&pids);
    let team = Team::run(&generators, options.warmup, options.duration, |meters, clock| {
        let window = meters[0].window();
        Monitor::spawn(move |sleep_until| {
            let at = |time| sleep_until(clock.instant(time)).and_then(|()| sampler.sample());
            Ok((at(window.start)?, at(window.end)?))
        })
    })?;
    let (before, after) = &team.observed;
    let threads = pids.iter().flat_map(|pid| before.consensus_of(*pid, after));
    let cycles = team.latencies.iter().map(|latency| latency.len() as f64);
    Ok(Found {
        per_s: cycles.clone().sum::<f64>() / options.duration.as_secs_f64(),
        thread_us: threads.zip(cycles).map(|(seconds, cycles)| seconds * 1e6 / cycles).collect(),
        others_cores: before.until(after).others_cores().unwrap_or(f64::NAN),
    })
}

/// Ratios are taken within a round.
fn figures([alone, processes, shards]: [Found; 3]) -> Report {
    let us = |found: &Found, nth: usize| found.thread_us.get(nth).copied().unwrap_or(f64::NAN);
    let (alone_us, processes_us) = (us(&alone, 0), us(&processes, 0).midpoint(us(&processes, 1)));
    report! {
        "alone_per_s": alone.per_s,
        "processes_per_s": processes.per_s,
        "shards_per_s": shards.per_s,
        "rate_to_processes": shards.per_s / processes.per_s,
        "rate_to_alone": shards.per_s / alone.per_s,
        "alone_us": alone_us,
        "processes_us": processes_us,
        "shard_0_to_alone": us(&shards, 0) / alone_us,
        "shard_1_to_alone": us(&shards, 1) / alone_us,
        "processes_to_alone": processes_us / alone_us,
        "others_cores": alone.others_cores.max(processes.others_cores).max(shards.others_cores),
    }
}
