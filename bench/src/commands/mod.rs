//! The subcommands, each in the module of its name.
//!
//! A new workload on the wire is a [`Scenario`](crate::driver::Scenario) and a script of phases: `idle` is the
//! shortest. A new kind of operation is a [`Mix`](crate::driver::Mix), and a new system to compare with is a
//! module of `compare/peers`.

mod compare;
mod deaths;
mod fleet;
mod http;
mod idle;
mod load;
mod page;
mod shards;
mod sustain;
mod teams;
mod watch;

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;

use crate::error::Result;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Puts a cluster under load and says what it did.
    Load(load::Options),
    /// Measures Palisade and its peers beside each other on this machine.
    Compare(compare::Options),
    /// Plots the latency of Palisade and its peers against the offered rate.
    Curve(compare::curve::Options),
    /// Checks whether a cluster sustains a workload within a latency goal, and says what limits it.
    Sustain(sustain::Options),
    /// Measures all that the benchmarks page shows, and writes its tables and its chart.
    Page(page::Options),
    /// Measures what shards gain and cost: two on two CPUs, idle ones, one rate on 1, 2 and 4, backups, and a host's death.
    Shards(shards::Options),
    /// Lets one of ten teams have each kind of bug during a failover, and says how the others fare.
    Teams(teams::Options),
    /// Watches a running cluster many times over and says what was told, and how far apart.
    Watch(watch::Options),
    /// Reports thousands of sessions dead at once, and says how others fare meanwhile.
    Deaths(deaths::Options),
    /// Opens sessions that only renew, and says by how much the log grew meanwhile.
    Idle(idle::Options),
    /// Kills the leader under thousands of clients, and says what became of their sessions and locks.
    Fleet(fleet::Options),
    /// A process of clients: how `fleet` starts them.
    #[command(hide = true)]
    FleetPart {
        /// What they do.
        job: fleet::Job,
        /// Their directory of credentials, for TLS.
        credentials: Option<PathBuf>,
    },
    /// Measures the HTTP API: cycles, Python, a million sessions, renewals, watchers, tied sessions.
    Http(http::Options),
}

impl Command {
    pub(crate) fn run(&self) -> Result<()> {
        match self {
            Command::Load(options) => load::run(options),
            Command::Compare(options) => compare::run(options),
            Command::Curve(options) => compare::curve::run(options),
            Command::Sustain(options) => sustain::run(options),
            Command::Page(options) => page::run(options),
            Command::Shards(options) => shards::run(options),
            Command::Teams(options) => teams::run(options),
            Command::Watch(options) => watch::run(options),
            Command::Deaths(options) => deaths::run(options),
            Command::Idle(options) => idle::run(options),
            Command::Fleet(options) => fleet::run(options),
            Command::FleetPart { job, credentials } => fleet::run_child(job, credentials.as_deref()),
            Command::Http(options) => http::run(options),
        }
    }
}

/// Parses an option that is a number of seconds.
fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "not a number of seconds".to_owned())?;
    Duration::try_from_secs_f64(seconds).map_err(|e| e.to_string())
}

/// Parses the seconds in which operations are counted.
fn counted_seconds(text: &str) -> Result<Duration, String> {
    Some(seconds(text)?)
        .filter(|time| !time.is_zero())
        .ok_or_else(|| "nothing is counted in no time".to_owned())
}
