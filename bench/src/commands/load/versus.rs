//! `load --tls`, `--against` and `--against-sessions`: two set-ups by turns, each round on a fresh cluster.

use std::path::Path;

use super::{Options, measure};
use crate::error::Result;
use crate::report::{Report, Spread, report};
use crate::turns::{Order, turns};

const FIGURES: [&str; 8] = [
    "operations_per_s",
    "p50_us",
    "p99_us",
    "server_cpu_us_per_op",
    "consensus_cpu_us_per_op",
    "client_cpu_us_per_op",
    "blocks_per_s",
    "fsyncs_per_s",
];

/// The names of two set-ups. Ratios are of the second to the first.
type Names = [&'static str; 2];

pub(super) fn plain_and_tls(options: &Options) -> Result<()> {
    run(["plain", "tls"], &[false, true].map(|tls_only| Options { tls_only, ..options.clone() }))
}

pub(super) fn old_and_new(options: &Options, old: &Path) -> Result<()> {
    let mut baseline = options.clone();
    baseline.target.launch.palisade = Some(old.to_owned());
    baseline.target.policy = None;
    run(["old", "new"], &[baseline, options.clone()])
}

/// The baseline has the default number of connections at most: many would slow a few sessions down.
pub(super) fn few_and_many(options: &Options, sessions: u32) -> Result<()> {
    let connections = options.connections.min(super::parse(&[]).connections);
    let baseline = Options { sessions, connections, keys: Some(options.keys()), ..options.clone() };
    run(["few", "many"], &[baseline, options.clone()])
}

fn run(names: Names, sides: &[Options; 2]) -> Result<()> {
    let mut rounds = [Vec::new(), Vec::new()];
    for (round, side) in turns(2, sides[0].rounds, Order::Rotated) {
        let (_, report) = measure(&sides[side])?;
        let figures = FIGURES.iter().chain(&["others_cores"]);
        let figures: String = figures.map(|name| format!("  {name} {}", report.get(name))).collect();
        let mark = if report.is_quiet() { "" } else { ": not counted" };
        eprintln!("round {round} {:<5}{figures}{mark}", names[side]);
        rounds[side].push(report);
    }
    let [first, second] = names;
    let medians = medians(names, &rounds);
    let quiet = rounds.each_ref().map(|side| side.iter().filter(|round| round.is_quiet()).count());
    if sides[0].json {
        let quiet = report! { first: quiet[0], second: quiet[1] };
        let rounds = report! { first: rounds[0], second: rounds[1] };
        println!("{}", report! { "medians": medians, "quiet": quiet, "rounds": rounds });
        return Ok(());
    }
    println!("{:<24} {first:>12} {second:>12} {:>12}", "medians", format!("{second} / {first}"));
    println!("{:<24} {:>12} {:>12}", "quiet rounds", quiet[0], quiet[1]);
    for name in FIGURES {
        let [first, second, ratio] = [(first, 2), (second, 2), ("ratio", 3)].map(|(column, digits)| {
            medians.number(&format!("{name}.{column}")).map_or("none".to_owned(), |n| format!("{n:.digits$}"))
        });
        println!("{name:<24} {first:>12} {second:>12} {ratio:>12}");
    }
    Ok(())
}

fn medians(names: Names, rounds: &[Vec<Report>; 2]) -> Report {
    FIGURES.into_iter().fold(report! {}, |medians, name| {
        let [first, second] = rounds
            .each_ref()
            .map(|side| Spread::over(side.iter().filter(|round| round.is_quiet()), name).map(|s| s.median));
        let ratio = second.zip(first).map(|(second, first)| second / first);
        medians.and(report! { name: { names[0]: first, names[1]: second, "ratio": ratio } })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_that_of_the_medians_of_quiet_rounds() {
        let round = |(rate, others): (u32, f64)| report! { "operations_per_s": rate, "others_cores": others };
        let sides = [[(500, 0.0), (90, 0.0), (100, 0.1)], [(80, 0.0), (1, 1.5), (100, 0.0)]];
        let medians = medians(["plain", "tls"], &sides.map(|side| side.map(round).to_vec()));
        let expected = serde_json::json!({ "plain": 100.0, "tls": 90.0, "ratio": 0.9 });
        assert_eq!((medians.get("operations_per_s"), medians.number("p99_us.ratio")), (&expected, None));
    }
}
