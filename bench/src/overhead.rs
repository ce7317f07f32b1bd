//! `load --tls`: plain connections and mutual TLS by turns, each on a fresh cluster.

use serde_json::{Map, Value, json};

use crate::compare::OTHERS_MAX;
use crate::error::BenchError;
use crate::load;
use crate::options::LoadOptions;

/// The figures of a report that are compared.
const FIGURES: [&str; 5] =
    ["operations_per_s", "p50_us", "p99_us", "server_cpu_us_per_op", "client_cpu_us_per_op"];
const SIDES: [&str; 2] = ["plain", "tls"];

/// Runs the rounds, and prints the medians and their ratios.
pub(crate) fn run(options: &LoadOptions) -> Result<(), BenchError> {
    let mut reports = [Vec::new(), Vec::new()];
    for round in 0..options.rounds as usize {
        // Each comes first in turn, so that a drift of the machine favours neither.
        for side in [round % 2, 1 - round % 2] {
            let report = load::run(&LoadOptions { tls_only: side == 1, ..options.clone() })?.to_json();
            let figures = FIGURES.map(|name| format!("{name} {}", report[name])).join("  ");
            let mark = if is_quiet(&report) { "" } else { ": not counted" };
            eprintln!(
                "round {} {:<5}  {figures}  others_cores {}{mark}",
                round + 1,
                SIDES[side],
                report["others_cores"]
            );
            reports[side].push(report);
        }
    }
    let medians = medians(&reports);
    let [plain, tls] = reports.each_ref().map(|side| side.iter().filter(|report| is_quiet(report)).count());
    if options.json {
        let rounds = json!({ "plain": reports[0], "tls": reports[1] });
        println!(
            "{}",
            json!({ "medians": medians, "quiet": { "plain": plain, "tls": tls }, "rounds": rounds })
        );
        return Ok(());
    }
    println!("{:<22} {:>12} {:>12} {:>12}", "medians", "plain", "TLS", "TLS / plain");
    println!("{:<22} {plain:>12} {tls:>12}", "quiet rounds");
    for name in FIGURES {
        let [plain, tls, ratio] = [("plain", 2), ("tls", 2), ("ratio", 3)].map(|(column, digits)| {
            medians[name][column].as_f64().map_or("none".to_owned(), |n| format!("{n:.digits$}"))
        });
        println!("{name:<22} {plain:>12} {tls:>12} {ratio:>12}");
    }
    Ok(())
}

fn is_quiet(report: &Value) -> bool {
    report["others_cores"].as_f64().is_some_and(|cores| cores <= OTHERS_MAX)
}

fn medians(reports: &[Vec<Value>; 2]) -> Map<String, Value> {
    let compared = FIGURES.map(|name| {
        let [plain, tls] = reports.each_ref().map(|side| median(side, name));
        let ratio = tls.zip(plain).map(|(tls, plain)| tls / plain);
        (name.to_owned(), json!({ "plain": plain, "tls": tls, "ratio": ratio }))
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
        let medians = medians(&sides.map(|side| side.map(round).to_vec()));
        assert_eq!(medians["operations_per_s"], json!({ "plain": 100.0, "tls": 90.0, "ratio": 0.9 }));
        assert_eq!(medians["p99_us"]["ratio"], Value::Null);
    }
}
