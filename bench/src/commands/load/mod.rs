//! `load`: workers that repeat one operation, in a closed loop or at a rate.

mod client;
mod options;
mod versus;

use std::fs;

pub(crate) use options::{Options, Workload, parse};

use crate::driver::{Mix, Team, Totals, fill_caches};
use crate::error::{BenchError, Result};
use crate::measure::cpu::{Sampler, Usage};
use crate::measure::metrics::LogCounters;
use crate::measure::{Histogram, Measured, histogram, observe};
use crate::report::{Report, host, report};
use crate::sys;
use crate::wire::Part;
use crate::wire::connect::{Leader, await_leader};

const LAYOUT: &str = "\
mix             {mix}, {locks}, {pace}
load            {sessions} sessions, {connections} connections, {idle} idle sessions, {nodes} nodes{sharded}, {seconds:.1} s
{unit} {operations_per_s:.0}
latency us      p50 {p50_us}  p90 {p90_us}  p99 {p99_us}  p99.9 {p999_us}  max {max_us}
CPU us/op       servers {server_cpu_us_per_op} (the leader's consensus {consensus_cpu_us_per_op})  \
                generator {client_cpu_us_per_op}  kernel threads {kernel_cpu_us_per_op}
cores           others {others_cores}  stolen {steal_cores}
log, per op     fsyncs {fsyncs_per_op}  bytes {bytes_per_op} (all nodes)  entries {entries_per_op}
log, per s      blocks {blocks_per_s:.0}  fsyncs {fsyncs_per_s:.0} (all nodes)
heap, per op    allocations {allocations_per_op}  bytes {allocated_bytes_per_op} (generator)
errors          {errors}  left waiting {backlog}  skipped {skipped}  recoveries {recoveries}
host            {host}
threads, us/op  leader {thread_cpu_us_per_op.leader}
                follower {thread_cpu_us_per_op.follower}";

pub(super) fn run(options: &Options) -> Result<()> {
    let mut options = options.clone().resolved();
    if options.target.nodes.is_some() {
        return measure_and_print(&options);
    }
    options.confine(options.shards.unwrap_or(1));
    options.check()?;
    let visit = options.access.visit(&options.target.endpoints, options.key_bytes(), options.rate)?;
    // More shards need more sessions.
    options.confine(visit.leader.part.shards);
    visit.announce(options.keys_used());
    if options.mix == Mix::Write {
        eprintln!("warning         up to {} lasting keys stay until you delete them", options.keys());
    }
    if options.rate.is_none() {
        eprintln!("warning         without --rate, the run loads the cluster as heavily as it can");
    }
    if options.access.dry_run { Ok(()) } else { measure_and_print(&options) }
}

fn measure_and_print(options: &Options) -> Result<()> {
    if options.tls {
        return versus::plain_and_tls(options);
    }
    if let Some(old) = &options.against {
        return versus::old_and_new(options, old);
    }
    if let Some(sessions) = options.against_sessions {
        return versus::few_and_many(options, sessions);
    }
    let (measured, report) = measure(options)?;
    if let Some(path) = &options.histogram {
        fs::write(path, percentiles(&measured.latency)).map_err(|e| BenchError::io(path.display(), e))?;
    }
    println!("{}", if options.json { report.to_string() } else { text(options, &report) });
    if options.survive {
        // Not on stdout: with --json that is one line, whatever the options.
        eprintln!("{}", report.text("ledger clean: {grants_judged} grants"));
    }
    Ok(())
}

/// What a generator found.
struct Run {
    nodes: usize,
    latency: Histogram,
    usage: Usage,
    log: Option<LogCounters>,
    totals: Totals,
}

/// One run. A cluster that it starts ends with the calling thread.
pub(super) fn measure(options: &Options) -> Result<(Measured, Report)> {
    options.check()?;
    sys::count_allocations(true);
    let mut target = options.target.clone();
    target.launch.shards = options.shards.unwrap_or(1);
    let (options, Run { nodes, latency, usage, log, totals }) =
        target.with(options.tls_only, |endpoints, pids| {
            let sampler = if target.nodes.is_some() { Sampler::children() } else { Sampler::new(pids) };
            let Leader { members, part: Part { shards, .. }, .. } = await_leader(endpoints)?;
            if let Some(asked) = options.shards.filter(|asked| *asked != shards) {
                let why = format!(
                    "--shards {asked}: the cluster has {shards}. Leave the option out, or say --nodes"
                );
                return Err(BenchError::Usage(why));
            }
            let options = Options { shards: Some(shards), ..options.clone() };
            options.check()?;
            if options.new_keys && !options.is_filled {
                fill_caches(endpoints, options.key_bytes())?;
            }
            let run = if options.client { client::run } else { drive };
            run(&options, endpoints, &members, sampler).map(|run| (options, run))
        })?;
    let measured = Measured { latency, seconds: options.duration.as_secs_f64(), usage };
    let report = figures(&options, nodes, &measured, log, &totals);
    let threads = measured.threads();
    Ok((measured, report.and(threads).and(report! { "host": host() })))
}

/// The run of the generators that speak the wire themselves, one for each shard.
fn drive(options: &Options, endpoints: &[String], nodes: &[String], sampler: Sampler) -> Result<Run> {
    let generators = Part::all(options.shards.unwrap_or(1)).map(|part| options.generator(part, endpoints));
    let Team { latencies, totals, observed: (usage, log) } =
        Team::run(&Vec::from_iter(generators), options.warmup, options.duration, |meters, clock| {
            let scraped = if options.no_scrapes { Vec::new() } else { nodes.to_vec() };
            observe(meters, clock, sampler, scraped, options.progress)
        })?;
    let latency = latencies.into_iter().fold(histogram([]), |all, one| all + one);
    Ok(Run { nodes: nodes.len(), latency, usage, log, totals })
}

fn figures(
    options: &Options,
    nodes: usize,
    measured: &Measured,
    log: Option<LogCounters>,
    totals: &Totals,
) -> Report {
    let usage = &measured.usage;
    let per_operation = |counter: fn(LogCounters) -> u64| measured.per_operation(counter(log?) as f64);
    let per_second = |counter: fn(LogCounters) -> u64| Some(counter(log?) as f64 / measured.seconds);
    let setting = report! {
        "mix": options.mix,
        "sessions": options.sessions,
        "connections": if options.client { 1 } else { options.connections },
        "idle": options.idle,
        "fenced": options.fenced,
        "new_keys": options.new_keys,
        "signed": options.target.launch.sign,
        "client": options.client,
        "nodes": nodes,
        "shards": options.shards.unwrap_or(1),
        "rate": options.rate,
        "warmup": options.warmup.as_secs_f64(),
        "seconds": measured.seconds,
    };
    setting.and(measured.allocations()).and(report! {
        "operations": measured.latency.len(),
        "operations_per_s": measured.per_second(),
        "acquisitions_per_s": matches!(options.mix, Mix::Cycle | Mix::Contend).then(|| measured.per_second()),
        "p50_us": measured.quantile_us(0.5),
        "p90_us": measured.quantile_us(0.9),
        "p99_us": measured.quantile_us(0.99),
        "p999_us": measured.quantile_us(0.999),
        "max_us": measured.latency.max(),
        "server_cpu_us_per_op": measured.cpu_us(usage.servers),
        "consensus_cpu_us_per_op": measured.cpu_us(usage.consensus),
        "client_cpu_us_per_op": measured.cpu_us(usage.own),
        "kernel_cpu_us_per_op": measured.cpu_us(usage.kernel),
        "bytes_per_op": per_operation(|log| log.synced_bytes),
        "fsyncs_per_op": per_operation(|log| log.syncs),
        "entries_per_op": per_operation(|log| log.entries),
        "blocks_per_op": per_operation(|log| log.blocks),
        "blocks_per_s": per_second(|log| log.blocks),
        "fsyncs_per_s": per_second(|log| log.syncs),
        "others_cores": usage.others_cores(),
        "steal_cores": usage.steal_cores(),
        "errors": totals.retries,
        "backlog": totals.backlog,
        "skipped": totals.skipped,
        "recoveries": totals.recoveries,
        "grants_judged": totals.grants,
    })
}

fn text(options: &Options, report: &Report) -> String {
    let pace = options.rate.map_or("closed loop".to_owned(), |rate| format!("{rate}/s asked"));
    let unit = if report.number("acquisitions_per_s").is_some() { "acquisitions/s" } else { "operations/s" };
    let class = match options.mix {
        Mix::Write => "lasting keys",
        _ if options.fenced => "fenced",
        _ => "advisory",
    };
    let keys = if options.new_keys { " on new keys" } else { "" };
    let locks = format!("{class}{keys}{}", if options.client { " through the client crate" } else { "" });
    let sharded =
        report.number("shards").filter(|n| *n > 1.0).map(|n| format!(", {n} shards")).unwrap_or_default();
    report
        .clone()
        .and(report! { "sharded": sharded, "locks": locks, "pace": pace, "unit": format!("{unit:<15}") })
        .text(LAYOUT)
}

/// A line for each step of the distribution: its upper end in microseconds, the share of operations at or below
/// it, and how many those are.
fn percentiles(latency: &Histogram) -> String {
    let (operations, mean, max) = (latency.len(), latency.mean(), latency.max());
    let mut text = format!(
        "# latency in microseconds, {operations} operations, mean {mean:.1}, max {max}\n# us quantile count_to_here\n"
    );
    let mut sum = 0;
    for step in latency.iter_quantiles(5) {
        sum += step.count_since_last_iteration();
        text += &format!("{} {:.6} {sum}\n", step.value_iterated_to(), step.quantile());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::histogram;

    fn measured() -> Measured {
        let (servers, consensus) = (Some(0.01), Some(0.004));
        let usage = Usage {
            seconds: 2.0,
            servers,
            consensus,
            threads: Vec::new(),
            written: None,
            own: 0.002,
            kernel: 0.001,
            busy: 0.02,
            steal: 0.0,
            allocated: Some((500, 64_000)),
        };
        Measured { latency: histogram(1..=1000), seconds: 2.0, usage }
    }

    #[test]
    fn json_has_the_figures_that_scripts_read() {
        let options = options::parse(&["--sessions", "10", "--connections", "2", "--rate", "500"]);
        let log = LogCounters { syncs: 30, synced_bytes: 160_000, entries: 2000, blocks: 10 };
        let totals = Totals { retries: 1, grants: 1000, ..Totals::default() };
        let expected = report! {
            "mix": "cycle", "sessions": 10, "connections": 2, "nodes": 3, "rate": 500, "warmup": 2.0, "seconds": 2.0,
            "operations": 1000, "operations_per_s": 500.0, "acquisitions_per_s": 500.0,
            "p50_us": 500, "p90_us": 900, "p99_us": 990, "p999_us": 999, "max_us": 1000,
            "server_cpu_us_per_op": 10.0, "consensus_cpu_us_per_op": 4.0,
            "client_cpu_us_per_op": 2.0, "kernel_cpu_us_per_op": 1.0,
            "bytes_per_op": 160.0, "fsyncs_per_op": 0.03, "entries_per_op": 2.0, "blocks_per_op": 0.01,
            "others_cores": 0.0035, "steal_cores": 0.0,
            "errors": 1, "backlog": 0, "recoveries": 0, "grants_judged": 1000,
        }
        .and(report! {
            "shards": 1, "idle": 16, "fenced": false, "signed": false, "client": false, "blocks_per_s": 5.0, "fsyncs_per_s": 15.0,
            "skipped": 0, "new_keys": false, "allocations_per_op": 0.5, "allocated_bytes_per_op": 64.0,
        });
        assert_eq!(figures(&options, 3, &measured(), Some(log), &totals), expected);
    }

    #[test]
    fn what_is_unknown_is_null() {
        let (options, mut measured) = (options::parse(&["--mix", "read"]), measured());
        measured.usage.servers = None;
        let report = figures(&options, 3, &measured, None, &Totals::default());
        for name in ["acquisitions_per_s", "server_cpu_us_per_op", "others_cores", "fsyncs_per_op"] {
            assert!(report.get(name).is_null(), "{name}");
        }
        assert!(
            text(&options, &report.and(measured.threads()).and(report! { "host": "h" }))
                .contains("servers unknown")
        );
    }

    #[test]
    fn the_histogram_ends_with_all_operations() {
        let text = percentiles(&measured().latency);
        assert!(text.ends_with("1000 1.000000 1000\n"), "{text}");
    }
}
