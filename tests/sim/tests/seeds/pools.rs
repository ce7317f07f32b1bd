//! The seeds of the profile `pools`.

use palisade_sim::check::outcomes::Row;
use palisade_sim::options::Profile;
use palisade_sim::report::Report;

/// Each case must occur so often, all seeds together.
const EACH: u64 = 10;

const OUTCOMES: &[Row] = &[
    ("acquire place", &["granted", "queued", "denied", "bad request"]),
    ("resize", &["acted", "bad request"]),
    ("retire", &["a pool", "in use"]),
    ("wait", &["offered"]),
    ("stop run", &["done"]),
    ("date", &["told"]),
];

const READ: &[&str] = &["linearizable", "lease", "stale"];

const SERVED: &[Row] = &[("pool", READ), ("list pools", READ)];

#[test]
fn pools_stops_and_dates_break_no_rule() {
    let (outcomes, served) = Report::counts(super::reports(Profile::Pools));
    let mut cases = Vec::new();
    for (seen, rows) in [(outcomes, OUTCOMES), (served, SERVED)] {
        let pairs = rows.iter().flat_map(|(what, answers)| answers.iter().map(|answer| (*what, *answer)));
        cases.extend(pairs.map(|pair| (pair, seen.get(&pair).copied().unwrap_or_default())));
    }
    println!("{cases:?}");
    cases.retain(|(_, times)| *times < EACH);
    assert!(cases.is_empty(), "too seldom: {cases:?}");
}
