//! A peer's key changed at fixed times, and what its watchers receive: for peers what `watch --changes` is for
//! Palisade.

use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::PeerError;
use crate::clock::{Clock, Schedule};
use crate::measure::cpu::{Sampler, Usage};
use crate::measure::delivery::{Deliveries, WatchLoad, changes_in};

/// How long the last changes may take to arrive.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Shared by the tasks that receive and the one that changes the key.
pub(crate) struct Collector {
    clock: Clock,
    deliveries: Mutex<Deliveries>,
    completed: Notify,
}

/// Takes the key, or leaves it.
pub(crate) trait Writer {
    /// Makes the change of this number: even, the key is taken; odd, it is left.
    async fn change(&mut self, number: u64) -> Result<(), PeerError>;
}

impl Collector {
    pub(crate) fn new(watchers: u32) -> Arc<Collector> {
        let deliveries = Mutex::new(Deliveries::new(watchers, 0));
        Arc::new(Collector { clock: Clock::start(), deliveries, completed: Notify::new() })
    }

    /// A watcher has received the change of this number, just now.
    pub(crate) fn record(&self, number: u64) {
        let now = self.clock.now();
        let is_complete = self.with(|deliveries| {
            let before = deliveries.complete();
            deliveries.record(number, now);
            deliveries.complete() > before
        });
        if is_complete {
            self.completed.notify_one();
        }
    }

    /// Changes the key during the warm-up and then while it counts, and takes the CPU time from then until the last
    /// change has reached everybody. `receivers` are the watchers' tasks; none of them ends.
    pub(crate) async fn watch(
        &self,
        load: &WatchLoad,
        writer: &mut impl Writer,
        receivers: &mut JoinSet<Result<(), PeerError>>,
        sampler: &Sampler,
    ) -> Result<(Deliveries, Usage), PeerError> {
        self.window(load.changes_per_second, load.warmup, writer, receivers).await?;
        let before = sampler.sample()?;
        self.window(load.changes_per_second, load.duration, writer, receivers).await?;
        Ok((self.with(|deliveries| deliveries.clone()), before.until(&sampler.sample()?)))
    }

    /// Changes the key so often a second for so long, and waits until all changes have arrived. A change that
    /// comes late because the last was slow is late from the time it was meant to be.
    async fn window(
        &self,
        per_second: u64,
        length: Duration,
        writer: &mut impl Writer,
        receivers: &mut JoinSet<Result<(), PeerError>>,
    ) -> Result<(), PeerError> {
        let begin = self.clock.now();
        let schedule = Schedule { start: begin, per_second };
        let planned = changes_in(per_second, length);
        self.with(Deliveries::next_window);
        for n in 0..planned {
            let due = schedule.at(n);
            sleep_until(self.clock.instant(due)).await?;
            let number = self.with(|deliveries| deliveries.add(due));
            writer.change(number).await?;
        }
        let end = self.clock.instant(begin) + length;
        sleep_until(end).await?;
        let deadline = tokio::time::sleep_until((end + TIMEOUT).into());
        tokio::pin!(deadline);
        while self.with(|deliveries| deliveries.complete()) < planned {
            tokio::select! {
                () = self.completed.notified() => {}
                () = &mut deadline => break,
                ended = receivers.join_next() => return Err(why(ended)),
            }
        }
        Ok(())
    }

    fn with<T>(&self, use_it: impl FnOnce(&mut Deliveries) -> T) -> T {
        use_it(&mut self.deliveries.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A watcher's task has ended, which none should.
fn why(ended: Option<Result<Result<(), PeerError>, tokio::task::JoinError>>) -> PeerError {
    match ended {
        Some(Ok(Err(error))) => error,
        Some(Ok(Ok(()))) | None => PeerError::Answer("a watch ended".to_owned()),
        Some(Err(_)) => PeerError::Task,
    }
}

/// Sleeps on a thread that may block: the runtime's own timers are up to a millisecond late, and delays are
/// counted from these times.
async fn sleep_until(at: Instant) -> Result<(), PeerError> {
    let left = at.saturating_duration_since(Instant::now());
    if left.is_zero() {
        return Ok(());
    }
    tokio::task::spawn_blocking(move || thread::sleep(left)).await.map_err(|_| PeerError::Task)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives every watcher a change as it makes it.
    struct Loopback {
        collector: Arc<Collector>,
        made: Vec<u64>,
    }

    impl Writer for Loopback {
        async fn change(&mut self, number: u64) -> Result<(), PeerError> {
            self.made.push(number);
            self.collector.record(number);
            self.collector.record(number);
            Ok(())
        }
    }

    fn run(receiver: Result<(), PeerError>, watchers: u32) -> (Result<Deliveries, PeerError>, Vec<u64>) {
        let load = WatchLoad {
            watchers,
            connections: 1,
            changes_per_second: 1_000,
            warmup: Duration::from_millis(4),
            duration: Duration::from_millis(6),
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let collector = Collector::new(watchers);
            let mut loopback = Loopback { collector: collector.clone(), made: Vec::new() };
            let mut receivers = JoinSet::new();
            receivers.spawn(async {
                match receiver {
                    Ok(()) => std::future::pending().await,
                    Err(error) => Err(error),
                }
            });
            let deliveries = collector.watch(&load, &mut loopback, &mut receivers, &Sampler::new(&[])).await;
            (deliveries.map(|(deliveries, _)| deliveries), loopback.made)
        })
    }

    #[test]
    fn the_warm_up_is_not_counted_and_numbers_go_on() {
        let (deliveries, made) = run(Ok(()), 2);
        let deliveries = deliveries.unwrap();
        assert_eq!((deliveries.changes(), deliveries.complete(), deliveries.to_each.len()), (6, 6, 12));
        assert_eq!(made, Vec::from_iter(0..10));
    }

    #[test]
    fn a_watch_that_ends_ends_the_run() {
        let (deliveries, _) = run(Err(PeerError::NoSuchWorkload("x")), 3);
        assert!(matches!(deliveries, Err(PeerError::NoSuchWorkload("x"))));
    }
}
