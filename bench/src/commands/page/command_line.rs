//! The time that a command takes from its start to its end. Each executable has a cluster of its own kind.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::journal::Journal;
use super::{OLD, Options};
use crate::cluster::others::{ETCD, ETCDCTL, etcd_nodes};
use crate::cluster::{Cluster, DataDir, Launch, READY_TIME};
use crate::commands::compare::{PALISADE, Peer};
use crate::error::{BenchError, Result};
use crate::idlers::Idlers;
use crate::process::{Process, poll};
use crate::report::report;
use crate::turns::{Order, turns};

/// How often a command runs for each round.
const RUNS: u32 = 10;
/// Between the ports of the two clusters.
const PORTS: u16 = 10;
const POLL: Duration = Duration::from_millis(100);

/// The work, the system, and its command.
type Timed = (&'static str, &'static str, Command);

pub(super) fn measure(options: &Options, journal: &mut Journal) -> Result<()> {
    let dir = DataDir::claim(options.stage.dir.as_deref())?;
    let dirs = [PALISADE, OLD, "etcd"].map(|name| dir.below(&format!("lock-{}-{name}", std::process::id())));
    let ours = options.cli.clone().map_or_else(|| options.stage.launch().program(), Ok)?;
    let old = options.old_cli.clone().or_else(|| options.against.clone());
    let (mut timed, mut running) = (Vec::<Timed>::new(), Vec::new());
    for (n, (system, program)) in (0..).zip([(PALISADE, Some(ours)), (OLD, old)]) {
        let Some(program) = program else { continue };
        let launch = Launch::plain(Some(program), options.stage.port.saturating_add(n * PORTS));
        let mut cluster =
            Cluster::format(3, &Launch { dir: Some(dirs[usize::from(n)].path().into()), ..launch }, false)?;
        cluster.start_all()?;
        for (work, words) in [("lock", "lock --advisory k -- true"), ("version", "--version")] {
            let mut command = cluster.command();
            command.args(words.split(' '));
            timed.push((work, system, command));
        }
        running.push((Idlers::of_palisade(options.stage.idle, &cluster.endpoints())?, cluster));
    }
    let peers = options.stage.peers_dir.as_ref().filter(|_| options.stage.peers.contains(&Peer::Etcd));
    let mut servers = Vec::new();
    match peers
        .filter(|peers| peers.join(ETCDCTL).is_file())
        .map(|peers| etcd(peers, dirs[2].path(), &mut servers))
    {
        Some(Ok(command)) => timed.push(("lock", Peer::Etcd.name(), command)),
        Some(Err(error)) => journal.fail("etcdctl", error)?,
        None => println!("skipped: etcdctl"),
    }
    // The first run of each reads its executable from the disk. Nothing is written before the last has ended.
    let mut lines = Vec::new();
    for (round, n) in turns(timed.len(), 1 + options.rounds * RUNS, Order::Rotated) {
        let (work, system, command) = &mut timed[n];
        let line = report! { "work": work, "system": system, "round": round - 1, "ms": time(command)? };
        lines.extend((round > 1).then_some(line));
    }
    lines.into_iter().try_for_each(|line| journal.add(line))
}

/// Starts three nodes, and returns the command that takes a lock there.
fn etcd(peers: &Path, dir: &Path, servers: &mut Vec<Process>) -> Result<Command> {
    std::fs::create_dir_all(dir).map_err(|e| BenchError::io(dir.display(), e))?;
    let mut endpoints = Vec::new();
    for (mut command, port) in etcd_nodes(&peers.join(ETCD), dir, false)? {
        servers.push(Process::logged(&mut command, &dir.join("log"))?);
        endpoints.push(format!("127.0.0.1:{port}"));
    }
    let etcdctl = |words: &str| {
        let mut command = Command::new(peers.join(ETCDCTL));
        command.args(["--endpoints", &endpoints.join(",")]).args(words.split(' '));
        command
    };
    // It would wait for a lock for ever, but not for this.
    let ready = poll(READY_TIME, POLL, || time(&mut etcdctl("endpoint health")).ok());
    ready.map(|_| etcdctl("lock k true")).ok_or_else(|| BenchError::NoLeader(endpoints.clone()))
}

/// In milliseconds.
fn time(command: &mut Command) -> Result<f64> {
    let began = Instant::now();
    let output = command
        .stdin(Stdio::null())
        .output()
        .map_err(|e| BenchError::io(command.get_program().display(), e))?;
    let ms = began.elapsed().as_secs_f64() * 1e3;
    let why =
        || format!("{command:?}, {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    output.status.success().then_some(ms).ok_or_else(|| BenchError::Clients(why()))
}
