//! The tables at the end of a comparison.

use super::presets::{self, Kind, Preset};
use super::results::{Contender, PALISADE, Results, Row};
use crate::report::Spread;

const LEGEND: &str = "
A round counts if nothing else used more than 0.2 cores. Latency is from acquire to grant. CPU is per
operation: of all servers together, and of the load generator, which shares the machine. Ratios are
Palisade's figure by the peer's: higher is better for the rate, lower for the others. Redis is one node:
no quorum, no fence. A ZooKeeper read is a sync and a get. With watchers an operation is an event told to
one of them, and latency is from when the change was due to that watcher, or to the last of all.";

/// Heading, width, figure.
type Column = (&'static str, usize, &'static str);

const P50: Column = ("p50 us", 21, "p50_us");
const P99: Column = ("p99 us", 21, "p99_us");
const SERVER_CPU: Column = ("server CPU us", 16, "server_cpu_us_per_op");
const OWN_CPU: Column = ("generator CPU us", 16, "generator_cpu_us_per_op");
const COLUMNS: [Column; 5] = [("operations/s", 21, "operations_per_s"), P50, P99, SERVER_CPU, OWN_CPU];
const CLIENT_COLUMNS: [Column; 6] = [
    COLUMNS[0],
    P99,
    SERVER_CPU,
    ("client CPU us", 16, OWN_CPU.2),
    ("allocations", 14, "allocations_per_op"),
    ("bytes", 21, "allocated_bytes_per_op"),
];
const WATCH_COLUMNS: [Column; 7] = [
    ("events/s", 21, "operations_per_s"),
    P50,
    P99,
    ("to the last, p50 us", 21, "to_last_p50_us"),
    ("to the last, max us", 21, "to_last_max_us"),
    SERVER_CPU,
    OWN_CPU,
];

const FAILOVER_COLUMNS: [Column; 8] = [
    ("killed, p50 ms", 19, "kill.p50_ms"),
    ("p95", 19, "kill.p95_ms"),
    ("max", 19, "kill.max_ms"),
    ("terms", 10, "kill.terms"),
    ("stopped, p50 ms", 19, "stop.p50_ms"),
    ("p95", 19, "stop.p95_ms"),
    ("max", 19, "stop.max_ms"),
    ("terms", 10, "stop.terms"),
];

/// Name, figure.
type Ratios = &'static [(&'static str, &'static str)];

const RATIOS: Ratios =
    &[("operations/s", "operations_per_s"), ("p50", "p50_us"), ("server CPU", SERVER_CPU.2)];
const CLIENT_RATIOS: Ratios = &[RATIOS[0], ("client CPU", OWN_CPU.2)];
const WATCH_RATIOS: Ratios =
    &[("p50", "p50_us"), ("to the last, p50", "to_last_p50_us"), ("server CPU", SERVER_CPU.2)];
const FAILOVER_RATIOS: Ratios = &[("killed", "kill.p50_ms"), ("stopped", "stop.p50_ms")];

/// A table for each workload, and below it the ratios.
pub(super) fn render(rows: &[Row]) -> String {
    let mut out = String::new();
    for &Preset { name, kind, sessions, connections, client, .. } in presets::all() {
        let results = Results::of(name, rows);
        if results.contenders().is_empty() {
            continue;
        }
        let (what, table, ratios) = match kind {
            Kind::Mix(mix) if client => (
                format!("{mix:?}, {sessions} tasks on one client of the system's own crate, and one thread")
                    .to_lowercase(),
                table(&results, &CLIENT_COLUMNS),
                ratios(&results, &results.peers(), CLIENT_RATIOS),
            ),
            Kind::Mix(mix) => (
                format!("{mix:?}, {sessions} sessions over {connections} connections").to_lowercase(),
                table(&results, &COLUMNS),
                ratios(&results, &results.peers_at_their_best(), RATIOS),
            ),
            // The rate of changes is given, so that of events is no achievement and chooses no arrangement.
            Kind::Watch { per_second } => (
                format!(
                    "{sessions} watchers of a key over {connections} connections, {per_second} changes/s"
                ),
                table(&results, &WATCH_COLUMNS),
                ratios(&results, &results.peers(), WATCH_RATIOS),
            ),
            Kind::Failover => (
                "the longest time without a grant when the leader fails".to_owned(),
                table(&results, &FAILOVER_COLUMNS),
                ratios(&results, &results.peers(), FAILOVER_RATIOS),
            ),
        };
        out += &format!("\n{name}: {what}; median (min-max)\n{table}{ratios}");
    }
    out + LEGEND
}

