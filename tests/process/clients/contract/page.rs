//! tests/CONTRACT.md against the tests.

use std::fs::read_to_string;

use crate::clients::language::in_tree;

#[test]
fn every_test_that_the_page_names_exists() {
    let page = read_to_string(in_tree("tests/CONTRACT.md")).unwrap();
    let (mut source, mut named) = (String::new(), 0);
    let last_cells = page.lines().filter_map(|line| line.strip_suffix('|')?.rsplit('|').next());
    // Between backticks is a file, or a test in the file that was named last.
    for word in last_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)) {
        if word.contains('.') {
            let folder = if word.contains('/') { "." } else { "tests/process/clients/contract" };
            source = read_to_string(in_tree(folder).join(word)).unwrap_or_else(|e| panic!("{word}: {e}"));
        } else {
            assert!(source.contains(word), "{word} is not in its file");
            named += 1;
        }
    }
    assert!(named >= 50, "only {named} tests are named");
}
