//! A few sessions that acquire and release beside the holders, each acquire begun when it is due, whatever became
//! of those before it.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use palisade_client::{AcquireError, CallError, Client, Guard, Session};
use palisade_types::Time;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::child::{EndOfRound, READY};
use super::messages::{WorkerJob, WorkerOutcome};
use super::now;
use crate::error::{BenchError, Result};
use crate::tls;

/// How long what is under way at the end may still take.
const DRAIN_TIME: Duration = Duration::from_secs(10);
/// Before another try.
const RETRY: Duration = Duration::from_millis(50);

/// Acquires and releases at the rate until the round is over, and says how long acquires took.
pub(super) async fn run(job: &WorkerJob, end: EndOfRound) -> Result<WorkerOutcome> {
    let mut workers = Vec::new();
    for _ in 0..job.sessions {
        let worker = Arc::new(Worker::start(job)?);
        worker.session().await.map_err(|e| BenchError::Clients(e.to_string()))?;
        workers.push(worker);
    }
    println!("{READY}");
    let (from, start) = (now(), Instant::now());
    let due = |n: usize| Duration::from_secs(n as u64) / job.rate;
    let mut end = pin!(end.wait());
    let mut acquires = Vec::new();
    let timeline = loop {
        let n = acquires.len();
        tokio::select! {
            biased;
            timeline = &mut end => break timeline?,
            () = sleep_until(start + due(n)) => {}
        }
        let worker = workers[n % workers.len()].clone();
        acquires.push(tokio::spawn(async move { worker.acquire(format!("other/{n}")).await }));
    };
    let (mut outcome, last) = (WorkerOutcome::default(), Instant::now() + DRAIN_TIME);
    // When each client had its first grant from the new leader.
    let mut connected = vec![Time::FAR; workers.len()];
    for (n, acquire) in acquires.into_iter().enumerate() {
        let due = from + due(n);
        let granted = match timeout_at(last, acquire).await {
            Ok(granted) => granted.map_err(|_| BenchError::Thread)?,
            Err(_) => {
                outcome.unanswered += 1;
                now()
            }
        };
        let us = u64::try_from(granted.since(due).as_micros()).unwrap_or(u64::MAX);
        outcome.count(due.0, us, &timeline);
        if (timeline.gone..timeline.back).contains(&due.0) {
            let connected = &mut connected[n % workers.len()];
            outcome.meanwhile.extend((*connected <= due).then_some(us));
            *connected = granted.min(*connected);
        }
    }
    outcome.sessions_lost = workers.iter().map(|worker| worker.lost.load(Ordering::Relaxed)).sum();
    Ok(outcome)
}

/// A client that always has a session: another when one is lost.
struct Worker {
    client: Client,
    ttl: Duration,
    session: Mutex<Option<Session>>,
    lost: AtomicU64,
}

impl Worker {
    fn start(job: &WorkerJob) -> Result<Worker> {
        let client = tls::client(&job.endpoints);
        Ok(Worker {
            client: client.map_err(|e| BenchError::Clients(e.to_string()))?,
            ttl: job.ttl,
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
                // That releases it.
                drop(guard);
                return granted;
            }
            sleep(RETRY).await;
        }
    }

    async fn try_once(&self, key: &str) -> Result<Guard, AcquireError> {
        self.session().await?.advisory(key).acquire().await
    }
}
