//! The seeds of the profile `fleets`.

use palisade_sim::options::Profile;
use palisade_sim::report::Report;

#[test]
fn members_and_registrations_break_no_rule() {
    let (outcomes, served) = Report::counts(super::reports(Profile::Fleets));
    let cases = [
        (&outcomes, ("join pool", "granted")),
        (&outcomes, ("join pool", "bad request")),
        (&outcomes, ("register", "put")),
        (&outcomes, ("register", "owned by other")),
        (&served, ("share", "share")),
    ];
    for (seen, case) in cases {
        assert!(seen.get(&case).is_some_and(|times| *times >= 10), "{case:?} is too seldom in {seen:?}");
    }
}
