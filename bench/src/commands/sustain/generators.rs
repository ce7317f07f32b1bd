//! A driver for each shard, on a thread that does nothing else. Each driver reports every second.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::clock::{Clock, NEVER, SECOND, nanos};
use crate::driver::{Driver, Generator, Pace, Totals};
use crate::error::{BenchError, Result};
use crate::measure::Meter;
use crate::sys;

pub(super) const WARMUP: Duration = Duration::from_secs(2);
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// What the main thread has decided.
#[derive(Default)]
struct Orders {
    /// When the counted seconds begin.
    start: OnceLock<u64>,
    close: OnceLock<()>,
}

pub(super) struct Generators {
    clock: Clock,
    orders: Arc<Orders>,
    /// Each driver reports the end of its set-up, of the warm-up, and of each counted second.
    reports: Vec<Receiver<(Meter, Totals)>>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Generators {
    /// Begins the set-up. The generators divide the watches among them.
    pub(super) fn spawn(all: impl Iterator<Item = Generator>, watches: u32, seconds: u32) -> Generators {
        let (clock, orders) = (Clock::start(), Arc::<Orders>::default());
        let spawn = |generator| {
            let ((tell, reports), orders) = (mpsc::channel(), orders.clone());
            let run = move || {
                drive(generator, watches, seconds, clock, &orders, &tell).inspect_err(|_| sys::interrupt())
            };
            (reports, thread::spawn(run))
        };
        let (reports, threads) = all.map(spawn).unzip();
        Generators { clock, orders, reports, threads }
    }

    /// Begins the warm-up, and returns when it will end.
    pub(super) fn begin(&self) -> Instant {
        self.clock.instant(*self.orders.start.get_or_init(|| self.clock.now() + nanos(WARMUP)))
    }

    /// Waits for the next report of all drivers. If a driver has failed, [`Generators::close`] says why.
    pub(super) fn next(&self) -> Result<(Meter, Totals)> {
        let (mut all, mut totals) = (Meter::new(0..NEVER), Vec::new());
        while let Some(reports) = self.reports.get(totals.len()) {
            match reports.recv_timeout(PROGRESS_EVERY) {
                Ok((meter, counts)) => {
                    all.own += meter.latency();
                    all.lag += meter.lag;
                    all.service_ns += meter.service_ns;
                    totals.push(counts);
                }
                Err(RecvTimeoutError::Timeout) if sys::is_interrupted() => {}
                Err(RecvTimeoutError::Timeout) => eprintln!("{:5} s  setting up", self.clock.now() / SECOND),
                Err(RecvTimeoutError::Disconnected) => return Err(BenchError::Interrupted),
            }
        }
        Ok((all, totals.into_iter().sum()))
    }

    /// Closes the sessions, and returns the error that has stopped the drivers.
    pub(super) fn close(self) -> Result<()> {
        self.orders.close.get_or_init(|| ());
        let ends = self.threads.into_iter().map(|thread| thread.join().unwrap_or(Err(BenchError::Thread)));
        let rank = |error: &BenchError| {
            (!matches!(error, BenchError::Violation(_)), matches!(error, BenchError::Interrupted))
        };
        ends.filter_map(Result::err).min_by_key(rank).map_or(Ok(()), Err)
    }
}

fn drive(
    generator: Generator,
    watches: u32,
    seconds: u32,
    clock: Clock,
    orders: &Orders,
    tell: &Sender<(Meter, Totals)>,
) -> Result<()> {
    let watches = generator.scenario.part.share(watches);
    let mut driver = Driver::start_at(clock, generator.scenario, &generator.endpoints)?;
    driver.watch_locks(watches)?;
    let report = |driver: &mut Driver| drop(tell.send((driver.next_window(), driver.totals())));
    let is_over = || orders.close.get().is_some();
    report(&mut driver);
    driver.run_until(NEVER, |_| orders.start.get().is_some() || is_over())?;
    if let Some(start) = orders.start.get() {
        driver.set_pace(generator.pace);
        for second in (0..=u64::from(seconds)).take_while(|_| !is_over()) {
            driver.run_until(start + second * SECOND, |_| is_over())?;
            report(&mut driver);
        }
    }
    // The sessions stay until the metrics have been read.
    driver.set_pace(Pace::Paused);
    driver.run_until(NEVER, |_| is_over())?;
    driver.close()
}
