//! Measurements on a thread of their own, so that reading /proc and asking the nodes holds up no request.

use std::io::IsTerminal;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use super::Meter;
use super::cpu::{Sampler, Usage};
use super::metrics::{LogCounters, Scrape};
use crate::clock::{Clock, SECOND};
use crate::error::{BenchError, Result};

/// Sleeps until a time. It fails once the monitor is dropped, which ends the thread.
type SleepUntil<'a> = &'a dyn Fn(Instant) -> Result<()>;

pub(crate) struct Monitor<T> {
    thread: JoinHandle<Result<T>>,
    _wanted: Sender<()>,
}

impl<T: Send + 'static> Monitor<T> {
    pub(crate) fn spawn(measure: impl FnOnce(SleepUntil<'_>) -> Result<T> + Send + 'static) -> Monitor<T> {
        let (_wanted, dropped) = mpsc::channel();
        let sleep_until = move |at: Instant| match dropped.recv_timeout(at.duration_since(Instant::now())) {
            Err(RecvTimeoutError::Timeout) => Ok(()),
            _ => Err(BenchError::Thread),
        };
        Monitor { thread: thread::spawn(move || measure(&sleep_until)), _wanted }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    pub(crate) fn join(self) -> Result<T> {
        self.thread.join().map_err(|_| BenchError::Thread)?
    }
}

/// Takes CPU time and the counters of these nodes at both ends of the window that these meters have. In between it says every
/// second how the run goes, if asked to or on a terminal.
pub(crate) fn observe(
    meters: &[Meter],
    clock: Clock,
    sampler: Sampler,
    nodes: Vec<String>,
    progress: bool,
) -> Monitor<(Usage, Option<LogCounters>)> {
    let window = meters[0].window();
    let counts: Vec<_> = meters.iter().map(|meter| meter.published.clone()).collect();
    Monitor::spawn(move |sleep_until| {
        sleep_until(clock.instant(window.start))?;
        let (cpu, counters) = (sampler.sample()?, Scrape::of(&nodes));
        if progress || std::io::stderr().is_terminal() {
            let mut shown = 0;
            for second in 1..(window.end - window.start).div_ceil(SECOND) {
                sleep_until(clock.instant(window.start + second * SECOND))?;
                let total = counts.iter().map(|count| count.load(Ordering::Relaxed)).sum::<u64>();
                eprintln!("{second:>5} s  {} operations", total - shown);
                shown = total;
            }
        }
        sleep_until(clock.instant(window.end))?;
        let usage = cpu.until(&sampler.sample()?);
        Ok((usage, counters.and_then(|before| before.until(&Scrape::of(&nodes)?))))
    })
}
