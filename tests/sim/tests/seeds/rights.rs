//! The seeds of the profile `rights`.

use palisade_sim::check::outcomes::Row;
use palisade_sim::options::Profile;
use palisade_sim::report::Report;

/// Each case must occur so often, all seeds together.
const EACH: u64 = 5;

const REFUSED: &[&str] = &["not allowed"];

/// A refusal in the log is of a command that an older document had admitted.
const OUTCOMES: &[Row] = &[
    ("set access", &["acted", "bad request"]),
    ("take over", &["attached"]),
    ("acquire", REFUSED),
    ("wait", REFUSED),
];

const SERVED: &[Row] = &[
    ("open", REFUSED),
    ("acquire", REFUSED),
    ("put", REFUSED),
    ("note", REFUSED),
    ("operate", REFUSED),
    ("set access", &["not allowed"]),
    ("describe", REFUSED),
    ("watch", REFUSED),
    ("audit", &["stale", "not allowed"]),
    ("page", &["in part"]),
    ("events", &["in part"]),
    ("stale read", &["withheld"]),
];

#[test]
fn nobody_gets_or_sees_what_the_document_does_not_allow() {
    let (outcomes, served) = Report::counts(super::reports(Profile::Rights));
    for (seen, rows) in [(outcomes, OUTCOMES), (served, SERVED)] {
        for pair in rows.iter().flat_map(|(what, answers)| answers.iter().map(|answer| (*what, *answer))) {
            assert!(seen.get(&pair) >= Some(&EACH), "{pair:?} is too seldom: {seen:?}");
        }
    }
}
