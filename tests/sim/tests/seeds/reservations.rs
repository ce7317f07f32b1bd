//! The seeds of the profile `reservations`.

use palisade_sim::check::outcomes::Row;
use palisade_sim::options::Profile;
use palisade_sim::report::Report;

/// Each case must occur so often, all seeds together.
const EACH: u64 = 10;

const OUTCOMES: &[Row] = &[
    ("reserve", &["acted", "bad request"]),
    ("acquire step", &["granted", "queued", "denied", "bad request"]),
    ("change reservation", &["acted", "bad request"]),
    ("reservation", &["expired"]),
    ("wait", &["not allowed"]),
];

#[test]
fn reservations_break_no_rule() {
    let (outcomes, _) = Report::counts(super::reports(Profile::Reservations));
    let pairs = OUTCOMES.iter().flat_map(|(what, answers)| answers.iter().map(|answer| (*what, *answer)));
    let mut cases: Vec<_> =
        pairs.map(|pair| (pair, outcomes.get(&pair).copied().unwrap_or_default())).collect();
    println!("{cases:?}");
    cases.retain(|(_, times)| *times < EACH);
    assert!(cases.is_empty(), "too seldom: {cases:?}");
}
