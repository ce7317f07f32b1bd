//! The seeds of the profile `notes`.

use palisade_sim::check::outcomes::Row;
use palisade_sim::options::Profile;
use palisade_sim::report::Report;

/// Each case must occur so often, all seeds together.
const EACH: u64 = 10;

const OUTCOMES: &[Row] = &[
    ("note", &["done", "bad request", "quota", "ticket finished"]),
    ("note and release", &["done", "bad request", "quota"]),
    ("once", &["granted", "queued", "denied", "slot done", "slot given up", "class", "quota"]),
    ("finish run", &["done", "class"]),
    ("retire", &["acted"]),
];

const READ: &[&str] = &["linearizable", "lease", "stale"];

const SERVED: &[Row] = &[("get note", READ), ("list notes", READ), ("list runs", READ), ("list jobs", READ)];

#[test]
fn notes_and_slots_break_no_rule() {
    let reports = super::reports(Profile::Notes);
    let sum = |of: fn(&Report) -> u64| reports.iter().map(of).sum::<u64>();
    let mut cases = vec![
        (("grants", "with a note"), sum(|r| r.notes.carried)),
        (("grants", "ended by operators"), sum(|r| r.ousted)),
        (("notes", "of zombies"), sum(|r| r.notes.zombies)),
        (("watched notes", "listed"), sum(|r| r.notes.listed)),
        (("watched notes", "changed"), sum(|r| r.notes.told)),
        (("watched notes", "coalesced"), sum(|r| r.notes.coalesced)),
        (("hosts", "succeeded"), sum(|r| r.ledger.successes)),
        (("hosts", "skipped"), sum(|r| r.ledger.skipped)),
        (("snapshots", "installed"), sum(|r| r.installs)),
    ];
    let (outcomes, served) = Report::counts(reports);
    for (seen, rows) in [(outcomes, OUTCOMES), (served, SERVED)] {
        let pairs = rows.iter().flat_map(|(what, answers)| answers.iter().map(|answer| (*what, *answer)));
        cases.extend(pairs.map(|pair| (pair, seen.get(&pair).copied().unwrap_or_default())));
    }
    println!("{cases:?}");
    cases.retain(|(_, times)| *times < EACH);
    assert!(cases.is_empty(), "too seldom: {cases:?}");
}
