//! The part of a run that counts, and the tasks that work in it.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::PeerError;
use super::arrivals::Arrivals;
use crate::commands::load::Workload;
use crate::measure::Measured;
use crate::measure::cpu::Sampler;
use crate::measure::histogram;

/// How many sessions are opened or closed at once.
const AT_ONCE: usize = 64;

/// From when to when operations count.
#[derive(Clone)]
pub(crate) struct Window {
    begin: Instant,
    end: Instant,
    /// None in a closed loop.
    arrivals: Option<Arc<Arrivals>>,
}

impl Window {
    /// The window of a run that starts at once.
    pub(crate) fn of(workload: &Workload) -> Window {
        let begin = Instant::now() + workload.warmup;
        let end = begin + workload.duration;
        Window { begin, end, arrivals: workload.rate.map(|rate| Arrivals::start(rate, end)) }
    }
}

/// What one task saw. A task keeps its latencies as they are: a thousand histograms would be large.
pub(crate) struct Samples {
    window: Window,
    micros: Vec<u32>,
}

impl Samples {
    pub(crate) fn new(window: Window) -> Samples {
        Samples { window, micros: Vec::new() }
    }

    /// Whether another operation is to begin.
    pub(crate) fn is_open(&self) -> bool {
        Instant::now() < self.window.end
    }

    /// Waits until another cycle is to begin, and returns the time from which its latency counts.
    pub(crate) async fn next(&self) -> Option<Instant> {
        match &self.window.arrivals {
            Some(arrivals) => arrivals.next().await,
            None => self.try_next(),
        }
    }

    /// The same without waiting.
    pub(crate) fn try_next(&self) -> Option<Instant> {
        match &self.window.arrivals {
            Some(arrivals) => arrivals.try_next(),
            None => Some(Instant::now()).filter(|now| *now < self.window.end),
        }
    }

    /// Records an operation that has just ended.
    pub(crate) fn record(&mut self, asked: Instant) {
        let now = Instant::now();
        if now >= self.window.begin && now < self.window.end {
            let micros = now.duration_since(asked).as_micros();
            self.micros.push(u32::try_from(micros).unwrap_or(u32::MAX));
        }
    }
}

/// Takes the CPU time at both ends of the window, and then waits for the tasks.
pub(crate) async fn gather(
    workload: &Workload,
    window: Window,
    mut tasks: JoinSet<Result<Samples, PeerError>>,
    sampler: &Sampler,
) -> Result<Measured, PeerError> {
    tokio::time::sleep_until(window.begin.into()).await;
    let before = sampler.sample()?;
    tokio::time::sleep_until(window.end.into()).await;
    let usage = before.until(&sampler.sample()?);
    let mut micros = Vec::new();
    while let Some(joined) = tasks.join_next().await {
        micros.extend(joined.map_err(|_| PeerError::Task)??.micros);
    }
    let latency = histogram(micros.into_iter().map(u64::from));
    Ok(Measured { latency, seconds: workload.duration.as_secs_f64(), usage })
}

/// Runs the futures, a bounded number at a time. The results come in the order they end.
pub(crate) async fn in_batches<T, F>(futures: impl IntoIterator<Item = F>) -> Result<Vec<T>, PeerError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, PeerError>> + Send + 'static,
{
    let mut done = Vec::new();
    let mut tasks = JoinSet::new();
    for future in futures {
        if tasks.len() >= AT_ONCE
            && let Some(joined) = tasks.join_next().await
        {
            done.push(joined.map_err(|_| PeerError::Task)??);
        }
        tasks.spawn(future);
    }
    while let Some(joined) = tasks.join_next().await {
        done.push(joined.map_err(|_| PeerError::Task)??);
    }
    Ok(done)
}

/// How long a session must live without renewals: the whole run, and time to set it up.
pub(crate) fn lifetime(workload: &Workload) -> Duration {
    workload.warmup + workload.duration + Duration::from_secs(60)
}
