//! A run second by second. Only a few figures are kept of each second.

use std::path::Path;

use crate::error::Result;
use crate::measure::{Histogram, histogram};
use crate::plot::{self, Panel, Scale};
use crate::report::{Report, Spread, latency_ms, quantile_ms, report};

pub(super) struct Timeline {
    /// Of the whole run.
    pub(super) latency: Histogram,
    floor: Histogram,
    pub(super) seconds: Vec<Report>,
}

pub(super) fn quantiles(latency: &Histogram) -> Report {
    latency_ms(latency).and(report! { "p999_ms": quantile_ms(latency, 0.999) })
}

impl Timeline {
    pub(super) fn new() -> Timeline {
        Timeline { latency: histogram([]), floor: histogram([]), seconds: Vec::new() }
    }

    /// Adds a second, with the memory of each node in MiB, and returns its figures.
    pub(super) fn add(
        &mut self,
        latency: &Histogram,
        floor: &Histogram,
        memory: impl IntoIterator<Item = f64>,
    ) -> &Report {
        self.latency += latency;
        self.floor += floor;
        let memory = Spread::of(memory);
        self.seconds.push(latency_ms(latency).and(report! {
            "second": self.seconds.len() + 1,
            "floor_p99_ms": quantile_ms(floor, 0.99),
            "largest_mib": memory.map(|nodes| nodes.max),
            "smallest_mib": memory.map(|nodes| nodes.min),
        }));
        &self.seconds[self.seconds.len() - 1]
    }

    /// Memory is flat if it peaks no higher in the second half than in the first.
    pub(super) fn figures(&self) -> Report {
        let (first, second) = self.seconds.split_at(self.seconds.len() / 2);
        let peak = |half| Spread::over(half, "largest_mib").map(|mib| mib.max);
        let end = self.seconds.last().and_then(|last| last.number("largest_mib"));
        report! {
            "seconds": self.seconds.len(),
            "acquire": quantiles(&self.latency),
            "floor": quantiles(&self.floor),
            "memory_mib": { "first_half": peak(first), "second_half": peak(second), "end": end },
            "timeline": self.seconds,
        }
    }

    pub(super) fn plot(&self, path: Option<&Path>) -> Result<()> {
        let line = |(name, figure)| {
            (name, self.seconds.iter().filter_map(|it| it.number("second").zip(it.number(figure))).collect())
        };
        let latency =
            [("Median", "p50_ms"), ("p99", "p99_ms"), ("Worst", "max_ms"), ("Floor, p99", "floor_p99_ms")];
        let memory = [("Largest node", "largest_mib"), ("Smallest node", "smallest_mib")];
        let panels = [
            Panel { title: "Time to acquire, ms", scale: Scale::Log, lines: latency.map(line).into() },
            Panel { title: "Resident memory, MiB", scale: Scale::Linear, lines: memory.map(line).into() },
        ];
        plot::write(path, "Seconds", Scale::Linear, &panels)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_of_all_operations_and_memory_is_of_the_largest_node() {
        let mut timeline = Timeline::new();
        for (micros, mib) in [(&[1000; 98][..], 70.0), (&[], 60.0), (&[2000; 2], 90.0), (&[], 80.0)] {
            timeline.add(&histogram(micros.iter().copied()), &histogram([500]), [1.0, mib]);
        }
        let figures = timeline.figures();
        assert_eq!(figures.text("{acquire.p50_ms:.1} {acquire.p99_ms:.1} {floor.p99_ms:.1}"), "1.0 2.0 0.5");
        assert_eq!(
            figures.text("{memory_mib.first_half:.0} {memory_mib.second_half:.0} {memory_mib.end:.0}"),
            "70 90 80"
        );
        assert_eq!(timeline.seconds[1].number("p99_ms"), None, "a stalled second is not a fast one");
    }
}
