//! `teams`: ten teams share a cluster under the manual's example policy. One of them has a bug, and the leader is killed.

mod bugs;
mod others;
mod team;

use std::fs;
use std::thread;
use std::time::Duration;

use clap::{Args, ValueEnum};
use palisade_client::Usage;
use tokio::sync::watch;

use self::bugs::Bug;
use self::team::Team;
use super::counted_seconds;
use crate::cluster::others::free_ports;
use crate::cluster::{Cluster, Launch};
use crate::error::{BenchError, Result};
use crate::idlers::one_thread;
use crate::measure::cpu::Sampler;
use crate::process::descriptors;
use crate::report::{Report, report};
use crate::tls;

const MANUAL: &str = include_str!("../../../../docs/security/access.md");
const NODES: usize = 3;
const TEAMS: usize = 10;
const AT_FAULT: &str = "team-0";
const HEAD: &str = "bug              cycles  p99 ms  ratio  lost  refused  idle CPUs  stolen  first in usage";
const LINE: &str =
    "{cycles:7} {p99_ms:7.1} {ratio:6.2} {lost:5} {refused:8} {idle_cores:10.2} {steal_cores:7.2}  {first}";

#[derive(Args)]
pub(crate) struct Options {
    /// Which bugs to try, separated by commas [default: all]. A round without a bug comes first.
    #[arg(long, value_delimiter = ',')]
    bugs: Vec<Bug>,
    /// Seconds for each bug. The leader is killed after half of this time.
    #[arg(long, default_value = "60", value_parser = counted_seconds)]
    duration: Duration,
    /// Prints a line of JSON for each bug.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    launch: Launch,
}

fn failed(error: impl ToString) -> BenchError {
    BenchError::Clients(error.to_string())
}

/// The first policy on the manual's page, with the generator as the operator.
fn policy() -> String {
    let block = MANUAL.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next());
    block.unwrap_or_default().replace("cn:ops", "cn:bench")
}

/// The account that `palisade usage` lists first.
async fn largest_account(cluster: &Cluster) -> Result<String> {
    let mut of_nodes = Vec::new();
    for endpoint in cluster.endpoints() {
        of_nodes.push(tls::client(&[endpoint]).map_err(failed)?.usage().await.map_err(failed)?);
    }
    let usage: Usage = of_nodes.into_iter().collect();
    Ok(usage.largest_first(None).first().map(|row| row.account.to_string()).unwrap_or_default())
}

fn round(options: &Options, bug: Option<Bug>) -> Result<Report> {
    let mut cluster = Cluster::format(NODES, &options.launch, true)?;
    cluster.http = free_ports(NODES)?.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    cluster.start_all()?;
    let file = cluster.dir().join("teams.toml");
    fs::write(&file, policy()).map_err(|e| BenchError::io(file.display(), e))?;
    cluster.apply_policy(&file)?;
    let teams =
        (0..TEAMS).map(|n| Team::issue(&cluster, &format!("team-{n}"))).collect::<Result<Vec<_>>>()?;
    let (sampler, (stop, is_stopped)) = (Sampler::children(), watch::channel(false));
    thread::scope(|scope| {
        // An early return drops this too, which ends the other threads.
        let stop = stop;
        let at_fault = scope.spawn(|| bugs::run(bug, &teams[0], is_stopped.clone()));
        let others = scope.spawn(|| others::run(&teams[1..], is_stopped.clone()));
        let before = sampler.sample()?;
        thread::sleep(options.duration / 2);
        let leader = cluster.leader().ok_or_else(|| BenchError::NoLeader(cluster.endpoints()))?;
        cluster.kill(leader);
        thread::sleep(options.duration / 8);
        cluster.start(leader)?;
        thread::sleep(options.duration * 3 / 8);
        let (cpu, first) =
            (before.until(&sampler.sample()?), one_thread()?.block_on(largest_account(&cluster))?);
        stop.send_replace(true);
        at_fault.join().map_err(|_| BenchError::Thread)??;
        let cores = thread::available_parallelism().map_or(1, usize::from) as f64;
        let host = report! {
            "first": first, "idle_cores": cores - cpu.busy / cpu.seconds, "steal_cores": cpu.steal_cores(),
        };
        Ok(others.join().map_err(|_| BenchError::Thread)??.and(host))
    })
}

/// Whether the other teams were unharmed, and the team at fault is listed first. A revoked token has no account.
fn is_contained(bug: Bug, report: &Report) -> bool {
    let is_first = report.get("first").as_str().is_some_and(|first| first.contains(AT_FAULT));
    (is_first || bug == Bug::RevokedToken)
        && ["lost", "refused"].iter().all(|harm| report.number(harm) == Some(0.0))
}

pub(crate) fn run(options: &Options) -> Result<()> {
    descriptors()?;
    let bugs = if options.bugs.is_empty() { Bug::value_variants() } else { &options.bugs };
    let (mut usual_ms, mut uncontained) = (None, 0);
    if !options.json {
        println!("{HEAD}");
    }
    for bug in [None].into_iter().chain(bugs.iter().copied().map(Some)) {
        let name =
            bug.and_then(|bug| bug.to_possible_value()).map_or("none".into(), |it| it.get_name().to_owned());
        let report = round(options, bug)?;
        let p99_ms = report.number("p99_ms").unwrap_or(f64::NAN);
        let report = report.and(report! { "bug": name, "ratio": p99_ms / *usual_ms.get_or_insert(p99_ms) });
        match options.json {
            true => println!("{report}"),
            false => println!("{name:<15} {}", report.text(LINE)),
        }
        uncontained += u32::from(bug.is_some_and(|bug| !is_contained(bug, &report)));
    }
    if uncontained == 0 { Ok(()) } else { Err(BenchError::Failed(uncontained)) }
}
