//! A client on a thread of its own, and the gaps between its successes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use crate::error::{BenchError, Result};
use crate::idlers::one_thread;
use crate::process::poll;

/// Between two cycles, so that the probes leave the CPUs to the nodes. Every gap includes it.
const PAUSE: Duration = Duration::from_millis(2);
/// So many successes show that a client is served again. The first few may have been under way before the fault.
const SERVED: u32 = 20;
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Record {
    last: Option<Instant>,
    longest: Duration,
    beats: u32,
    failure: Option<String>,
}

/// Where a client notes its successes.
#[derive(Clone, Default)]
pub(crate) struct Pulse(Arc<Mutex<Record>>);

impl Pulse {
    fn record(&self) -> MutexGuard<'_, Record> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a success.
    pub(crate) fn beat(&self) {
        self.beat_at(Instant::now());
    }

    fn beat_at(&self, now: Instant) {
        let mut record = self.record();
        let gap = record.last.replace(now).map_or(Duration::ZERO, |last| now - last);
        record.longest = record.longest.max(gap);
        record.beats += 1;
    }

    /// Notes a grant, and holds it for a moment.
    pub(crate) async fn granted(&self) {
        self.beat();
        tokio::time::sleep(PAUSE).await;
    }
}

/// Dropping it ends the client.
pub(crate) struct Probe {
    name: &'static str,
    pulse: Pulse,
    _running: oneshot::Sender<()>,
}

impl Probe {
    /// Starts work that goes on for ever unless it fails, and waits until it is served.
    pub(crate) fn start<E: ToString>(
        name: &'static str,
        work: impl AsyncFnOnce(Pulse) -> Result<(), E> + Send + 'static,
    ) -> Result<Probe> {
        let runtime = one_thread()?;
        let (_running, dropped) = oneshot::channel();
        let probe = Probe { name, pulse: Pulse::default(), _running };
        let pulse = probe.pulse.clone();
        thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    end = work(pulse.clone()) => pulse.record().failure = end.err().map(|e| e.to_string()),
                    _ = dropped => {}
                }
            });
        });
        probe.longest_gap().map(|_| probe)
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// Begins a new count. The gap that is open stays so.
    pub(crate) fn forget(&self) {
        let mut record = self.pulse.record();
        (record.longest, record.beats) = (Duration::ZERO, 0);
    }

    /// Waits until the client is served, and returns the longest gap of this count.
    pub(crate) fn longest_gap(&self) -> Result<Duration> {
        let outcome = poll(PATIENCE, POLL, || {
            let record = self.pulse.record();
            record.failure.clone().map(Err).or((record.beats >= SERVED).then_some(Ok(record.longest)))
        });
        let outcome = outcome.unwrap_or_else(|| Err(format!("not served for {PATIENCE:?}")));
        outcome.map_err(|why| BenchError::Clients(format!("{}: {why}", self.name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_that_began_before_the_count_belongs_to_it_and_one_that_had_ended_does_not() {
        let probe = Probe { name: "", pulse: Pulse::default(), _running: oneshot::channel().0 };
        let start = Instant::now();
        let beat = |ms| probe.pulse.beat_at(start + Duration::from_millis(ms));
        [0, 900].into_iter().for_each(beat);
        probe.forget();
        (1_000..).take(SERVED as usize).for_each(beat);
        assert_eq!(probe.longest_gap().unwrap(), Duration::from_millis(100));
    }

    #[test]
    fn a_client_that_fails_is_named_with_its_reason() {
        let failed = Probe::start("it", async |_| Err("no way")).map(drop).unwrap_err();
        assert!(failed.to_string().ends_with("it: no way"), "{failed}");
    }
}
