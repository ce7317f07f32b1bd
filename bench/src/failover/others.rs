//! A few sessions that acquire and release beside the many, each acquire begun when it is due, whatever became
//! of those before it.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use palisade_client::{AcquireError, CallError, Client, Guard, Session};
use palisade_types::Time;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::messages::{Fared, Others};
use super::now;
use super::part::{Over, READY};
use crate::error::BenchError;
use crate::tls;

/// How long what is under way at the end may still take.
const LAST: Duration = Duration::from_secs(10);
/// Before another try.
const PAUSE: Duration = Duration::from_millis(50);

/// Acquires and releases at the rate until the run is over, and says how long acquires took.
pub(super) async fn run(job: &Others, over: Over) -> Result<Fared, BenchError> {
    let mut workers = Vec::new();
    for _ in 0..job.sessions {
        let worker = Arc::new(Worker::start(job)?);
        worker.session().await.map_err(|e| BenchError::Clients(e.to_string()))?;
        workers.push(worker);
    }
    println!("{READY}");
    let (from, start) = (now(), Instant::now());
    let due = |n: usize| Duration::from_secs(n as u64) / job.rate;
    let mut over = pin!(over.wait());
    let mut acquires = Vec::new();
    let moments = loop {
        let n = acquires.len();
        tokio::select! {
            biased;
            moments = &mut over => break moments?,
            () = sleep_until(start + due(n)) => {}
        }
        let worker = workers[n % workers.len()].clone();
        acquires.push(tokio::spawn(async move { worker.acquire(format!("other/{n}")).await }));
    };
    let (mut fared, last) = (Fared::default(), Instant::now() + LAST);
    // When each client had its first grant from the new leader.
    let mut connected = vec![Time::FAR; workers.len()];
    for (n, acquire) in acquires.into_iter().enumerate() {
        let due = from + due(n);
        let granted = match timeout_at(last, acquire).await {
            Ok(granted) => granted.map_err(|_| BenchError::Thread)?,
            Err(_) => {
                fared.unanswered += 1;
                now()
            }
        };
        let us = u64::try_from(granted.since(due).as_micros()).unwrap_or(u64::MAX);
        fared.count(due.0, us, &moments);
        if (moments.gone..moments.back).contains(&due.0) {
            let connected = &mut connected[n % workers.len()];
            fared.meanwhile.extend((*connected <= due).then_some(us));
            *connected = granted.min(*connected);
        }
    }
    fared.sessions_lost = workers.iter().map(|worker| worker.lost.load(Ordering::Relaxed)).sum();
    Ok(fared)
}

/// A client that always has a session: another when one is lost.
struct Worker {
    client: Client,
    ttl: Duration,
    session: Mutex<Option<Session>>,
    lost: AtomicU64,
}

impl Worker {
    fn start(job: &Others) -> Result<Worker, BenchError> {
        let client = tls::client(&job.endpoints);
        Ok(Worker {
            client: client.map_err(|e| BenchError::Clients(e.to_string()))?,
            ttl: Duration::from_millis(job.ttl_ms),
            session: Mutex::new(None),
            lost: AtomicU64::new(0),
        })
    }

    async fn session(&self) -> Result<Session, CallError> {
        let mut own = self.session.lock().await;
        if let Some(session) = &*own {
            if session.is_valid() {
                return Ok(session.clone());
            }
            self.lost.fetch_add(1, Ordering::Relaxed);
            *own = None;
        }
        let opened = self.client.session().ttl(self.ttl).owner("other").open().await?;
        Ok(own.insert(opened).clone())
    }

    /// Acquires, however many tries that takes, and releases. Says when it was granted.
    async fn acquire(&self, key: String) -> Time {
        loop {
            if let Ok(guard) = self.try_once(&key).await {
                let granted = now();
                // Which releases it.
                drop(guard);
                return granted;
            }
            sleep(PAUSE).await;
        }
    }

    async fn try_once(&self, key: &str) -> Result<Guard, AcquireError> {
        self.session().await?.advisory(key).acquire().await
    }
}
