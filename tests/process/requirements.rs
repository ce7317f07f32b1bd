//! The check by which other tests decide whether they can run.

use crate::support::requirements::failure_of;

#[test]
fn a_program_that_is_missing_or_fails_is_reported_with_the_cause() {
    assert_eq!(failure_of(&["sh", "-c", "echo harmless >&2"]), None);
    let stub = failure_of(&["sh", "-c", "echo 'not in this version' >&2; exit 127"]).unwrap();
    assert!(stub.contains("127") && stub.contains("not in this version"), "{stub}");
    assert!(failure_of(&["/no/such/program"]).unwrap().contains("No such file"));
}
