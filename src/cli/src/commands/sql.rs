//! `palisade sql`: prints the migration that makes a database check fences.

mod mysql;
mod postgres;
mod protection;

use clap::{Args, ValueEnum};
use palisade_fence::Key;
use palisade_types::Explain;

use self::protection::{Mode, Operation, Protection};
use crate::exit::Failure;
use crate::output;

const SQLITE: &str = include_str!("sql/sqlite.sql");

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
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
    /// Require a takeover from each holder, accept only one cluster, and notice if the floors are dropped.
    #[arg(long, requires = "table", conflicts_with = "warn")]
    strict: bool,
    /// Allow writes without a fence, and only warn about them.
    #[arg(long, requires = "table")]
    warn: bool,
    /// Require the fence only for these operations, separated by commas. The default is all of them.
    #[arg(long, value_name = "LIST", requires = "table", value_delimiter = ',', value_parser = Operation::parse)]
    operations: Vec<Operation>,
    /// Replace the triggers that a MySQL table got under this earlier name.
    #[arg(long, value_name = "TABLE", requires = "table")]
    renamed_from: Option<String>,
    /// Print a JSON array of statements, for migration tools that run one statement at a time.
    #[arg(long)]
    statements: bool,
}

pub(crate) fn run(args: &SqlArgs) -> Result<u8, Failure> {
    let protection = args.protection()?;
    let statements = match (args.database, &protection) {
        (Database::Postgres, _) => postgres::statements(protection.as_ref()),
        (Database::Mysql, _) => mysql::statements(protection.as_ref(), args.renamed_from.as_deref())?,
        (Database::Sqlite, None) => sqlite_statements(),
        (Database::Sqlite, Some(_)) => {
            return Err(Failure::usage(
                "SQLite cannot require a fence for a table"
                    .hint("leave out --table, and check the fence in each transaction"),
            ));
        }
    };
    let text = match args.database {
        _ if args.statements => {
            let trimmed: Vec<&str> = statements.iter().map(|statement| statement.trim()).collect();
            format!("{:#}\n", serde_json::Value::from(trimmed))
        }
        Database::Mysql => mysql::script(&statements),
        Database::Postgres | Database::Sqlite => statements.concat(),
    };
    output::write(text.as_bytes()).map(|()| 0)
}

impl SqlArgs {
    fn protection(&self) -> Result<Option<Protection<'_>>, Failure> {
        let (Some(table), Some(key)) = (&self.table, &self.key) else { return Ok(None) };
        Key::new(key).map_err(|e| Failure::usage(format!("invalid --key: {e}")))?;
        if key.contains("%s") != self.column.is_some() {
            return Err(Failure::usage(
                "--column and a %s in --key need each other"
                    .hint("for a lock for each row, write --key 'order/%s' --column id"),
            ));
        }
        if self.renamed_from.is_some() && self.database != Database::Mysql {
            return Err(Failure::usage(
                "--renamed-from is only for MySQL".hint("leave it out, because PostgreSQL follows a rename"),
            ));
        }
        let mode = match (self.strict, self.warn) {
            (true, _) => Mode::Strict,
            (_, true) => Mode::Warn,
            _ => Mode::Lenient,
        };
        let is_chosen = |it: &Operation| self.operations.is_empty() || self.operations.contains(it);
        let operations = Operation::ALL.into_iter().filter(is_chosen).collect();
        Ok(Some(Protection { table, key, column: self.column.as_deref(), operations, mode }))
    }
}

/// Only the last line of a statement ends with a semicolon, except inside a trigger.
fn sqlite_statements() -> Vec<String> {
    let mut statements = Vec::new();
    let mut statement = String::new();
    for line in SQLITE.split_inclusive('\n') {
        statement.push_str(line);
        if line.ends_with(if statement.contains("CREATE TRIGGER") { "END;\n" } else { ";\n" }) {
            statements.push(std::mem::take(&mut statement));
        }
    }
    statements
}
