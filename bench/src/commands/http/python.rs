//! Works with the Python client: one thread's cycle beside Rust's, and the hand-over after a crash.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use clap::Args;
use palisade_client::ClientConfig;
use palisade_client::blocking::Client;
use serde_json::json;

use super::caller::Caller;
use super::proxy::Proxy;
use crate::cluster::Cluster;
use crate::error::{BenchError, Result};
use crate::measure::histogram;
use crate::process::Process;
use crate::report::{Report, Spread, latency_ms, report};

const CYCLES: usize = 300;
const SOLO: &str = "a cycle of one thread, medians of {rounds} rounds: Python {python_ms:ms}, Rust {rust_ms:ms}, \
    ratio {ratio:.2} ({ratio_min:.2} to {ratio_max:.2})";
const TIED: &str =
    "from SIGKILL to the grant at another proxy, {acquires} times: median {p50_ms:ms}, worst {max_ms:ms}";

/// For each number that it reads, it prints the median seconds of so many cycles.
const CYCLER: &str = "
import palisade, statistics, sys, time
def cycle():
    began = time.perf_counter()
    with palisade.lock('python', resource='db/python'):
        pass
    return time.perf_counter() - began
for line in sys.stdin:
    print(statistics.median(cycle() for _ in range(int(line))), flush=True)
";
const HOLDER: &str = "
import palisade, sys
with palisade.Client(ttl=30, tied=True).lock('tied', resource='db/tied'):
    print('held', flush=True)
    sys.stdin.read()
";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// An interpreter that can import palisade.
    #[arg(long, value_name = "PATH", default_value = "python3")]
    python: PathBuf,
    /// Rounds of 300 cycles in each language, or crashes.
    #[arg(long, default_value_t = 25, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    rounds: u32,
}

impl Options {
    fn start(&self, script: &str, url: &str) -> Result<Process> {
        Process::piped(Command::new(&self.python).args(["-c", script]).env("PALISADE_URL", url))
    }
}

pub(super) fn solo(cluster: &mut Cluster, options: &Options) -> Result<(Report, &'static str)> {
    cluster.start_all()?;
    let proxy = Proxy::start(cluster)?;
    let mut python = options.start(CYCLER, &format!("http://{}", proxy.address))?;
    let mut config = ClientConfig::new(cluster.endpoints());
    config.reads_environment = false;
    let client = Client::connect(config).map_err(failed)?;
    let session = client.session().open().map_err(failed)?;
    let cycle = |_| {
        let began = Instant::now();
        session.fenced("rust", "db/rust").acquire().map_err(failed)?.release().map_err(failed)?;
        Ok(began.elapsed().as_secs_f64())
    };
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        python.write_line(&CYCLES.to_string())?;
        let theirs: f64 = python.read_line()?.parse().map_err(failed)?;
        let times = (0..CYCLES).map(cycle).collect::<Result<Vec<_>>>()?;
        let ours = Spread::of(times).map_or(f64::NAN, |spread| spread.median);
        rounds.push(report! { "python_ms": theirs * 1e3, "rust_ms": ours * 1e3, "ratio": theirs / ours });
    }
    let (min, max) = Spread::over(&rounds, "ratio").map(|ratios| (ratios.min, ratios.max)).unzip();
    let all = report! { "rounds": options.rounds, "ratio_min": min, "ratio_max": max };
    Ok((Report::medians(&rounds).and(all), SOLO))
}

pub(super) async fn tied(cluster: &mut Cluster, options: &Options) -> Result<(Report, &'static str)> {
    cluster.start_all()?;
    let (holders, waiters) = (Proxy::local(cluster)?, Proxy::start(cluster)?);
    let mut waiter = Caller::connect(&waiters.address).await?;
    let (session, mut micros) = (waiter.open(300_000).await?, Vec::new());
    for ticket in 1..=options.rounds {
        let mut holder = options.start(HOLDER, &holders.address)?;
        holder.read_line()?;
        let claim = json!({ "session": session, "ticket": ticket, "key": "tied", "resource": "db/tied", "wait_ms": 60_000 });
        let claim = claim.to_string();
        let (granted, killed) = tokio::join!(waiter.call("/v1/locks/acquire", &claim), async {
            // Until the waiter is in the queue.
            tokio::time::sleep(Duration::from_millis(100)).await;
            let killed = Instant::now();
            drop(holder);
            killed
        });
        micros.push(granted.map(|_| killed.elapsed().as_micros() as u64)?);
        waiter.call("/v1/release", &json!({ "session": session, "ticket": ticket }).to_string()).await?;
    }
    Ok((latency_ms(&histogram(micros)), TIED))
}

fn failed(error: impl ToString) -> BenchError {
    BenchError::Clients(error.to_string())
}
