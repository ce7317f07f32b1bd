//! A run second by second. Only a few figures are kept of each second.

use std::path::Path;

use super::marks::Marks;
use crate::error::Result;
use crate::measure::{Histogram, histogram};
use crate::plot::{self, Panel, Scale};
use crate::report::{Report, Spread, latency_ms, quantile_ms, report};

pub(super) struct Timeline {
    /// Of the whole run.
    pub(super) latency: Histogram,
    floor: Histogram,
    /// Of the seconds without a snapshot, and of those with one.
    by_snapshot: [Histogram; 2],
    pub(super) seconds: Vec<Report>,
}

pub(super) fn quantiles(latency: &Histogram) -> Report {
    latency_ms(latency).and(report! { "p999_ms": quantile_ms(latency, 0.999) })
}

impl Timeline {
    pub(super) fn new() -> Timeline {
        Timeline {
            latency: histogram([]),
            floor: histogram([]),
            by_snapshot: [[], []].map(histogram),
            seconds: Vec::new(),
        }
    }

    /// Adds a second, with the memory of each node in MiB, and returns its figures.
    pub(super) fn add(
        &mut self,
        latency: &Histogram,
        floor: &Histogram,
        marks: Marks,
        memory: impl IntoIterator<Item = f64>,
    ) -> &Report {
        self.latency += latency;
        self.by_snapshot[usize::from(marks.snapshot)] += latency;
        self.floor += floor;
        let memory = Spread::of(memory);
        self.seconds.push(latency_ms(latency).and(report! {
            "second": self.seconds.len() + 1,
            "floor_p99_ms": quantile_ms(floor, 0.99),
            "snapshot": marks.snapshot,
            "pause_ms": marks.pause_us.map(|us| us as f64 / 1e3),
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
        let pauses = Spread::over(&self.seconds, "pause_ms");
        report! {
            "seconds": self.seconds.len(),
            "acquire": quantiles(&self.latency),
            "without_snapshot": quantiles(&self.by_snapshot[0]),
            "with_snapshot": quantiles(&self.by_snapshot[1]),
            "pause_ms": { "median": pauses.map(|ms| ms.median), "max": pauses.map(|ms| ms.max) },
            "floor": quantiles(&self.floor),
            "memory_mib": { "first_half": peak(first), "second_half": peak(second), "end": end },
            "timeline": self.seconds,
        }
    }

    pub(super) fn plot(&self, path: Option<&Path>) -> Result<()> {
        let line = |(name, figure)| {
            (name, self.seconds.iter().filter_map(|it| it.number("second").zip(it.number(figure))).collect())
        };
        let latency = [("Median", "p50_ms"), ("99th percentile", "p99_ms")];
        let machine = [("Floor, p99", "floor_p99_ms"), ("Longest pause", "pause_ms")];
        let snapshots = self.seconds.iter().filter(|it| it.get("snapshot") == true);
        let shaded = snapshots.filter_map(|it| it.number("second")).map(|at| (at - 0.5, at + 0.5)).collect();
        let memory = [("Largest node", "largest_mib"), ("Smallest node", "smallest_mib")];
        let mut panels = vec![
            Panel {
                title: if self.floor.is_empty() {
                    "Time to acquire, ms"
                } else {
                    "Time to acquire, ms (grey: snapshots)"
                },
                scale: Scale::Log,
                lines: latency.map(line).into(),
                shaded,
            },
            Panel {
                title: "Cycles a second",
                scale: Scale::Linear,
                lines: vec![line(("Granted", "acquires"))],
                shaded: Vec::new(),
            },
            Panel {
                title: "The machine's own delays, ms",
                scale: Scale::Log,
                lines: machine.map(line).into(),
                shaded: Vec::new(),
            },
            Panel {
                title: "Resident memory, MiB",
                scale: Scale::Linear,
                lines: memory.map(line).into(),
                shaded: Vec::new(),
            },
        ];
        panels.retain(|panel| panel.lines.iter().any(|(_, points)| !points.is_empty()));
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
            let marks = Marks { snapshot: micros.len() == 2, pause_us: None };
            timeline.add(&histogram(micros.iter().copied()), &histogram([500]), marks, [1.0, mib]);
        }
        let figures = timeline.figures();
        assert_eq!(figures.text("{acquire.p50_ms:.1} {acquire.p99_ms:.1} {floor.p99_ms:.1}"), "1.0 2.0 0.5");
        assert_eq!(
            figures.text("{memory_mib.first_half:.0} {memory_mib.second_half:.0} {memory_mib.end:.0}"),
            "70 90 80"
        );
        assert_eq!(
            figures.text("{without_snapshot.p99_ms:.1} {with_snapshot.p50_ms:.1} {pause_ms.max}"),
            "1.0 2.0 unknown"
        );
        assert_eq!(timeline.seconds[1].number("p99_ms"), None, "a stalled second is not a fast one");
    }
}
