//! The exceptions to the released tests follow the rules of tests/promise/README.md.

use std::fs::{read_dir, read_to_string};
use std::path::Path;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn has_a_valid_reason(group: &str) -> bool {
    let reason = Vec::from_iter(group.lines().map_while(|line| line.strip_prefix("# "))).join(" ");
    let is_shown = || {
        let (_, evidence) = reason.strip_prefix("Expects a wrong result: ")?.split_once(" Shown by ")?;
        let (file, test) = evidence.strip_suffix('`')?.split_once(" `")?;
        Some(!test.is_empty() && read_to_string(Path::new(ROOT).join(file)).ok()?.contains(test))
    };
    reason.starts_with("Uses internals: ") || is_shown() == Some(true)
}

#[test]
fn a_released_test_is_left_out_only_for_internals_or_for_a_result_that_a_test_shows_to_be_wrong() {
    for list in read_dir(Path::new(ROOT).join("tests/promise/left-out")).unwrap() {
        let path = list.unwrap().path();
        // This list has the breaks that 0.1.4 has already released.
        let may_break = path.ends_with("0.1.3");
        for group in read_to_string(&path).unwrap().split_terminator("\n\n") {
            let is_known_break = may_break && group.starts_with("# Broken by 0.1.4: ");
            assert!(is_known_break || has_a_valid_reason(group), "{}:\n{group}", path.display());
        }
    }
}

#[test]
fn calling_a_result_wrong_is_not_enough() {
    let group = |evidence| format!("# Expects a wrong result: it is.\n{evidence}file 1d");
    assert!(has_a_valid_reason(&group("# Shown by tests/tidy.rs `files_stay_small`\n")));
    for evidence in ["", "# Shown by tests/tidy.rs `no_such_test`\n", "# Shown by nowhere `fn`\n"] {
        assert!(!has_a_valid_reason(&group(evidence)), "{evidence}");
    }
    assert!(!has_a_valid_reason("file 1d"));
}
