//! One round: a fresh cluster, the clients, the kill of its leader, and what the clients report.

use std::thread;
use std::time::{Duration, Instant};

use palisade_types::Time;

use super::checkpoint::Checkpoint;
use super::child::Child;
use super::figures::Round;
use super::messages::{HolderJob, HolderOutcome, Job, Timeline, WorkerJob};
use super::shares::Share;
use super::{Options, now};
use crate::cluster::{Cluster, READY_TIME};
use crate::error::{BenchError, Result};
use crate::process::{poll, resident_mb};
use crate::report::report;

const NODES: [usize; 3] = [0, 1, 2];
/// How long the workers are measured before the kill, and from when another node leads.
const BEFORE: Duration = Duration::from_secs(5);
const AFTER: Duration = Duration::from_secs(15);
/// Clients that begin in a second, at most.
const BEGIN_PER_S: f64 = 2_000.0;
/// If no standby connection is added for so long, there will be no more.
const STANDBYS_STALL: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(10);

pub(super) fn run(options: &Options, shares: &[Share], nth: u32) -> Result<Round> {
    let mut launch = options.launch.clone();
    launch.dir = launch.dir.map(|dir| dir.join(format!("round-{nth}")));
    let mut cluster = Cluster::format(NODES.len(), &launch, options.tls)?;
    cluster.start_all()?;
    let (endpoints, started) = (cluster.endpoints(), Instant::now());
    let mut holders = start_holders(options, shares, &endpoints)?;
    let opened = started.elapsed();
    let job = WorkerJob { endpoints, sessions: options.others, ttl: options.ttl, rate: options.rate };
    let mut workers = Child::start(&Job::Workers(job), false)?;
    workers.wait_until_ready()?;
    let clients: Vec<u32> = holders.iter().chain([&workers]).map(Child::pid).collect();

    let standbys = await_standbys(options, &cluster);
    let stood_by = started.elapsed();
    let first = Checkpoint::take(&cluster, &NODES, &clients)?;
    let begin = now();
    thread::sleep(BEFORE);
    let old = poll(READY_TIME, POLL, || cluster.leader()).ok_or_else(nobody_leads)?;
    let before = Checkpoint::take(&cluster, &NODES, &clients)?;
    let resident = |node| cluster.pid(node).ok().and_then(resident_mb);
    let (leader_mb, follower_mb) = (resident(old), resident((old + 1) % NODES.len()));
    let killed = now();
    cluster.kill(old);
    let gone = now();

    let (new, led) = await_failover(options, &mut cluster, old, gone)?;
    let survivors: Vec<usize> = NODES.into_iter().filter(|node| *node != old).collect();
    let after = Checkpoint::take(&cluster, &survivors, &clients)?;
    let [begin, killed, gone, led, end] = [begin, killed, gone, led, led + AFTER].map(|at| at.0);
    let timeline = Timeline { begin, killed, gone, led, back: end, end };
    holders.iter_mut().try_for_each(|child| child.end_round(&timeline))?;
    let mut outcome = HolderOutcome::default();
    for child in &mut holders {
        outcome.add(child.outcome()?);
    }
    let back = killed + outcome.renewed_us.iter().max().map_or(0, |us| us * 1_000);
    workers.end_round(&Timeline { back, ..timeline })?;
    let figures = before.counted_until(&after).and(report! {
        "opened_s": opened.as_secs_f64(),
        "standbys": standbys,
        "stood_by_s": stood_by.as_secs_f64(),
        "leader_mb": leader_mb,
        "follower_mb": follower_mb,
        "leader_after_ms": (led - killed) as f64 / 1e6,
        "work_before": first.cpu_until(&before, old),
        "work_since": before.cpu_until(&after, new),
    });
    Ok(Round { holders: outcome, workers: workers.outcome()?, cluster: figures })
}

/// Waits until each client stands by at both followers, as it does in a fleet that has run for a while. Returns how
/// many such connections there are.
fn await_standbys(options: &Options, cluster: &Cluster) -> u64 {
    let wanted = u64::from(options.clients + options.others) * (NODES.len() as u64 - 1);
    let count = || NODES.iter().filter_map(|node| cluster.metric(*node, "palisade_standbys").ok()).sum();
    let mut seen = 0;
    while seen < wanted
        && let Some(more) = poll(STANDBYS_STALL, 20 * POLL, || Some(count()).filter(|now| *now > seen))
    {
        seen = more;
        thread::sleep(20 * POLL);
    }
    seen
}

/// Waits until another node leads, and then until all is decided. Says which, and since when.
fn await_failover(options: &Options, cluster: &mut Cluster, old: usize, gone: Time) -> Result<(usize, Time)> {
    let mut restart = options.restart_after.map(|after| gone + after);
    let mut next = None;
    loop {
        if restart.take_if(|at| now() >= *at).is_some() {
            cluster.start(old)?;
        }
        match next {
            None if now() >= gone + READY_TIME => return Err(nobody_leads()),
            None => next = cluster.leader().map(|node| (node, now())),
            // By then each session is renewed or lost.
            Some((node, led)) if now() >= (led + AFTER).max(gone + options.ttl) => return Ok((node, led)),
            Some(_) => {}
        }
        thread::sleep(POLL);
    }
}

fn nobody_leads() -> BenchError {
    BenchError::Clients(format!("no node leads, for {READY_TIME:?}"))
}

/// Returns when all their sessions hold their locks.
fn start_holders(options: &Options, shares: &[Share], endpoints: &[String]) -> Result<Vec<Child>> {
    let start = |share: &Share| {
        let job = HolderJob {
            endpoints: endpoints.to_vec(),
            first: share.first,
            clients: share.clients,
            sessions_per_client: options.sessions_per_client,
            ttl: options.ttl,
            begin_per_s: BEGIN_PER_S / shares.len() as f64,
        };
        Child::start(&Job::Holders(job), options.clients_yield)
    };
    let mut holders = shares.iter().map(start).collect::<Result<Vec<_>>>()?;
    holders.iter_mut().try_for_each(Child::wait_until_ready)?;
    Ok(holders)
}
