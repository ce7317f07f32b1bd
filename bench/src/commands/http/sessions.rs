//! Very many sessions, each list of a thousand renewed at a third of the TTL, and a leader that is killed under them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

use super::caller::Caller;
use super::proxy::Proxy;
use super::{gather, leader};
use crate::cluster::Cluster;
use crate::error::{BenchError, Result};
use crate::measure::cpu::total_seconds;
use crate::process::resident_mb;
use crate::report::{Report, report};

pub(super) const LAYOUT: &str = "{sessions} sessions, {renewals_per_second:.0} renewals/s in lists: the leader takes \
    {leader_cores:.3} cores and {leader_mb:.0} MB, the proxy {proxy_cores:.3} cores\n\
    the leader is killed: {lost} lost, {live} live; the least that was left of a lease: {least_left_s:.1} s";

const LIST: u32 = 1_000;
const TTL: Duration = Duration::from_secs(30);
const PERIOD: Duration = Duration::from_secs(10);
/// A caller stops believing so long before its lease ends.
const MARGIN: Duration = Duration::from_secs(1);
/// Connections that open sessions.
const OPENERS: u32 = 500;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Sessions, in thousands.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    thousands: u32,
}

#[derive(Default)]
struct Tally {
    renewed: AtomicU64,
    lost: AtomicU64,
    /// The most that any lease had run when its renewal was answered.
    oldest_ms: AtomicU64,
}

pub(super) async fn run(cluster: &mut Cluster, options: &Options) -> Result<Report> {
    let sessions = options.thousands * LIST;
    cluster.start_all()?;
    raise_limits(cluster, sessions)?;
    let (proxy, tally, mut lists) = (Proxy::start(cluster)?, Arc::new(Tally::default()), JoinSet::new());
    let (began, mut openers) = (Instant::now(), Vec::new());
    for _ in 0..OPENERS {
        openers.push(Caller::connect(&proxy.address).await?);
    }
    for list in 0..options.thousands {
        let since = Instant::now();
        let body = open_list(&mut openers).await?;
        let phase = began + PERIOD * list / options.thousands;
        lists.spawn(keep(Caller::connect(&proxy.address).await?, body, since, phase, Arc::clone(&tally)));
    }
    // The first renewal of each session goes into the log.
    sleep(PERIOD + MARGIN).await;

    let node = leader(cluster)?;
    let pid = cluster.pid(node)?;
    let used = || [total_seconds(&[pid]), proxy.cpu_seconds(), tally.renewed.load(Relaxed) as f64];
    let before = used();
    sleep(2 * PERIOD).await;
    let after = used();
    let [leader_cores, proxy_cores, rate] =
        [0, 1, 2].map(|n| (after[n] - before[n]) / (2 * PERIOD).as_secs_f64());
    let leader_mb = resident_mb(pid);

    cluster.kill(node);
    // By then the next leader has ended every session that has not reached it.
    sleep(TTL + PERIOD).await;
    if let Some(Ok(Err(error))) = lists.try_join_next() {
        return Err(error);
    }
    Ok(report! {
        "sessions": sessions,
        "renewals_per_second": rate,
        "leader_cores": leader_cores,
        "leader_mb": leader_mb,
        "proxy_cores": proxy_cores,
        "lost": tally.lost.load(Relaxed),
        "live": cluster.metric(leader(cluster)?, "palisade_sessions")?,
        "least_left_s": TTL.as_secs_f64() - tally.oldest_ms.load(Relaxed) as f64 / 1e3,
    })
}

fn raise_limits(cluster: &Cluster, sessions: u32) -> Result<()> {
    let limits = [format!("sessions={sessions}"), "state-bytes=8GiB".to_owned()];
    let output = cluster.command().args(["limits", "set"]).args(limits).output();
    let output = output.map_err(|e| BenchError::io("palisade limits", e))?;
    let why = || BenchError::Cluster(String::from_utf8_lossy(&output.stderr).into_owned());
    output.status.success().then_some(()).ok_or_else(why)
}

/// Opens a list of sessions, and returns the body that renews them.
async fn open_list(openers: &mut Vec<Caller>) -> Result<String> {
    let mut tasks = JoinSet::new();
    for mut caller in openers.drain(..) {
        tasks.spawn(async move {
            let mut sessions = Vec::new();
            for _ in 0..LIST / OPENERS {
                sessions.push(caller.open(TTL.as_millis() as u32).await?);
            }
            Ok((caller, sessions))
        });
    }
    let sessions: Vec<Vec<String>>;
    (*openers, sessions) = gather(tasks).await?.into_iter().unzip();
    Ok(json!({ "sessions": sessions.concat() }).to_string())
}

/// Renews a list once in each period, and counts its lease from the sending side, until it is lost.
async fn keep(
    mut caller: Caller,
    body: String,
    mut since: Instant,
    mut due: Instant,
    tally: Arc<Tally>,
) -> Result<()> {
    let lost = loop {
        while due <= since {
            due += PERIOD;
        }
        sleep_until(due.into()).await;
        let sent = Instant::now();
        let (status, answer) = caller.post("/v1/sessions/renew-many", &body).await?;
        let age = since.elapsed();
        tally.oldest_ms.fetch_max(age.as_millis() as u64, Relaxed);
        let failed =
            serde_json::from_str::<Value>(&answer).ok().and_then(|all| Some(all["failed"].as_array()?.len()));
        match (status, failed) {
            _ if age >= TTL - MARGIN => break LIST.into(),
            (200, Some(0)) => {
                tally.renewed.fetch_add(LIST.into(), Relaxed);
                since = sent;
            }
            (200, Some(failed)) => break failed as u64,
            (429 | 503, _) => sleep(Duration::from_millis(100)).await,
            _ => return Err(BenchError::Protocol(format!("{status} {answer}"))),
        }
    };
    tally.lost.fetch_add(lost, Relaxed);
    Ok(())
}
