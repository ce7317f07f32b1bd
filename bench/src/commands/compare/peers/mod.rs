//! The peers that `compare` measures: their servers on loopback, and a module for each that does the same workloads
//! as Palisade's generator, through the client a Rust program would use.

mod arrivals;
mod etcd;
mod etcd_sustain;
mod etcd_watch;
mod failover;
mod install;
mod jit;
mod redis;
mod servers;
mod system;
mod watch;
mod window;
mod zookeeper;

use std::io;
use std::time::Duration;

pub(crate) use etcd_sustain::sustain_etcd;
pub(super) use system::find;

use crate::commands::load::Workload;
use crate::error::BenchError;
use crate::keys::{NEW_KEY_BYTES, NewKeys};

/// How often an idle session is renewed: as by Palisade's client, three times in its TTL of 30 s.
const RENEW_EVERY: Duration = Duration::from_secs(10);

/// Why a peer could not be measured.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error("etcd: {0}")]
    Etcd(#[from] etcd_client::Error),
    #[error("ZooKeeper: {0}")]
    ZooKeeper(#[from] zookeeper_client::Error),
    #[error("socket: {0}")]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Host(#[from] BenchError),
    #[error("unexpected answer: {0}")]
    Answer(String),
    #[error("not ready in {seconds} s: {last}\n{log}")]
    NotReady { seconds: u64, last: String, log: String },
    #[error("a task of the generator panicked")]
    Task,
    #[error("{0} has no such workload")]
    NoSuchWorkload(&'static str),
}

/// The keys of one caller below a name, if the workload has new keys.
fn new_keys(workload: &Workload, name: &str) -> Result<Option<NewKeys>, BenchError> {
    workload.new_keys.then(|| NewKeys::new(&format!("{name}/"), NEW_KEY_BYTES)).transpose()
}

/// A prefix for keys that no other run has.
fn fresh_name() -> Result<String, PeerError> {
    Ok(format!("bench-{:08x}", crate::wire::random()? as u32))
}
