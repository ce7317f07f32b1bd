//! The statements for MySQL and MariaDB. A procedure cannot create or drop triggers there, so they are written here.

use super::protection::{Operation, Protection};
use crate::exit::Failure;

const MIGRATION: &str = include_str!("mysql.sql");
/// Ends each statement in that file.
const END: &str = " //\n";
/// MySQL allows 64 characters in the name of a trigger, of which the prefix takes 11.
const TABLE_CHARS_MAX: usize = 53;

pub(crate) fn statements(protection: Option<&Protection<'_>>) -> Result<Vec<String>, Failure> {
    let mut statements: Vec<String> = MIGRATION.split_terminator(END).map(str::to_owned).collect();
    let Some(protection) = protection else { return Ok(statements) };
    let Protection { table, column, operations, renamed_from, .. } = protection;
    let names = [*table, renamed_from.unwrap_or(table)];
    if names.iter().any(|name| name.chars().count() > TABLE_CHARS_MAX) {
        return Err(Failure::usage(format!(
            "the name of a protected MySQL table can have at most {TABLE_CHARS_MAX} characters"
        )));
    }
    // Wrong names fail before anything is changed.
    statements.extend([
        format!("\nSELECT {} FROM {} LIMIT 0", column.map_or_else(|| "1".to_owned(), name), name(table)),
        format!("CALL palisade_check_table({})", text(table)),
        format!("CALL palisade_check_names({}, {})", text(names[0]), text(names[1])),
    ]);
    // The lock keeps writes from coming between the old triggers and the new ones.
    statements.push(format!("LOCK TABLES {} WRITE", name(table)));
    for operation in Operation::ALL {
        let dropped = std::iter::once(*table).chain(*renamed_from);
        statements
            .extend(dropped.map(|table| format!("DROP TRIGGER IF EXISTS {}", trigger(operation, table))));
        if operations.contains(&operation) {
            statements.push(create_trigger(protection, operation));
        }
    }
    statements.push("UNLOCK TABLES".to_owned());
    Ok(statements)
}

/// The statements as input for the `mysql` client.
pub(crate) fn script(statements: &[String]) -> String {
    format!("DELIMITER //\n{}{END}DELIMITER ;\n", statements.join(END))
}

fn create_trigger(protection: &Protection<'_>, operation: Operation) -> String {
    let Protection { table, key, column, only_warns, .. } = protection;
    let key_of = |row: &str| match column {
        None => text(key),
        Some(column) => {
            format!(
                "replace({}, '%s', CAST(CONVERT({row}.{} USING utf8mb4) AS BINARY))",
                text(key),
                name(column)
            )
        }
    };
    let warn_for = if *only_warns { text(table) } else { "NULL".to_owned() };
    let check = |row: &str| format!("CALL palisade_check(@palisade_fence, {}, {warn_for})", key_of(row));
    let body = match operation {
        Operation::Update if column.is_some() => format!(
            "BEGIN\n    {};\n    IF NOT CAST({} AS BINARY) <=> {} THEN\n        {};\n    END IF;\nEND",
            check("OLD"),
            key_of("OLD"),
            key_of("NEW"),
            check("NEW")
        ),
        Operation::Insert => check("NEW"),
        Operation::Update | Operation::Delete => check("OLD"),
    };
    let (trigger, event) = (trigger(operation, table), operation.name().to_uppercase());
    format!("CREATE TRIGGER {trigger} AFTER {event} ON {} FOR EACH ROW\n{body}", name(table))
}

fn trigger(operation: Operation, table: &str) -> String {
    name(&operation.trigger(table))
}

/// A literal that means the same with any SQL mode and character set.
fn text(text: &str) -> String {
    if text.bytes().all(|byte| byte.is_ascii_graphic() && !br"\'".contains(&byte)) {
        return format!("'{text}'");
    }
    format!("X'{}'", text.bytes().map(|byte| format!("{byte:02x}")).collect::<String>())
}

fn name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
