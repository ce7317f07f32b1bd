//! `fleet`: thousands of clients as users have them, each with a connection, sessions and locks of its own,
//! whose leader is killed. Says how many sessions and locks that cost, when the others were renewed again, and
//! how others outcome. The clients live in processes of their own, since each needs descriptors.
//!
//! The many are the holders; the workers are those that options and output call the others. This command does not
//! use the driver, because the client crate is what it puts to the test.

mod checkpoint;
mod child;
mod figures;
mod holders;
mod messages;
mod round;
mod shares;
mod workers;

pub(super) use child::run as run_child;
pub(super) use messages::Job;

use std::hint::black_box;
use std::thread;
use std::time::Duration;

use clap::Args;
use palisade_types::Time;
use palisade_types::limits::{TTL_MAX, TTL_MIN};
use rustix::time::{ClockId, clock_gettime};

use super::seconds;
use crate::cluster::Launch;
use crate::error::{BenchError, Result};
use figures::Round;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Clients, each with a connection of its own.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    clients: u32,
    /// Sessions of each client, each with a lock of its own.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    sessions_per_client: u32,
    /// Seconds a session outlives its last renewal.
    #[arg(long, default_value = "9", value_parser = seconds)]
    ttl: Duration,
    /// Times the leader of a fresh cluster is killed.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Starts the killed node again so many seconds after its end [default: it stays down].
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    restart_after: Option<Duration>,
    /// Threads that burn CPU throughout, for a busy machine.
    #[arg(long, value_name = "THREADS", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=1_000))]
    busy: u32,
    /// Gives the many clients only CPU time that nobody else wants, as a stand-in for hosts of their own.
    #[arg(long, conflicts_with = "busy")]
    clients_yield: bool,
    /// Sessions of others, with a connection each.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    others: u32,
    /// What others acquire a second, all together, begun when it is due.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Uses mutual TLS on all links.
    #[arg(long)]
    tls: bool,
    /// Prints one line of JSON instead of text.
    #[arg(long)]
    json: bool,
    /// With `--dir`, each round has a directory in there.
    #[command(flatten)]
    launch: Launch,
}

impl Options {
    /// All sessions that hold locks.
    fn sessions(&self) -> u64 {
        u64::from(self.clients) * u64::from(self.sessions_per_client)
    }
}

/// Kills leaders, prints what that did, and fails if it cost anybody a session or a lock.
pub(super) fn run(options: &Options) -> Result<()> {
    if !(TTL_MIN..=TTL_MAX).contains(&options.ttl) {
        return Err(BenchError::Usage("a TTL lies between 0.5 s and an hour".to_owned()));
    }
    let shares = shares::divide(options.clients, crate::process::descriptors()?, shares::cpus())?;
    if shares::strains_ports(options.clients) {
        eprintln!(
            "palisade-bench: so many clients on one address leave few local ports free, and looking for one then takes \
             most of their time: widen net.ipv4.ip_local_port_range, best in a network namespace of its own"
        );
    }
    for _ in 0..options.busy {
        thread::spawn(burn);
    }
    let mut rounds = Vec::new();
    for nth in 1..=options.rounds {
        let round = round::run(options, &shares, nth)?;
        if !options.json {
            println!("round {nth}: {}", round.text(options));
        }
        rounds.push(round);
    }
    println!(
        "{}",
        if options.json { figures::all(options, &rounds).to_string() } else { figures::summary(&rounds) }
    );
    let [sessions, locks] =
        [Round::sessions_lost, Round::locks_lost].map(|lost| rounds.iter().map(lost).sum::<u64>());
    if sessions + locks > 0 {
        let all = u64::from(options.rounds) * (options.sessions() + u64::from(options.others));
        return Err(BenchError::SessionsLost { sessions, locks, all });
    }
    Ok(())
}

/// Uses a CPU until the process ends.
fn burn() {
    let mut n = 0_u64;
    loop {
        n = black_box(n.wrapping_add(1));
    }
}

/// CLOCK_BOOTTIME, by which clients tell how far their leases reach, and which all processes share.
fn now() -> Time {
    let t = clock_gettime(ClockId::Boottime);
    // Both parts are positive: the origin is the boot.
    Time(t.tv_sec.unsigned_abs() * 1_000_000_000 + t.tv_nsec.unsigned_abs())
}
