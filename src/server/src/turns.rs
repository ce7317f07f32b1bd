//! Where the time of the consensus core goes, and which work made a turn long.

use std::time::Duration;

use palisade_listener::metrics::Metric;
use palisade_os::clock;
use palisade_types::Time;
use palisade_types::time::nanos;

/// The upper bounds of the histogram's buckets, in microseconds. One more bucket has no bound.
pub(crate) const BOUNDS_US: [u64; 10] =
    [100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 100_000, 1_000_000];
/// A longer turn is counted by its cause.
const LONG: Duration = Duration::from_millis(5);
/// A longer turn is also logged, with at least this pause between two lines.
const LOGGED: Duration = Duration::from_millis(250);
const LOG_PAUSE: Duration = Duration::from_secs(10);
/// Reading the thread's CPU time takes a system call, so a reading serves the turns that begin within this time.
const CPU_READING_LASTS: Duration = Duration::from_millis(1);

/// The parts of a turn.
#[derive(Clone, Copy)]
pub(crate) enum Work {
    Inbox,
    Receive,
    Propose,
    Apply,
    Send,
    Watches,
    Snapshot,
    Upkeep,
}

/// The labels of [`Work`], and then the cause of a turn in which the thread mostly did not run.
pub(crate) const CAUSES: [&str; WORKS + 1] =
    ["inbox", "receive", "propose", "apply", "send", "watches", "snapshot", "upkeep", "off_cpu"];
const WORKS: usize = Work::Upkeep as usize + 1;

#[derive(Debug, Default)]
pub(crate) struct TurnMetrics {
    /// Each turn is in one bucket.
    pub(crate) buckets: [Metric; BOUNDS_US.len() + 1],
    pub(crate) work_ns: [Metric; WORKS],
    pub(crate) long: [Metric; CAUSES.len()],
}

/// Times one turn after the other.
#[derive(Default)]
pub(crate) struct TurnTimer {
    began: Time,
    lap: Time,
    spent: [Duration; WORKS],
    /// The last reading of the thread's CPU time, and when it was taken.
    cpu: (Duration, Time),
    next_line: Time,
}

impl TurnTimer {
    pub(crate) fn begin(&mut self, now: Time) {
        (self.began, self.lap, self.spent) = (now, now, Default::default());
        if now >= self.cpu.1 + CPU_READING_LASTS {
            self.cpu = (clock::thread_cpu_time(), now);
        }
    }

    /// The time since the last call went into this work.
    pub(crate) fn did(&mut self, work: Work) {
        self.did_until(work, clock::now());
    }

    fn did_until(&mut self, work: Work, now: Time) {
        self.spent[work as usize] += now.since(std::mem::replace(&mut self.lap, now));
    }

    pub(crate) fn end(&mut self, metrics: &TurnMetrics) {
        // Only this thread writes the numbers, so it needs no atomic addition.
        let add = |metric: &Metric, n| metric.set(metric.get() + n);
        let took = self.lap.since(self.began);
        add(&metrics.buckets[BOUNDS_US.partition_point(|us| us * 1_000 < nanos(took))], 1);
        metrics.work_ns.iter().zip(self.spent).for_each(|(metric, spent)| add(metric, nanos(spent)));
        if took <= LONG {
            return;
        }
        let cause = self.cause(clock::thread_cpu_time().saturating_sub(self.cpu.0));
        add(&metrics.long[cause], 1);
        if took > LOGGED && self.lap >= self.next_line {
            self.next_line = self.lap + LOG_PAUSE;
            tracing::info!(
                ms = took.as_millis(),
                cause = CAUSES[cause],
                "a turn of the event loop took long"
            );
        }
    }

    /// The index in [`CAUSES`], for a turn that got so much CPU time.
    fn cause(&self, cpu: Duration) -> usize {
        let longest = (0..WORKS).max_by_key(|&work| self.spent[work]);
        longest.filter(|_| cpu >= self.lap.since(self.began) / 2).unwrap_or(WORKS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(laps: &[(Work, u64)]) -> TurnTimer {
        let mut timer = TurnTimer::default();
        laps.iter().for_each(|&(work, ms)| timer.did_until(work, Time::from_millis(ms)));
        timer
    }

    #[test]
    fn the_cause_is_the_work_that_took_longest_in_all_unless_the_thread_did_not_run() {
        let timer = turn(&[(Work::Send, 3), (Work::Apply, 8), (Work::Send, 11), (Work::Snapshot, 12)]);
        assert_eq!([12, 5].map(|ms| CAUSES[timer.cause(Duration::from_millis(ms))]), ["send", "off_cpu"]);
    }

    #[test]
    fn a_bucket_includes_its_bound_and_only_longer_turns_than_five_milliseconds_get_a_cause() {
        let metrics = TurnMetrics::default();
        [0, 1, 5, 6, 2_000].into_iter().for_each(|ms| turn(&[(Work::Apply, ms)]).end(&metrics));
        assert_eq!(metrics.buckets.each_ref().map(Metric::get), [1, 0, 0, 1, 0, 1, 1, 0, 0, 0, 1]);
        assert_eq!(metrics.long.iter().map(Metric::get).sum::<u64>(), 2);
        assert_eq!(metrics.work_ns[Work::Apply as usize].get(), 2_012_000_000);
    }
}
