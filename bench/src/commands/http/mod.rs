//! `http`: what the HTTP API costs. Each work starts three nodes of its own, and is a module.

mod caller;
mod cycles;
mod etcd;
mod lock;
mod proxy;
mod python;
mod renewals;
mod sessions;
mod watchers;

use std::time::Duration;

use clap::{Args, Subcommand};

pub(super) use caller::Caller;
pub(super) use lock::Lock;
pub(super) use proxy::Proxy;

use crate::cluster::{Cluster, Launch, READY_TIME};
use crate::error::{BenchError, Result};
use crate::idlers::one_thread;
use crate::process::{descriptors, poll};
use crate::report::Report;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(subcommand)]
    work: Work,
    /// Prints one line of JSON instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    launch: Launch,
}

#[derive(Subcommand, Clone, Debug)]
enum Work {
    /// Acquires and releases fenced locks at the nodes' own HTTP ports, and the same at etcd's JSON gateway.
    Cycles(cycles::Options),
    /// Times the cycle of one Python thread, and that of one Rust thread.
    Python(python::Options),
    /// Kills Python processes whose sessions are tied, and times the hand-over of their lock.
    Tied(python::Options),
    /// Renews very many sessions in lists, and kills the leader.
    Sessions(sessions::Options),
    /// Renews sessions one by one, each on a connection of its own.
    Renewals(renewals::Options),
    /// Watches one key many times over.
    Watchers(watchers::Options),
}

pub(super) fn run(options: &Options) -> Result<()> {
    descriptors()?;
    let cluster = &mut Cluster::format(3, &options.launch, false)?;
    let runtime = one_thread()?;
    let (report, layout): (Report, &str) = match &options.work {
        Work::Cycles(options) => runtime.block_on(cycles::run(cluster, options))?,
        Work::Python(options) => python::solo(cluster, options)?,
        Work::Tied(options) => runtime.block_on(python::tied(cluster, options))?,
        Work::Sessions(options) => (runtime.block_on(sessions::run(cluster, options))?, sessions::LAYOUT),
        Work::Renewals(options) => (runtime.block_on(renewals::run(cluster, options))?, renewals::LAYOUT),
        Work::Watchers(options) => (runtime.block_on(watchers::run(cluster, options))?, watchers::LAYOUT),
    };
    println!("{}", if options.json { report.to_string() } else { report.text(layout) });
    Ok(())
}

/// The results of all tasks, or the first failure.
async fn gather<T: 'static>(mut tasks: tokio::task::JoinSet<Result<T>>) -> Result<Vec<T>> {
    let mut results = Vec::new();
    while let Some(result) = tasks.join_next().await {
        results.push(result.map_err(|_| BenchError::Thread)??);
    }
    Ok(results)
}

/// A node's metrics may say a moment later than its hello that it leads.
fn leader(cluster: &Cluster) -> Result<usize> {
    poll(READY_TIME, Duration::from_millis(10), || cluster.leader())
        .ok_or_else(|| BenchError::NoLeader(cluster.endpoints()))
}
