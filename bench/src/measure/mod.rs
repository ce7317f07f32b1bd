//! The instruments: latencies in a window, CPU time, the nodes' metrics, the delivery of events, the gaps of a client.

pub(crate) mod cpu;
pub(crate) mod delivery;
pub(crate) mod floor;
pub(crate) mod metrics;
mod monitor;
pub(crate) mod probe;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) use monitor::{Monitor, observe};

use crate::report::{Report, report};

/// Latencies in microseconds, three digits exact.
pub(crate) type Histogram = hdrhistogram::Histogram<u64>;

/// The longest latency that a histogram tells apart.
const LATENCY_MAX_US: u64 = 600_000_000;

pub(crate) fn histogram(micros: impl IntoIterator<Item = u64>) -> Histogram {
    let mut histogram = Histogram::new_with_bounds(1, LATENCY_MAX_US, 3).expect("the bounds are in order");
    micros.into_iter().for_each(|latency| histogram.saturating_record(latency));
    histogram
}

/// What the window of a run showed: the same for Palisade and for its peers.
#[derive(Clone, Debug)]
pub(crate) struct Measured {
    /// Of each operation that ended in the window. For a lock that is from acquire to grant.
    pub(crate) latency: Histogram,
    pub(crate) seconds: f64,
    pub(crate) usage: cpu::Usage,
}

impl Measured {
    pub(crate) fn per_second(&self) -> f64 {
        (self.latency.len() as f64 / self.seconds).round()
    }

    pub(crate) fn quantile_us(&self, quantile: f64) -> u64 {
        self.latency.value_at_quantile(quantile)
    }

    /// A total of the window, for each of its operations.
    pub(crate) fn per_operation(&self, total: f64) -> Option<f64> {
        (!self.latency.is_empty()).then(|| total / self.latency.len() as f64)
    }

    /// What this process allocated for each operation, if that was counted.
    pub(crate) fn allocations(&self) -> Report {
        let each = |count: fn((u64, u64)) -> u64| self.per_operation(count(self.usage.allocated?) as f64);
        report! { "allocations_per_op": each(|all| all.0), "allocated_bytes_per_op": each(|all| all.1) }
    }

    /// Each thread's CPU time for an operation in the busiest server, which is the leader, and in the next one.
    /// Threads that did next to nothing are left out.
    pub(crate) fn threads(&self) -> Report {
        let [leader, follower] = [0, 1].map(|nth| {
            let each =
                self.usage.threads.get(nth)?.iter().map(|(name, seconds)| (name, self.cpu_us(*seconds)));
            Some(each.filter(|(_, us)| *us >= Some(0.005)).collect::<BTreeMap<_, _>>())
        });
        report! { "thread_cpu_us_per_op": { "leader": leader, "follower": follower } }
    }

    /// Seconds of CPU, if they are known, as microseconds an operation.
    pub(crate) fn cpu_us(&self, seconds: impl Into<Option<f64>>) -> Option<f64> {
        self.per_operation(seconds.into()? * 1e6)
    }
}

/// Records the operations that end in a window of time.
pub(crate) struct Meter {
    window: Range<u64>,
    /// Those that were also due in the window.
    pub(crate) own: Histogram,
    /// Those that were due before it.
    pub(crate) carried_over: Histogram,
    /// For each arrival of an open loop, how long the generator took to notice it.
    pub(crate) lag: Histogram,
    /// The sum of the times from sending an acquire to reading the reply to its release.
    pub(crate) service_ns: u64,
    published: Arc<AtomicU64>,
}

impl Meter {
    pub(crate) fn new(window: Range<u64>) -> Meter {
        Meter {
            window,
            own: histogram([]),
            carried_over: histogram([]),
            lag: histogram([]),
            service_ns: 0,
            published: Arc::default(),
        }
    }

    pub(crate) fn window(&self) -> Range<u64> {
        self.window.clone()
    }

    pub(crate) fn record(&mut self, due: u64, now: u64) {
        if self.window.contains(&now) {
            let latency = if due < self.window.start { &mut self.carried_over } else { &mut self.own };
            latency.saturating_record(now.saturating_sub(due) / 1_000);
        }
    }

    pub(crate) fn operations(&self) -> u64 {
        self.own.len() + self.carried_over.len()
    }

    /// Of all that ended in the window, whenever they were due.
    pub(crate) fn latency(&self) -> Histogram {
        self.own.clone() + &self.carried_over
    }

    /// Lets the thread that shows the progress see the count.
    pub(crate) fn publish(&self) {
        self.published.store(self.operations(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::MILLISECOND as MS;

    #[test]
    fn only_what_ends_in_the_window_is_counted_and_what_was_due_before_it_is_kept_apart() {
        let mut meter = Meter::new(MS..3 * MS);
        for (due, now) in [(0, MS - 1), (0, MS), (2 * MS, 3 * MS - 1), (0, 3 * MS)] {
            meter.record(due, now);
        }
        meter.publish();
        assert_eq!((meter.published.load(Ordering::Relaxed), meter.latency().len()), (2, 2));
        assert_eq!((meter.carried_over.max(), meter.own.max()), (1000, 999));
    }
}
