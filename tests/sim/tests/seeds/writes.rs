//! The seeds of the profile `writes`.

use palisade_sim::check::outcomes::Row;
use palisade_sim::options::Profile;
use palisade_sim::report::Report;

/// Each answer must occur so often, all seeds together.
const EACH: u64 = 5;

const OUTCOMES: &[Row] = &[(
    "write",
    &[
        "written",
        "guard failed",
        "owned by other",
        "bad request",
        "quota",
        "ticket finished",
        "session ended",
    ],
)];

const SERVED: &[Row] = &[("write", &["not leader", "interrupted", "busy", "not allowed"])];

#[test]
fn guarded_writes_break_no_rule() {
    let reports = super::reports(Profile::Writes);
    let (outcomes, served) = Report::counts(reports);
    let mut cases = Vec::new();
    for (seen, rows) in [(outcomes, OUTCOMES), (served, SERVED)] {
        let pairs = rows.iter().flat_map(|(what, answers)| answers.iter().map(|answer| (*what, *answer)));
        cases.extend(pairs.map(|pair| (pair.1, seen.get(&pair).copied().unwrap_or_default(), EACH)));
    }
    let sum = |count: fn(&Report) -> u64| reports.iter().map(count).sum::<u64>();
    // Each minimum is about half of what the seeds give.
    cases.extend([
        ("successes", sum(|r| r.guarded.written), 6_000),
        ("successes of callers", sum(|r| r.guarded.by_callers), 800),
        ("increments", sum(|r| r.guarded.increments), 2_000),
        ("successes under a fence", sum(|r| r.guarded.fenced), 1_500),
        ("successes that were acknowledged again", sum(|r| r.guarded.repeated), 40),
        ("successes that no client learned of", sum(|r| r.guarded.untold), 150),
        ("conflicts", sum(|r| r.guarded.conflicts), 700),
        ("fences that had a successor", sum(|r| r.guarded.superseded), 500),
        ("other failures", sum(|r| r.guarded.refused), 1_500),
        ("abandoned writes before a later success", sum(|r| r.guarded.abandoned), 1_000),
        ("reads", sum(|r| r.guarded.reads), 3_500),
        ("changes of lasting keys that watchers were told", sum(|r| r.told_lasting), 2_500),
    ]);
    println!("{cases:?}");
    cases.retain(|(_, times, least)| times < least);
    assert!(cases.is_empty(), "too seldom: {cases:?}");
}
