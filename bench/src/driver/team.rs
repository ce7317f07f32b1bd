//! Drivers that run side by side, each on a thread of its own, and count in one window.

use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use core_affinity::CoreId;

use super::{Driver, Pace, Scenario, Totals};
use crate::clock::{Clock, nanos};
use crate::error::{BenchError, Result};
use crate::measure::{Histogram, Meter, Monitor};

/// How often it is looked whether the run is over.
const LOOK: Duration = Duration::from_millis(50);

/// What one of them does, and where.
pub(crate) struct Generator {
    pub(crate) scenario: Scenario,
    /// Those of its shard.
    pub(crate) endpoints: Vec<String>,
    pub(crate) pace: Pace,
    pub(crate) cpu: Option<usize>,
}

/// What they found.
pub(crate) struct Team<T> {
    /// Of each generator, in their order.
    pub(crate) latencies: Vec<Histogram>,
    pub(crate) totals: Totals,
    pub(crate) observed: T,
}

impl<T: Send + 'static> Team<T> {
    /// Opens all sessions, runs, and closes them. `observe` begins whatever else is measured in the meters' window.
    pub(crate) fn run(
        generators: &[Generator],
        warmup: Duration,
        duration: Duration,
        observe: impl FnOnce(&[Meter], Clock) -> Monitor<T>,
    ) -> Result<Team<T>> {
        let clock = Clock::start();
        let (ends, observed) = thread::scope(|scope| {
            let (ready, readies) = mpsc::channel();
            let spawn = |it| {
                let (ready, (give, meters)) = (ready.clone(), mpsc::channel());
                (scope.spawn(move || Generator::run(it, clock, ready, &meters)), give)
            };
            let (threads, gives): (Vec<_>, Vec<_>) = generators.iter().map(spawn).unzip();
            drop(ready);
            let observed = (readies.iter().count() == threads.len()).then(|| {
                let begin = clock.now() + nanos(warmup);
                let meters: Vec<Meter> =
                    gives.iter().map(|_| Meter::new(begin..begin + nanos(duration))).collect();
                let monitor = observe(&meters, clock);
                gives.iter().zip(meters).for_each(|(give, meter)| drop(give.send(meter)));
                // One that fails ends the run early, and the monitor is not waited for.
                while !monitor.is_finished() && !threads.iter().any(|thread| thread.is_finished()) {
                    thread::sleep(LOOK);
                }
                monitor.is_finished().then(|| monitor.join())
            });
            drop(gives);
            let ends = threads.into_iter().map(|thread| thread.join().unwrap_or(Err(BenchError::Thread)));
            (ends.collect::<Vec<_>>(), observed.flatten())
        });
        let (found, failures): (Vec<_>, Vec<_>) = ends.into_iter().partition(Result::is_ok);
        // A broken promise of the service is reported before any other failure.
        let failures = failures.into_iter().filter_map(Result::err);
        if let Some(failure) = failures.min_by_key(|error| !matches!(error, BenchError::Violation(_))) {
            return Err(failure);
        }
        let (latencies, totals): (Vec<_>, Vec<_>) = found.into_iter().flatten().unzip();
        Ok(Team {
            latencies,
            totals: totals.into_iter().sum(),
            observed: observed.ok_or(BenchError::Thread)??,
        })
    }
}

impl Generator {
    /// Says when its sessions are open, and works until the end of the window of the meter that it is then given.
    fn run(&self, clock: Clock, ready: Sender<()>, meters: &Receiver<Meter>) -> Result<(Histogram, Totals)> {
        if let Some(id) = self.cpu.filter(|&id| !core_affinity::set_for_current(CoreId { id })) {
            return Err(BenchError::Usage(format!("a generator cannot be pinned to CPU {id}")));
        }
        let mut driver = Driver::start_at(clock, self.scenario.clone(), &self.endpoints)?;
        let _ = ready.send(());
        drop(ready);
        // The channel ends when the last sample is taken, or when another generator has failed.
        for meter in meters {
            let end = meter.window().end;
            driver.swap_meter(meter);
            driver.set_pace(self.pace);
            driver.run_until(end, |_| false)?;
        }
        let (latency, totals) = (driver.next_window().latency(), driver.totals());
        driver.close()?;
        if totals.ended > 0 && !self.scenario.survive {
            return Err(BenchError::Lost(format!("{} idle sessions ended", totals.ended)));
        }
        Ok((latency, totals))
    }
}
