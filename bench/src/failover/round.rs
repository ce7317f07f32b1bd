//! One round: a fresh cluster, the clients, the end of its leader, and what the clients report.

use std::thread;
use std::time::{Duration, Instant};

use palisade_types::Time;

use super::division::Share;
use super::looks::Look;
use super::messages::{Fared, Held, Holders, Job, Moments, Others};
use super::processes::Process;
use super::report::Round;
use super::{FailoverOptions, now};
use crate::error::BenchError;
use crate::nodes::Nodes;
use crate::options::Target;
use crate::scrape;

const NODES: usize = 3;
/// How long the others are watched before the kill, and from when another node leads.
const BEFORE: Duration = Duration::from_secs(5);
const AFTER: Duration = Duration::from_secs(15);
/// Clients that begin in a second, at most.
const BEGIN_PER_S: f64 = 2_000.0;
/// How long an election may take.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two looks at what is waited for.
const POLL: Duration = Duration::from_millis(10);

/// Does it on a cluster of its own.
pub(super) fn run(options: &FailoverOptions, shares: &[Share], nth: u32) -> Result<Round, BenchError> {
    let dir = options.target.dir.as_ref().map(|dir| dir.join(format!("round-{nth}")));
    let mut nodes = Nodes::format(NODES, &Target { dir, ..options.target.clone() })?;
    let _secured = options.tls.then(|| nodes.secure()).transpose()?;
    for node in 0..NODES {
        nodes.start(node)?;
    }
    wait_for_leader(&nodes)?;
    let begun = Instant::now();
    let holders = begin_holders(options, shares, &nodes)?;
    let opened = begun.elapsed();
    let clients = Clients { holders, others: begin_others(options, &nodes)? };

    let all: Vec<usize> = (0..NODES).collect();
    let first = Look::at(&nodes, &all, &clients.pids())?;
    let begin = now();
    thread::sleep(BEFORE);
    let old = wait_for_leader(&nodes)?;
    let before = Look::at(&nodes, &all, &clients.pids())?;
    let killed = now();
    nodes.kill(old);
    let gone = now();

    let (new, led) = outlast(options, &mut nodes, old, gone)?;
    let survivors: Vec<usize> = all.into_iter().filter(|node| *node != old).collect();
    let after = Look::at(&nodes, &survivors, &clients.pids())?;
    let [begin, killed, gone, end] = [begin, killed, gone, led + AFTER].map(|at| at.0);
    let (held, fared) = clients.finish(&Moments { begin, killed, gone, led: led.0, back: end, end })?;
    Ok(Round {
        opened,
        led_after: led.since(Time(killed)),
        held,
        fared,
        before: first.until(&before, old),
        after: before.until(&after, new),
    })
}

/// Waits until another node leads, and until all is decided. Says which, and since when.
fn outlast(
    options: &FailoverOptions,
    nodes: &mut Nodes,
    old: usize,
    gone: Time,
) -> Result<(usize, Time), BenchError> {
    let mut restart = options.restart_after.map(|after| gone + after);
    let mut next = None;
    loop {
        if restart.is_some_and(|at| now() >= at) {
            nodes.start(old)?;
            restart = None;
        }
        match next {
            None if now() >= gone + PATIENCE => return Err(nobody_leads()),
            None => next = leader(nodes).map(|node| (node, now())),
            // By then each session is renewed or lost.
            Some((node, led)) if now() >= (led + AFTER).max(gone + options.ttl) => return Ok((node, led)),
            Some(_) => {}
        }
        thread::sleep(POLL);
    }
}

/// The node that says that it leads; one that does not run says nothing.
fn leader(nodes: &Nodes) -> Option<usize> {
    let running = (0..NODES).filter(|node| nodes.pid(*node).is_ok());
    running.into_iter().find(|node| scrape::gauge(&nodes.endpoint(*node), "palisade_leads") == Some(1))
}

fn wait_for_leader(nodes: &Nodes) -> Result<usize, BenchError> {
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        if let Some(node) = leader(nodes) {
            return Ok(node);
        }
        thread::sleep(POLL);
    }
    Err(nobody_leads())
}

fn nobody_leads() -> BenchError {
    BenchError::Clients(format!("no node leads, for {PATIENCE:?}"))
}

/// Starts the processes whose sessions hold locks; returns when they do.
fn begin_holders(
    options: &FailoverOptions,
    shares: &[Share],
    nodes: &Nodes,
) -> Result<Vec<Process>, BenchError> {
    let mut holders = Vec::new();
    for share in shares {
        let job = Job::Hold(Holders {
            endpoints: nodes.endpoints(),
            first: share.first,
            clients: share.clients,
            sessions_per_client: options.sessions_per_client,
            ttl_ms: options.ttl_ms(),
            begin_per_s: BEGIN_PER_S / shares.len() as f64,
        });
        holders.push(Process::start(&job, options.clients_yield)?);
    }
    holders.iter_mut().try_for_each(Process::wait_until_ready)?;
    Ok(holders)
}

/// Starts the process of the others; returns when they work.
fn begin_others(options: &FailoverOptions, nodes: &Nodes) -> Result<Process, BenchError> {
    let job = Job::Work(Others {
        endpoints: nodes.endpoints(),
        sessions: options.others,
        ttl_ms: options.ttl_ms(),
        rate: options.rate,
    });
    let mut others = Process::start(&job, false)?;
    others.wait_until_ready()?;
    Ok(others)
}

/// The processes of clients: those whose sessions hold locks, and that of the others.
struct Clients {
    holders: Vec<Process>,
    others: Process,
}

impl Clients {
    fn pids(&self) -> Vec<u32> {
        self.holders.iter().chain([&self.others]).map(Process::pid).collect()
    }

    /// Tells them of the end, and adds up what they report.
    fn finish(mut self, moments: &Moments) -> Result<(Held, Fared), BenchError> {
        self.holders.iter_mut().try_for_each(|process| process.end(moments))?;
        let mut held = Held::default();
        for process in &mut self.holders {
            held.add(process.report()?);
        }
        let back = moments.killed + held.renewed_us.iter().max().map_or(0, |us| us * 1_000);
        self.others.end(&Moments { back, ..*moments })?;
        Ok((held, self.others.report()?))
    }
}
