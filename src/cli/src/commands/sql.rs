//! `palisade sql`: prints the migration that makes a database check fences.

use clap::{Args, ValueEnum};
use palisade_fence::Key;
use palisade_types::Explain;

use crate::exit::Failure;
use crate::output;
use crate::output::sql::protection::{Operation, Protection};
use crate::output::sql::{mysql, postgres, sqlite};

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
    /// Allow writes without a fence, and only warn about them. SQLite cannot do this.
    #[arg(long, requires = "table")]
    warn: bool,
    /// Require the fence only for these operations, separated by commas. The default is all of them.
    #[arg(long, value_name = "LIST", requires = "table", value_delimiter = ',', value_parser = Operation::parse)]
    operations: Vec<Operation>,
    /// Replace the triggers that a MySQL or SQLite table got under this earlier name.
    #[arg(long, value_name = "TABLE", requires = "table")]
    renamed_from: Option<String>,
    /// Print a JSON array of statements, for migration tools that run one statement at a time.
    #[arg(long)]
    statements: bool,
}

pub(crate) fn run(args: &SqlArgs) -> Result<u8, Failure> {
    let protection = args.protection()?;
    let statements = match args.database {
        Database::Postgres => postgres::statements(protection.as_ref()),
        Database::Mysql => mysql::statements(protection.as_ref())?,
        Database::Sqlite => sqlite::statements(protection.as_ref()),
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
        if self.renamed_from.is_some() && self.database == Database::Postgres {
            return Err(Failure::usage(
                "--renamed-from is only for MySQL and SQLite"
                    .hint("leave it out, because PostgreSQL follows a rename"),
            ));
        }
        if self.warn && self.database == Database::Sqlite {
            return Err(Failure::usage(
                "SQLite cannot warn about a write"
                    .hint("leave out --warn, once every writer passes its fence"),
            ));
        }
        let is_chosen = |it: &Operation| self.operations.is_empty() || self.operations.contains(it);
        let operations = Operation::ALL.into_iter().filter(is_chosen).collect();
        let (column, renamed_from) = (self.column.as_deref(), self.renamed_from.as_deref());
        Ok(Some(Protection { table, key, column, operations, only_warns: self.warn, renamed_from }))
    }
}
