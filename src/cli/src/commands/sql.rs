//! `palisade sql`: prints the migration that makes a database check fences.

use clap::{Args, ValueEnum};
use palisade_fence::Key;

use crate::exit::Failure;
use crate::output;

/// The Python package installs the same file.
const POSTGRES: &str = include_str!("../../../../net/python/palisade/postgres.sql");
const MYSQL: &str = include_str!("sql/mysql.sql");
const SQLITE: &str = include_str!("sql/sqlite.sql");
/// MySQL allows 64 characters in the name of a trigger, of which the prefix takes 11.
const MYSQL_TABLE_CHARS_MAX: usize = 53;

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Database {
    #[value(alias = "postgresql")]
    Postgres,
    #[value(alias = "mariadb")]
    Mysql,
    #[value(alias = "sqlite3")]
    Sqlite,
}

#[derive(Args, Debug)]
pub(crate) struct SqlArgs {
    /// Print the migration for this database. For MariaDB, use mysql.
    #[arg(ignore_case = true)]
    database: Database,
    /// Also protect this table, so that it refuses every write without a current fence.
    #[arg(long, value_name = "TABLE", requires = "key")]
    table: Option<String>,
    /// Require a fence of the lock with this key. With --column, write %s for the row's value, as in order/%s.
    #[arg(long, value_name = "KEY", requires = "table")]
    key: Option<String>,
    /// Use a separate lock for each value of this column.
    #[arg(long, value_name = "COLUMN", requires = "table")]
    column: Option<String>,
    /// Allow writes without a fence, and only warn about them.
    #[arg(long, requires = "table")]
    warn: bool,
}

pub(crate) fn run(args: &SqlArgs) -> Result<u8, Failure> {
    let migration = match args.database {
        Database::Postgres => POSTGRES,
        Database::Mysql => MYSQL,
        Database::Sqlite => SQLITE,
    };
    let protection = match (&args.table, &args.key) {
        (Some(table), Some(key)) => args.protection(table, key)?,
        _ => String::new(),
    };
    output::write(format!("{migration}{protection}").as_bytes()).map(|()| 0)
}

impl SqlArgs {
    fn protection(&self, table: &str, key: &str) -> Result<String, Failure> {
        Key::new(key).map_err(|e| Failure::usage(format!("invalid --key: {e}")))?;
        if key.contains("%s") != self.column.is_some() {
            return Err(Failure::usage(
                "--column and a %s in --key need each other; hint: for a lock for each row, write --key \
                 'order/%s' --column id",
            ));
        }
        match self.database {
            Database::Postgres => {
                let (table, key) = (postgres_text(table), postgres_text(key));
                let column = self.column.as_deref().map_or_else(|| "NULL".to_owned(), postgres_text);
                Ok(format!("\nSELECT palisade_protect({table}, {key}, {column}, warn => {});\n", self.warn))
            }
            Database::Mysql if table.chars().count() > MYSQL_TABLE_CHARS_MAX => Err(Failure::usage(format!(
                "the name of a protected MySQL table can have at most {MYSQL_TABLE_CHARS_MAX} characters"
            ))),
            Database::Mysql => Ok(self.mysql_triggers(table, key)),
            Database::Sqlite => Err(Failure::usage(
                "SQLite cannot require a fence for a table; hint: leave out --table, and check the fence in \
                 each transaction",
            )),
        }
    }

    /// A procedure cannot create triggers in MySQL. The table is locked, so that no write comes between the old
    /// triggers and the new ones. Wrong names fail before the old triggers are dropped.
    fn mysql_triggers(&self, table: &str, key: &str) -> String {
        let (name, text, key) = (mysql_name(table), mysql_text(table), mysql_text(key));
        let column = self.column.as_deref().map(mysql_name);
        let key_of = |row: &str| match &column {
            None => key.clone(),
            Some(column) => {
                format!("replace({key}, '%s', CAST(CONVERT({row}.{column} USING utf8mb4) AS BINARY))")
            }
        };
        let warn_for = if self.warn { &text } else { "NULL" };
        let triggers =
            [("i", "INSERT", "NEW", "NEW"), ("u", "UPDATE", "OLD", "NEW"), ("d", "DELETE", "OLD", "OLD")]
                .map(|(letter, event, before, after)| {
                    let trigger = mysql_name(&format!("palisade_{letter}_{table}"));
                    format!(
                        "DROP TRIGGER IF EXISTS {trigger};\n\
                     CREATE TRIGGER {trigger} AFTER {event} ON {name} FOR EACH ROW\n\
                     CALL palisade_require({}, {}, {warn_for});\n",
                        key_of(before),
                        key_of(after)
                    )
                });
        format!(
            "\nSELECT {} FROM {name} LIMIT 0;\nCALL palisade_check_table({text});\n\
             LOCK TABLES {name} WRITE;\n{}UNLOCK TABLES;\n",
            column.as_deref().unwrap_or("1"),
            triggers.concat()
        )
    }
}

/// A literal that means the same with any `standard_conforming_strings`.
fn postgres_text(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\\', r"\\").replace('\'', "''"))
}

/// A literal that means the same with any SQL mode and character set.
fn mysql_text(text: &str) -> String {
    if text.bytes().all(|byte| byte.is_ascii_graphic() && !br"\'".contains(&byte)) {
        return format!("'{text}'");
    }
    format!("X'{}'", text.bytes().map(|byte| format!("{byte:02x}")).collect::<String>())
}

fn mysql_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
