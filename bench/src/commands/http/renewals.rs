//! What one renewal costs when each session has a connection of its own, as the clients have it.

use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use super::caller::Caller;
use super::proxy::Proxy;
use super::{gather, leader};
use crate::cluster::Cluster;
use crate::error::Result;
use crate::measure::cpu::total_seconds;
use crate::measure::histogram;
use crate::process::resident_mb;
use crate::report::{Report, quantile_ms, report};

pub(super) const LAYOUT: &str = "{callers} callers, {rate} renewals/s: p99 {p99_ms:ms}; each costs the proxy \
    {proxy_us:.1} us and the leader {leader_us:.1} us; the proxy has {proxy_mb:.0} MB";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Callers, each with a session and a connection.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    callers: u32,
    /// Renewals a second, of all together.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// Renewals of each caller that are measured.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    times: u32,
}

pub(super) async fn run(
    cluster: &mut Cluster,
    &Options { callers, rate, times }: &Options,
) -> Result<Report> {
    cluster.start_all()?;
    let (proxy, mut opening) = (Proxy::start(cluster)?, JoinSet::new());
    for _ in 0..callers {
        let mut caller = Caller::connect(&proxy.address).await?;
        opening.spawn(
            async move { Ok((json!({ "session": caller.open(300_000).await? }).to_string(), caller)) },
        );
    }
    let opened = gather(opening).await?;
    let (period, start, mut tasks) =
        (Duration::from_secs(callers.into()) / rate, Instant::now(), JoinSet::new());
    for (number, (body, mut caller)) in (0..).zip(opened) {
        tasks.spawn(async move {
            let mut micros = Vec::new();
            for time in 0..=times {
                let due = start + period * time + period * number / callers;
                sleep_until(due.into()).await;
                caller.call("/v1/sessions/renew", &body).await?;
                // The first goes into the log.
                micros.extend((time > 0).then(|| due.elapsed().as_micros() as u64));
            }
            Ok((micros, caller))
        });
    }
    let pid = cluster.pid(leader(cluster)?)?;
    sleep_until((start + period).into()).await;
    let before = [proxy.cpu_seconds(), total_seconds(&[pid])];
    let done = gather(tasks).await?;
    let each = 1e6 / f64::from(callers * times);
    Ok(report! {
        "callers": callers,
        "rate": rate,
        "proxy_us": (proxy.cpu_seconds() - before[0]) * each,
        "leader_us": (total_seconds(&[pid]) - before[1]) * each,
        "proxy_mb": resident_mb(proxy.pid()),
        "p99_ms": quantile_ms(&histogram(done.iter().flat_map(|(micros, _)| micros.iter().copied())), 0.99),
    })
}
