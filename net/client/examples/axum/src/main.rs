//! A bank that books one entry at a time for each account, across all hosts, and writes a daily report once.
//!
//! Set `DATABASE_URL` and `PORT`, and run `cargo run`. The standard `OTEL_*` variables say where the telemetry goes.

mod bank;
mod telemetry;

use std::env::var;
use std::time::Duration;

use axum_tracing_opentelemetry::middleware::OtelAxumLayer;
use palisade_client::{Client, ClientConfig};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let telemetry = telemetry::start()?;
    let mut config = ClientConfig::from_env()?;
    config.ttl = var("LOCK_TTL").ok().map(|ttl| ttl.parse()).transpose()?.map(Duration::from_secs);
    let locks = Client::connect(config)?;

    let routes = bank::Bank::new(locks.clone())?.routes().layer(OtelAxumLayer::default());
    let mut terminate = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind(("127.0.0.1", var("PORT")?.parse()?)).await?;
    axum::serve(listener, routes).with_graceful_shutdown(async move { _ = terminate.recv().await }).await?;

    let closed = locks.close().await;
    telemetry.flush()?;
    Ok(closed?)
}
