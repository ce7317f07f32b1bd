//! `record`: the standard workloads on a cluster of this commit, as one line of JSON in a file that Git ignores.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::load::{self, Workload};
use crate::cluster::Launch;
use crate::driver::Mix;
use crate::error::{BenchError, Result};
use crate::report::{Report, commit, host, report};

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The file the line is added to.
    #[arg(long, value_name = "FILE", default_value = "bench/history/measured.jsonl")]
    file: PathBuf,
    /// Times each workload is measured; the median by rate is kept.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// How many nodes.
    #[arg(long, default_value_t = 3)]
    nodes: u32,
    /// The server's executable [default: palisade beside this one].
    #[arg(long, value_name = "PATH")]
    palisade: Option<PathBuf>,
    /// Node i listens on this port plus i.
    #[arg(long, default_value_t = 7900)]
    port: u16,
}

/// Name, mix, sessions, connections, rate.
const STANDARD: [(&str, Mix, u32, u32, Option<u64>); 9] = [
    ("cycle-1000x4", Mix::Cycle, 1000, 4, None),
    ("cycle-1000x4-at-50k", Mix::Cycle, 1000, 4, Some(50_000)),
    ("cycle-1000x4-at-100k", Mix::Cycle, 1000, 4, Some(100_000)),
    ("cycle-1000", Mix::Cycle, 1000, 1000, None),
    ("cycle-64", Mix::Cycle, 64, 64, None),
    ("contend-32", Mix::Contend, 32, 32, None),
    ("read-256", Mix::Read, 256, 256, None),
    ("read-256x4", Mix::Read, 256, 4, None),
    ("solo", Mix::Cycle, 1, 1, None),
];

/// What is kept of a measurement.
const KEPT: [&str; 7] = [
    "operations_per_s",
    "p50_us",
    "p99_us",
    "server_cpu_us_per_op",
    "client_cpu_us_per_op",
    "fsyncs_per_op",
    "others_cores",
];

pub(super) fn run(options: &Options) -> Result<()> {
    let (warmup, duration) = (Duration::from_secs(2), Duration::from_secs(options.seconds.max(1)));
    let mut works = report! {};
    for (name, mix, sessions, connections, rate) in STANDARD {
        let mut load =
            load::Options::of(&Workload::new(mix, sessions, connections, warmup, duration), &[], &[]);
        load.rate = rate;
        load.target.nodes = Some(options.nodes);
        load.target.launch = Launch::plain(options.palisade.clone(), options.port);
        let rounds = (0..options.rounds.max(1)).map(|_| Ok(load::measure(&load)?.1));
        let median =
            Report::median_round(&rounds.collect::<Result<Vec<_>>>()?, "operations_per_s").only(&KEPT);
        eprintln!("{name}: {median}");
        works = works.and(report! { name: median });
    }
    let line = commit().and(report! {
        "nodes": options.nodes,
        "rounds": options.rounds,
        "host": host(),
        "works": works,
    });
    let append = || {
        options.file.parent().map_or(Ok(()), fs::create_dir_all)?;
        writeln!(OpenOptions::new().append(true).create(true).open(&options.file)?, "{line}")
    };
    append().map_err(|e| BenchError::io(options.file.display(), e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workloads_have_names_of_their_own() {
        let names: std::collections::BTreeSet<_> = STANDARD.iter().map(|standard| standard.0).collect();
        assert_eq!(names.len(), STANDARD.len());
    }
}
