//! `idle`: sessions that only renew. Renewals never enter the log, so it must not grow.

use std::time::Duration;

use clap::Args;

use super::seconds;
use crate::cluster::Target;
use crate::cluster::running::Access;
use crate::driver::{Cohort, RenewalPlan, Scenario};
use crate::error::Result;
use crate::measure::metrics;
use crate::report::report;

/// Sessions a second that are opened and closed in a running cluster.
const SETUP_RATE: u64 = 2_000;

const LAYOUT: &str = "{sessions} sessions, TTL {ttl}, {duration}: {renewed} renewals acknowledged, \
    {refused} refused, {entries} log entries added";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Sessions.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    sessions: u32,
    /// Connections they share.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    connections: u32,
    /// Seconds a session outlives its last renewal; it is renewed three times as often.
    #[arg(long, default_value = "9", value_parser = seconds)]
    ttl: Duration,
    /// Seconds to watch the log for.
    #[arg(long, default_value = "30", value_parser = seconds)]
    duration: Duration,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    target: Target,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let holders = Cohort {
        ttl: options.ttl,
        renewal: Some(RenewalPlan { batch: 100, ..RenewalPlan::every(options.ttl / 3) }),
        owner: Some("idle"),
        ..Cohort::new(options.sessions, 0..options.connections)
    };
    let scenario = Scenario { holders, ..Scenario::default() };
    options.access.play(&options.target, scenario, SETUP_RATE, |driver, _| {
        let leader = driver.leader.address.clone();
        let last_index = || metrics::require(&leader, "palisade_last_index");
        // What the last open has left to do is done within a second.
        driver.run_for(Duration::from_secs(1))?;
        let (index, before) = (last_index()?, driver.totals());
        driver.run_for(options.duration)?;
        let report = report! {
            "sessions": options.sessions,
            "ttl": format!("{:?}", options.ttl),
            "duration": format!("{:?}", options.duration),
            "renewed": driver.totals().renewed - before.renewed,
            "refused": driver.totals().renewals_refused,
            "entries": last_index()? - index,
        };
        println!("{}", report.text(LAYOUT));
        Ok(())
    })
}
