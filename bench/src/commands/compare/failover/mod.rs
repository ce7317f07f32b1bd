//! The workload `failover`: clients lock and unlock while the leader is killed or stopped, again and again. What
//! counts is the longest time that each of them goes without a grant.

mod palisade;

use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

pub(super) use palisade::Nodes;

use super::systems::SystemError;
use crate::error::BenchError;
use crate::measure::cpu::Sampler;
use crate::measure::probe::Probe;
use crate::report::{Report, Spread, report};

/// So long before each fault it is measured whether anything else uses the machine.
const CALM: Duration = Duration::from_millis(500);

/// A running cluster whose leader is to fail. Nodes are counted from 0.
pub(super) trait Victim {
    /// Waits until all nodes serve, and returns the one that leads.
    fn settle(&mut self) -> Result<usize, SystemError>;

    /// The clients that are at work since then.
    fn probes(&self) -> &[Probe];

    /// The processes of the nodes in their order, and behind them any others of the system.
    fn pids(&self) -> Vec<u32>;

    /// Starts a node that was killed.
    fn restart(&mut self, node: usize) -> Result<(), SystemError>;

    /// The leader's term, or what the system has in its place.
    fn term(&self, leader: usize) -> Result<u64, SystemError>;
}

/// What one fault did.
struct Outage {
    /// The longest gap of each probe.
    gaps: Vec<Duration>,
    /// Counted until the node was back.
    terms: u64,
    others_cores: Option<f64>,
}

/// Kills the leader so many times and stops it as often. Returns the figures of each probe.
pub(super) fn run(victim: &mut dyn Victim, faults: u32) -> Result<Vec<(&'static str, Report)>, SystemError> {
    let mut leader = victim.settle()?;
    let mut series = |signal| (0..faults).map(|_| strike(victim, &mut leader, signal)).collect();
    let kills: Result<Vec<Outage>, SystemError> = series(Signal::KILL);
    let (kills, stops) = (kills?, series(Signal::STOP)?);
    let others = Spread::of(kills.iter().chain(&stops).filter_map(|outage| outage.others_cores));
    let of_probe = |(nth, probe): (usize, &Probe)| {
        let figures = report! {
            "faults": faults,
            "kill": figures(&kills, nth),
            "stop": figures(&stops, nth),
            "others_cores": others.map(|cores| cores.median),
        };
        (probe.name(), figures)
    };
    Ok(victim.probes().iter().enumerate().map(of_probe).collect())
}

/// Sends the leader a signal, waits until all clients are served again, and brings the node back.
fn strike(victim: &mut dyn Victim, leader: &mut usize, signal: Signal) -> Result<Outage, SystemError> {
    let (term, pids) = (victim.term(*leader)?, victim.pids());
    let sampler = Sampler::new(&pids);
    let before = sampler.sample()?;
    thread::sleep(CALM);
    let others_cores = before.until(&sampler.sample()?).others_cores();

    let pid = Pid::from_raw(pids[*leader].cast_signed()).expect("the number of a child");
    let send = |signal| kill_process(pid, signal).map_err(|e| BenchError::io("the leader", e));
    victim.probes().iter().for_each(Probe::forget);
    send(signal)?;
    let gaps = victim.probes().iter().map(Probe::longest_gap).collect::<Result<_, _>>();
    if signal == Signal::STOP {
        send(Signal::CONT)?;
    } else {
        victim.restart(*leader)?;
    }
    *leader = victim.settle()?;
    Ok(Outage { gaps: gaps?, terms: victim.term(*leader)?.saturating_sub(term), others_cores })
}

fn figures(outages: &[Outage], probe: usize) -> Report {
    let mut gaps: Vec<f64> = outages.iter().map(|outage| outage.gaps[probe].as_secs_f64() * 1e3).collect();
    gaps.sort_by(f64::total_cmp);
    report! {
        "p50_ms": Spread::of(gaps.iter().copied()).map(|gaps| gaps.median),
        "p95_ms": gaps[(gaps.len() * 95).div_ceil(100) - 1],
        "max_ms": gaps.last(),
        "terms": outages.iter().map(|outage| outage.terms).sum::<u64>(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_p95_of_twenty_gaps_is_the_longest_but_one() {
        let outage = |ms| Outage {
            gaps: vec![Duration::ZERO, Duration::from_millis(ms)],
            terms: 1,
            others_cores: None,
        };
        let outages: Vec<Outage> = (1..=20).rev().map(outage).collect();
        let layout = "{p50_ms:.1} {p95_ms:.0} {max_ms:.0} {terms}";
        assert_eq!(figures(&outages, 1).text(layout), "10.5 19 20 20");
        assert_eq!(figures(&outages[..1], 1).text(layout), "20.0 20 20 1");
    }
}