fn table(results: &Results<'_>, columns: &[Column]) -> String {
    let mut out = format!("  {:<28} {:>6}", "", "rounds");
    out.extend(columns.iter().map(|(heading, width, _)| format!("  {heading:>width$}")));
    for contender in results.contenders() {
        let (counted, all) = results.rounds(contender);
        out += &format!("\n  {:<28} {:>6}", label(contender), format!("{counted}/{all}"));
        for (_, width, figure) in columns {
            let show = |Spread { median, min, max }| format!("{median:.0} ({min:.0}-{max:.0})");
            out += &format!("  {:>width$}", results.spread(contender, figure).map_or("-".to_owned(), show));
        }
        if let [Some(complete), Some(all)] =
            ["changes_told_to_all", "changes"].map(|f| results.total(contender, f))
        {
            out += &format!("  {complete} of {all} changes told to all");
        }
    }
    out + "\n"
}

fn ratios(results: &Results<'_>, peers: &[Contender], figures: Ratios) -> String {
    let mut out = String::new();
    for &peer in peers {
        for &(name, figure) in figures {
            let ratios = results.ratios(peer, figure);
            let Some(Spread { median, .. }) = Spread::of(ratios.iter().map(|(_, ratio)| *ratio)) else {
                continue;
            };
            let each: Vec<_> = ratios.iter().map(|(round, ratio)| format!("{round}: {ratio:.2}")).collect();
            out += &format!(
                "  {PALISADE} / {}, {name}: {median:.2} (by round {})\n",
                label(peer),
                each.join(", ")
            );
        }
    }
    out
}

fn label((system, at): Contender) -> String {
    format!("{system} ({})", at.name())
}

#[cfg(test)]
mod tests {
    use super::super::presets::Arrangement::{All, Leader};
    use super::super::results::delivery_figures;
    use super::super::results::tests::row;
    use super::*;
    use crate::measure::delivery::Deliveries;

    /// A row of watchers, of whose 40 changes so many have reached all.
    fn watched(system: &'static str, round: u32, complete: u64, others: f64) -> Row {
        let mut deliveries = Deliveries::new(1, 0);
        (0..40).for_each(|_| _ = deliveries.add(0));
        (0..complete).for_each(|number| deliveries.record(number, 1_000_000));
        let row = row(system, All, round, 10_000.0, others);
        Row { workload: "watch-2000x20", figures: row.figures.and(delivery_figures(&deliveries)), ..row }
    }

    #[test]
    fn a_table_has_medians_and_ratios_and_says_what_did_not_count() {
        let rows = [
            row(PALISADE, Leader, 1, 100.0, 0.0),
            row(PALISADE, Leader, 2, 120.0, 0.0),
            row("etcd", Leader, 1, 50.0, 0.0),
            row("etcd", Leader, 2, 40.0, 0.3),
        ];
        let text = render(&rows);
        assert!(text.contains("solo: cycle, 1 sessions over 1 connections"), "{text}");
        assert!(text.contains("110 (100-120)"), "{text}");
        assert!(text.contains("1/2") && text.contains("50 (50-50)"), "{text}");
        assert!(text.contains("Palisade / etcd (leader), operations/s: 2.00 (by round 1: 2.00)"), "{text}");
    }

    #[test]
    fn a_table_of_watchers_has_the_last_of_them_and_no_ratio_of_rates() {
        let rows = [
            watched(PALISADE, 1, 40, 0.0),
            watched(PALISADE, 2, 40, 0.0),
            watched("etcd", 1, 38, 0.0),
            watched("etcd", 2, 40, 0.9),
        ];
        let text = render(&rows);
        assert!(
            text.contains("watch-2000x20: 2000 watchers of a key over 20 connections, 5 changes/s"),
            "{text}"
        );
        assert!(text.contains("80 of 80 changes told to all"), "{text}");
        assert!(text.contains("38 of 40 changes told to all"), "the noisy round is left out: {text}");
        assert!(text.contains("Palisade / etcd (all nodes), to the last, p50: 1.00"), "{text}");
        assert!(!text.contains("operations/s:"), "{text}");
    }
}
