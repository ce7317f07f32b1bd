//! Many watchers of one key at one proxy.

use std::time::Instant;

use clap::Args;
use serde_json::json;
use tokio::task::JoinSet;

use super::caller::Caller;
use super::gather;
use super::proxy::Proxy;
use crate::cluster::Cluster;
use crate::error::{BenchError, Result};
use crate::measure::histogram;
use crate::process::resident_mb;
use crate::report::{Report, quantile_ms, report};

pub(super) const LAYOUT: &str = "{watchers} watchers are {upstream_watches} at the nodes; from a put until the last has \
    it: median {p50_ms:ms}; each delivery costs the proxy {proxy_us:.1} us; the proxy has {proxy_mb:.0} MB";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Watchers, each with a connection.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    watchers: u32,
    /// Changes of the key, each when all have the one before.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    changes: u32,
}

pub(super) async fn run(cluster: &mut Cluster, options: &Options) -> Result<Report> {
    cluster.start_all()?;
    let (proxy, mut joining) = (Proxy::start(cluster)?, JoinSet::new());
    for _ in 0..options.watchers {
        let mut caller = Caller::connect(&proxy.address).await?;
        joining.spawn(async move {
            caller.stream("/v1/watch", r#"{"key": "watched"}"#).await?;
            read_until(caller, "event: listed".to_owned()).await
        });
    }
    let (mut watchers, mut writer) = (gather(joining).await?, Caller::connect(&proxy.address).await?);
    let (session, before, mut micros) = (writer.open(300_000).await?, proxy.cpu_seconds(), Vec::new());
    for ticket in 1..=options.changes {
        let value = format!("value-{ticket}.");
        let reading = watchers.into_iter().map(|caller| read_until(caller, value.clone())).collect();
        let put = json!({ "session": session, "ticket": ticket, "key": "watched", "value": value });
        tokio::task::yield_now().await;
        let began = Instant::now();
        writer.call("/v1/keys/put", &put.to_string()).await?;
        watchers = gather(reading).await?;
        micros.push(began.elapsed().as_micros() as u64);
    }
    Ok(report! {
        "watchers": watchers.len(),
        "proxy_us": (proxy.cpu_seconds() - before) * 1e6 / f64::from(options.watchers * options.changes),
        "proxy_mb": resident_mb(proxy.pid()),
        "upstream_watches": (0..3).map(|node| cluster.metric(node, "palisade_watches")).sum::<Result<u64>>()?,
        "p50_ms": quantile_ms(&histogram(micros), 0.5),
    })
}

/// The proxy sends whole events in a chunk.
async fn read_until(mut caller: Caller, text: String) -> Result<Caller> {
    while let Some(chunk) = caller.chunk().await? {
        if chunk.contains(&text) {
            return Ok(caller);
        }
    }
    Err(BenchError::Protocol("a watch has ended".to_owned()))
}
