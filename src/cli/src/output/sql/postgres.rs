//! The statements for PostgreSQL.

use super::protection::Protection;

/// The Python package installs the same file.
const MIGRATION: &str = include_str!("../../../../../net/python/palisade/postgres.sql");

pub(crate) fn statements(protection: Option<&Protection<'_>>) -> Vec<String> {
    std::iter::once(MIGRATION.to_owned()).chain(protection.map(protect)).collect()
}

fn protect(protection: &Protection<'_>) -> String {
    let Protection { table, key, column, operations, only_warns, .. } = protection;
    let subject =
        format!("{}, {}, {}", text(table), text(key), column.map_or_else(|| "NULL".to_owned(), text));
    let operations = operations.iter().map(|it| it.name()).collect::<Vec<_>>().join(", ");
    let mode = if *only_warns { "warn" } else { "strict" };
    format!("\nSELECT palisade_protect_table({subject}, operations => '{operations}', mode => '{mode}');\n")
}

/// A literal that means the same with any `standard_conforming_strings`. Knex would take `?` for a parameter.
fn text(text: &str) -> String {
    let prefix = if text.contains(['\\', '?']) { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\\', r"\\").replace('\'', "''").replace('?', r"\077"))
}
