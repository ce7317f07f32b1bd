//! Checks the table of permissions against the doc comments of `Verb`. `UPDATE=1` rewrites the table.
//!
//! tests/process/security/permissions.rs runs each command of the table with only the permission of its row.

use std::fs;

use palisade_types::access::Verb;

use crate::{comments, read, root};

const PAGE: &str = "docs/security/access.md";
const HEAD: &str = "<!-- generated: permissions -->\n\n| Permission | Allows |\n|---|---|\n";

fn rows() -> String {
    let source = read("types/src/access/mod.rs");
    let lines: Vec<&str> = source.lines().skip_while(|line| *line != "pub enum Verb {").collect();
    let rows_of = |verb: &Verb| {
        let variant = format!("{verb:?},");
        let at = lines.iter().position(|line| line.trim() == variant).expect("the variant");
        let items = comments::items(&comments::at_end(&lines[..at]));
        assert!(!items.is_empty(), "the comment of {verb:?} lists no commands");
        let name = verb.word();
        items
            .into_iter()
            .map(move |(scope, text)| format!("| `{name}` {} | {text} |\n", scope.to_lowercase()))
    };
    Verb::ALL.iter().flat_map(rows_of).collect()
}

#[test]
fn every_permission_has_its_rows() {
    let page = read(PAGE);
    let (before, rest) = page.split_once(HEAD).expect("the page has the table");
    let after: String = rest.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
    let generated = format!("{before}{HEAD}{}{after}", rows());
    if std::env::var_os("UPDATE").is_some() {
        fs::write(root().join(PAGE), generated).unwrap();
    } else {
        assert!(page == generated, "{PAGE} is out of date: run this test with UPDATE=1");
    }
}
