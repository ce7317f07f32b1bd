//! The model finds the two faults of re-entrance that a release had. Today's drivers run that release's libraries.

use std::path::Path;

use super::model::{Plan, Step};
use super::row::{Flavour, Row};
use crate::clients::language::{Language, in_tree, java_of, succeeds};
use crate::clients::scene::HOUR;
use crate::support::{note, program};

const COMMIT: &str = "a9d23a6";

#[test]
#[ignore = "needs the released programs: .ci/long asks for it"]
fn the_model_finds_that_java_freed_a_key_with_its_outer_level() {
    Flavour::Java.play(|row| finds(row, Step::ReleaseOuter));
}

#[test]
#[ignore = "needs the released programs: .ci/long asks for it"]
fn the_model_finds_that_node_freed_a_key_with_an_inner_level() {
    Flavour::Node.play(|row| finds(row, Step::ReleaseInner));
}

fn finds(row: &Row, fault: Step) {
    let Some(releases) = std::env::var_os("PALISADE_TEST_RELEASED") else {
        return note("SKIPPED: PALISADE_TEST_RELEASED does not name the released programs");
    };
    let (copy, language) =
        (tempfile::tempdir().expect("a folder"), row.flavour.language().expect("a language"));
    let script = r#"cp -r --parents package.json net/node net/java/src/main "$0"
        cp "$1"/net/node/test/driver*.mjs "$0/net/node/test"
        ln -s "$1/node_modules" "$0""#;
    let source = Path::new(&releases).join(COMMIT).join("source");
    succeeds(program("sh").args(["-ec", script]).arg(copy.path()).arg(in_tree(".")).current_dir(source));
    language.build(copy.path());
    let driver = || match language {
        Language::Java => java_of(&[copy.path(), &in_tree(".")], "palisade.test.Driver"),
        _ => language.driver_of(copy.path()),
    };
    // In that release, a set of Node did not re-enter at all.
    let plans = (1..=20).map(|seed| Plan { seed, steps: 100, has_sets: false });
    let violations = plans.filter_map(|plan| plan.run(row, &|| row.start(driver(), HOUR)).err());
    let mut violations = violations.inspect(|violation| eprintln!("{violation:?}"));
    assert!(violations.any(|found| found.after == fault && found.what.contains("second holder")));
}
