//! The statements for PostgreSQL.

use super::protection::{Mode, Operation, Protection};

/// The Python package installs the same file.
const MIGRATION: &str = include_str!("../../../../../net/python/palisade/postgres.sql");

pub(super) fn statements(protection: Option<&Protection<'_>>) -> Vec<String> {
    std::iter::once(MIGRATION.to_owned()).chain(protection.map(protect)).collect()
}

fn protect(protection: &Protection<'_>) -> String {
    let Protection { table, key, column, operations, mode } = protection;
    let subject =
        format!("{}, {}, {}", text(table), text(key), column.map_or_else(|| "NULL".to_owned(), text));
    // The options of 0.1.4 print the call of 0.1.4, which scripts may use without the migration.
    if *mode != Mode::Strict && *operations == Operation::ALL {
        return format!("\nSELECT palisade_protect({subject}, warn => {});\n", *mode == Mode::Warn);
    }
    let operations = operations.iter().map(|it| it.name()).collect::<Vec<_>>().join(", ");
    let mode = match mode {
        Mode::Strict => "strict",
        Mode::Lenient => "lenient",
        Mode::Warn => "warn",
    };
    format!("\nSELECT palisade_protect_table({subject}, operations => '{operations}', mode => '{mode}');\n")
}

/// A literal that means the same with any `standard_conforming_strings`. Knex would take `?` for a parameter.
fn text(text: &str) -> String {
    let prefix = if text.contains(['\\', '?']) { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\\', r"\\").replace('\'', "''").replace('?', r"\077"))
}
