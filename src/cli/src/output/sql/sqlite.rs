//! The statements for SQLite.

use super::protection::{Operation, Protection};

/// The Python package installs the same file.
const MIGRATION: &str = include_str!("../../../../../net/python/palisade/sqlite.sql");

pub(crate) fn statements(protection: Option<&Protection<'_>>) -> Vec<String> {
    // Unlike BEGIN, a savepoint also works inside the transaction of a migration tool.
    let mut statements = vec!["SAVEPOINT palisade;\n".to_owned()];
    // Only the last line of a statement ends with a semicolon, except inside a trigger.
    let mut statement = String::new();
    for line in MIGRATION.split_inclusive('\n') {
        statement.push_str(line);
        if line.ends_with(if statement.contains("CREATE TRIGGER") { "END;\n" } else { ";\n" }) {
            statements.push(std::mem::take(&mut statement));
        }
    }
    statements.extend(protection.into_iter().flat_map(protect));
    statements.push("RELEASE palisade;\n".to_owned());
    statements
}

fn protect(protection: &Protection<'_>) -> Vec<String> {
    let Protection { table, column, renamed_from, .. } = protection;
    // SQLite does not check the names in a trigger, and takes an unknown name without a table for a string.
    let selected = column.map_or_else(|| "1".to_owned(), |column| format!("own.{}", name(column)));
    let (new_name, old_name) = (text(table), text(renamed_from.unwrap_or(table)));
    let mut statements = vec![
        format!("\nSELECT {selected} FROM {} AS own LIMIT 0;\n", name(table)),
        format!("INSERT INTO palisade_check_names VALUES ({new_name}, {old_name});\n"),
    ];
    for operation in Operation::ALL {
        for table in std::iter::once(table).chain(renamed_from) {
            statements.push(format!("DROP TRIGGER IF EXISTS {};\n", name(&operation.trigger(table))));
        }
        statements.extend(create_trigger(protection, operation));
    }
    statements
}

fn create_trigger(protection: &Protection<'_>, operation: Operation) -> Option<String> {
    let Protection { table, key, column, operations, .. } = protection;
    let lacks_fence = |row: &str| {
        let key = match column {
            None => text(key),
            Some(column) => format!("replace({}, '%s', {row}.{})", text(key), name(column)),
        };
        format!("NOT EXISTS (SELECT 1 FROM palisade_pass WHERE key = {key})")
    };
    let condition = match operation {
        Operation::Insert => lacks_fence("NEW"),
        Operation::Update if column.is_some() => format!("{}\nOR {}", lacks_fence("OLD"), lacks_fence("NEW")),
        Operation::Update | Operation::Delete => lacks_fence("OLD"),
    };
    let message = text(&format!(
        "this write to {table} needs a fence of the lock {key}; take the lock with fence_at, and begin the \
         transaction with palisade.fenced or INSERT INTO palisade_fence"
    ));
    let body = if operations.contains(&operation) {
        format!("SELECT RAISE(ROLLBACK, {message});")
    } else if operation == Operation::Insert {
        // REPLACE overwrites a row, but fires only this trigger. It shows by overriding the trigger's OR IGNORE.
        format!(
            "INSERT OR IGNORE INTO palisade_step (rowid, key) VALUES (1, x'00'), (1, x'01');\n    \
             SELECT RAISE(ROLLBACK, {message}) FROM palisade_step WHERE key = x'01';\n    \
             DELETE FROM palisade_step;"
        )
    } else {
        return None;
    };
    let (trigger, event) = (name(&operation.trigger(table)), operation.name().to_uppercase());
    let table = name(table);
    Some(format!(
        "CREATE TRIGGER {trigger} AFTER {event} ON {table}\nWHEN {condition} BEGIN\n    {body}\nEND;\n"
    ))
}

fn text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
