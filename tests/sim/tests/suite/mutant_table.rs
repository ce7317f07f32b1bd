//! No mutant is without something that kills it.

use std::fs;
use std::path::Path;

use palisade_sim::mutants::{Row, TABLE};
use palisade_types::Mutant;

/// Whether a Rust file at or below this path contains all these texts.
fn any_source_has(path: &Path, texts: &[String]) -> bool {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().any(|entry| any_source_has(&entry.path(), texts));
    }
    path.extension().is_some_and(|it| it == "rs")
        && fs::read_to_string(path).is_ok_and(|source| texts.iter().all(|text| source.contains(text)))
}

#[test]
fn every_mutant_has_one_row_and_each_named_test_switches_its_mutant_on() {
    let rows = Row::all(&fs::read_to_string(TABLE).unwrap());
    for mutant in Mutant::ALL {
        assert_eq!(rows.iter().filter(|row| row.mutant() == mutant).count(), 1, "rows of {mutant:?}");
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for row in rows {
        let Row::Test { mutant, folder, name } = row else { continue };
        let texts = [format!("fn {name}()"), format!("Mutant::{mutant:?}")];
        assert!(any_source_has(&root.join(&folder), &texts), "no file in {folder} has {texts:?}");
    }
}
