//! `load --tls` and `load --against`: two set-ups by turns, each round on a fresh cluster.

use std::path::Path;

use serde_json::{Map, Value, json};

use crate::compare::OTHERS_MAX;
use crate::error::BenchError;
use crate::load;
use crate::options::LoadOptions;

/// The figures of a report that are compared.
const FIGURES: [&str; 6] = [
    "operations_per_s",
    "p50_us",
    "p99_us",
    "server_cpu_us_per_op",
    "consensus_cpu_us_per_op",
    "client_cpu_us_per_op",
];

/// The names of two set-ups. Ratios are of the second to the first.
type Names = [&'static str; 2];

/// Plain connections against mutual TLS.
pub(crate) fn with_tls(options: &LoadOptions) -> Result<(), BenchError> {
    run(["plain", "tls"], &[false, true].map(|tls_only| LoadOptions { tls_only, ..options.clone() }))
}

/// Another executable against the one that the options name.
pub(crate) fn against(options: &LoadOptions, old: &Path) -> Result<(), BenchError> {
    let mut baseline = options.clone();
    baseline.target.palisade = Some(old.to_owned());
    run(["old", "new"], &[baseline, options.clone()])
}

/// Runs the rounds, and prints the medians and their ratios.
fn run(names: Names, sides: &[LoadOptions; 2]) -> Result<(), BenchError> {
    let [first, second] = names;
    let mut reports = [Vec::new(), Vec::new()];
    for round in 0..sides[0].rounds as usize {
        // Each comes first in turn, so that a drift of the machine favours neither.
        for side in [round % 2, 1 - round % 2] {
            let report = load::run(&sides[side])?.to_json();
            let figures = FIGURES.map(|name| format!("{name} {}", report[name])).join("  ");
            let mark = if is_quiet(&report) { "" } else { ": not counted" };
            eprintln!(
                "round {} {:<5}  {figures}  others_cores {}{mark}",
                round + 1,
                names[side],
                report["others_cores"]
            );
            reports[side].push(report);
        }
    }
    let medians = medians(names, &reports);
    let quiet = reports.each_ref().map(|side| side.iter().filter(|report| is_quiet(report)).count());
    if sides[0].json {
        let quiet = json!({ first: quiet[0], second: quiet[1] });
        let rounds = json!({ first: reports[0], second: reports[1] });
        println!("{}", json!({ "medians": medians, "quiet": quiet, "rounds": rounds }));
        return Ok(());
    }
    println!("{:<24} {first:>12} {second:>12} {:>12}", "medians", format!("{second} / {first}"));
    println!("{:<24} {:>12} {:>12}", "quiet rounds", quiet[0], quiet[1]);
    for name in FIGURES {
        let [first, second, ratio] = [(first, 2), (second, 2), ("ratio", 3)].map(|(column, digits)| {
            medians[name][column].as_f64().map_or("none".to_owned(), |n| format!("{n:.digits$}"))
        });
        println!("{name:<24} {first:>12} {second:>12} {ratio:>12}");
    }
    Ok(())
}

fn is_quiet(report: &Value) -> bool {
    report["others_cores"].as_f64().is_some_and(|cores| cores <= OTHERS_MAX)
}

fn medians(names: Names, reports: &[Vec<Value>; 2]) -> Map<String, Value> {
    let compared = FIGURES.map(|name| {
        let [first, second] = reports.each_ref().map(|side| median(side, name));
        let ratio = second.zip(first).map(|(second, first)| second / first);
        (name.to_owned(), json!({ names[0]: first, names[1]: second, "ratio": ratio }))
    });
    compared.into_iter().collect()
}

fn median(reports: &[Value], name: &str) -> Option<f64> {
    let mut all: Vec<f64> =
        reports.iter().filter(|report| is_quiet(report)).filter_map(|report| report[name].as_f64()).collect();
    all.sort_by(f64::total_cmp);
    Some(all[all.len().checked_sub(1)? / 2].midpoint(all[all.len() / 2]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_that_of_the_medians_of_quiet_rounds() {
        let round = |(rate, others): (u32, f64)| json!({ "operations_per_s": rate, "others_cores": others });
        let sides = [[(500, 0.0), (90, 0.0), (100, 0.1)], [(80, 0.0), (1, 1.5), (100, 0.0)]];
        let medians = medians(["plain", "tls"], &sides.map(|side| side.map(round).to_vec()));
        assert_eq!(medians["operations_per_s"], json!({ "plain": 100.0, "tls": 90.0, "ratio": 0.9 }));
        assert_eq!(medians["p99_us"]["ratio"], Value::Null);
    }
}
