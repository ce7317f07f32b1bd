//! What the pages for SQL databases tell people to type, typed: by a holder, by its successor, and by the holder once more.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use palisade_fence::{Fence, sql};

use super::fence;
use super::servers::{Postgres, find};

/// The pieces of a page that are in this language.
fn pieces(page: &str, language: &str) -> Vec<String> {
    let mut pieces = Vec::new();
    for part in page.split("\n```").skip(1).step_by(2) {
        if let Some(piece) = part.strip_prefix(&format!("{language}\n")) {
            pieces.push(format!("{piece}\n"));
        }
    }
    pieces
}

/// Runs a program on some text, as a command under `palisade lock` with this fence.
fn run(command: &mut Command, fence: &Fence, text: &str) -> Output {
    command.env("PALISADE_KEY", fence.key().as_str());
    command.env("PALISADE_EPOCH", fence.epoch().to_string());
    command.env("PALISADE_BARRIER", fence.barrier().to_string());
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // Who stops early does not read to the end.
    let _ = std::io::Write::write_all(&mut child.stdin.take().unwrap(), text.as_bytes());
    child.wait_with_output().unwrap()
}

fn said(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
fn the_page_for_postgres_refuses_a_zombie_that_types_it() {
    let page = include_str!("../../../../docs/fencing/postgres.md");
    let Some(psql) = find("psql", "the Debian package postgresql-client") else { return };
    let Some(server) = Postgres::start() else { return };
    let psql = |fence: &Fence, text: &str| {
        let mut command = Command::new(&psql);
        run(command.args(["--no-psqlrc", "--dbname", &server.address()]), fence, text)
    };
    let body = || {
        let output = psql(&fence(1), "\\pset tuples_only\n\\pset format unaligned\nSELECT body FROM report");
        said(&output).lines().last().unwrap().to_owned()
    };
    let [tables, write, once] = &pieces(page, "sql")[..] else { panic!("the page has other pieces") };
    let fencing = include_str!("../../../../docs/fencing/overview.md");
    let [row] = &pieces(fencing, "sql")[..] else { panic!("the page has other pieces") };
    assert!(tables.contains(sql::POSTGRES_TABLES.trim()));
    let report = "CREATE TABLE report (name text PRIMARY KEY, body text, floor bigint NOT NULL DEFAULT 0);
                  INSERT INTO report VALUES ('daily', 'old');";
    // Twice, as whoever follows the page a second time.
    for text in [report, tables, tables] {
        let output = psql(&fence(1), &format!("\\set ON_ERROR_STOP on\n{text}"));
        assert!(output.status.success(), "{}", said(&output));
    }
    // At a prompt, where an error does not end psql, the rest is typed all the same.
    let at_prompt = |text: &str| text.replace("ON_ERROR_STOP on", "ON_ERROR_STOP off");
    let variables = write.split("BEGIN").next().unwrap();
    for (n, text) in [write.clone(), at_prompt(write), format!("{variables}{row}")].iter().enumerate() {
        let (old, new) = (fence(10 * n as u64 + 1), fence(10 * n as u64 + 2));
        let by = |who: &str| text.replace("'new'", &format!("'{who}'"));
        for (fence, who) in [(&old, "by the old"), (&new, "by the new"), (&new, "by the new again")] {
            let output = psql(fence, &by(who));
            assert!(output.status.success(), "{}", said(&output));
            assert_eq!(body(), who, "{}", said(&output));
        }
        let output = psql(&old, &by("by the zombie"));
        assert_eq!(body(), "by the new again", "{}", said(&output));
        match n {
            0 => assert!(
                output.status.code() == Some(3) && said(&output).contains("superseded"),
                "{}",
                said(&output)
            ),
            1 => assert!(said(&output).contains("ROLLBACK"), "{}", said(&output)),
            _ => assert!(said(&output).contains("UPDATE 0"), "{}", said(&output)),
        }
    }
    for (epoch, who) in
        [(50, "done"), (50, "done twice"), (51, "done by the successor"), (50, "done by the zombie")]
    {
        let output =
            psql(&fence(epoch), &format!("{variables}{}", once.replace("'new'", &format!("'{who}'"))));
        assert_eq!(body(), "done", "{}", said(&output));
    }
}

/// The pieces of the page in a directory with `reports.db`.
struct Sqlite<'a> {
    dir: &'a Path,
    /// Options beside.
    how: &'a str,
}

impl Sqlite<'_> {
    fn shell(&self, fence: &Fence, text: &str) -> Output {
        let text = text.replace("sqlite3 ", &format!("sqlite3 {}", self.how));
        run(Command::new("sh").current_dir(self.dir), fence, &text)
    }

    fn sql(&self, text: &str) -> String {
        let output =
            run(Command::new("sqlite3").current_dir(self.dir).args(["-bail", "reports.db"]), &fence(1), text);
        assert!(output.status.success(), "{}", said(&output));
        said(&output).trim().to_owned()
    }

    fn body(&self) -> String {
        self.sql("SELECT body FROM report")
    }

    /// A holder, its successor, and the holder once more.
    fn refuses_a_zombie(&self, text: &str) -> Output {
        let by = |who: &str| text.replace("'new'", &format!("'{who}'"));
        for (epoch, who) in [(11, "by the old"), (12, "by the new"), (12, "by the new again")] {
            let output = self.shell(&fence(epoch), &by(who));
            assert!(output.status.success(), "{}", said(&output));
            assert_eq!(self.body(), who, "{}", said(&output));
        }
        let output = self.shell(&fence(11), &by("by the zombie"));
        assert_eq!(self.body(), "by the new again", "{}{}", self.how, said(&output));
        output
    }
}

#[test]
fn the_page_for_sqlite_refuses_a_zombie_that_types_it() {
    let page = include_str!("../../../../docs/fencing/sqlite.md");
    if find("sqlite3", "the Debian package sqlite3").is_none() {
        return;
    }
    let [row, write, once] = &pieces(page, "sh")[..] else { panic!("the page has other pieces") };
    let [tables] = &pieces(page, "sql")[..] else { panic!("the page has other pieces") };
    let upgrade = include_str!("../../../../docs/operate/upgrade-older.md");
    let [renewed] = &pieces(upgrade, "sql")[..] else { panic!("the page has other pieces") };
    assert!(tables.contains(sql::SQLITE_TABLES.trim()));
    // From a file, at a prompt, and from a file without `.bail on`.
    let without = write.replace(".bail on\n", "");
    for (how, write, once) in [
        ("", write, once.clone()),
        ("-interactive ", write, once.clone()),
        ("", &without, once.replace(".bail on\n", "")),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let db = Sqlite { dir: dir.path(), how };
        db.sql(
            "CREATE TABLE report (name TEXT PRIMARY KEY, body TEXT, floor INTEGER NOT NULL DEFAULT 0);
             INSERT INTO report (name, body) VALUES ('daily', 'old');",
        );
        // Twice, as whoever follows the page a second time.
        db.sql(tables);
        db.sql(tables);
        let refused = db.refuses_a_zombie(write);
        assert!(!refused.status.success() && said(&refused).contains("superseded"), "{}", said(&refused));
        for (epoch, who) in
            [(20, "done"), (20, "done twice"), (21, "done by the successor"), (20, "done by the zombie")]
        {
            let output = db.shell(&fence(epoch), &once.replace("'new'", &format!("'{who}'")));
            assert_eq!(db.body(), "done", "{}", said(&output));
        }
        let zombie = db.shell(&fence(20), &once.replace("2026-12-24", "2026-12-25"));
        assert_eq!(db.body(), "done", "{}", said(&zombie));
        assert_eq!(
            db.sql("SELECT count(*) FROM palisade_operation"),
            "1",
            "what a zombie does not do is not on record"
        );
        if how.is_empty() {
            assert_eq!(said(&db.refuses_a_zombie(row)), "");
        }
    }
    made_strict(tables, renewed, write);
}

/// Tables as they were made at first work as they are, and can be made anew.
fn made_strict(tables: &str, renewed: &str, write: &str) {
    let dir = tempfile::tempdir().unwrap();
    let db = Sqlite { dir: dir.path(), how: "" };
    db.sql(
        "CREATE TABLE palisade_floor (key TEXT PRIMARY KEY, floor INTEGER NOT NULL) STRICT;
         CREATE TABLE palisade_operation (
             resource TEXT, id TEXT, epoch INTEGER NOT NULL, done_at TEXT NOT NULL DEFAULT current_timestamp,
             PRIMARY KEY (resource, id)) STRICT;
         INSERT INTO palisade_floor VALUES ('reports/daily', 10);
         INSERT INTO palisade_operation (resource, id, epoch) VALUES ('daily', 'first', 10);
         CREATE TABLE report (name TEXT PRIMARY KEY, body TEXT); INSERT INTO report VALUES ('daily', 'old');",
    );
    db.sql(tables);
    db.refuses_a_zombie(write);
    db.sql("CREATE VIEW own AS SELECT floor FROM palisade_floor");
    db.sql(renewed);
    assert_eq!(db.sql("SELECT * FROM own"), "12");
    db.sql(tables);
    assert_eq!(db.sql("SELECT count(*) FROM sqlite_schema WHERE sql LIKE '%STRICT%'"), "0");
    assert_eq!(db.sql("SELECT floor FROM palisade_floor; SELECT id FROM palisade_operation"), "12\nfirst");
    let zombie = db.shell(&fence(11), write);
    assert!(!zombie.status.success(), "{}", said(&zombie));
    assert_eq!(db.body(), "by the new again");
}
