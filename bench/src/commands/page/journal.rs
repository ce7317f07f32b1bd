//! The files of a run. They are whole after every measurement, so a run that is cut short keeps what it has.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::rounds::{Lines, RATE};
use super::{chart, tables};
use crate::error::{BenchError, Result};
use crate::report::{Report, report};

const ROUNDS: &str = "rounds.jsonl";
const TABLES: &str = "tables.md";
const CHART: &str = "chart.svg";

pub(super) struct Journal {
    dir: PathBuf,
    file: File,
    lines: Lines,
    began: Instant,
    time: Duration,
}

impl Journal {
    /// For a run that may take so long. The rounds of another run are never overwritten.
    pub(super) fn begin(dir: &Path, time: Duration) -> Result<Journal> {
        let file = fs::create_dir_all(dir).and_then(|()| File::create_new(dir.join(ROUNDS)));
        let file = file.map_err(|e| match e.kind() {
            ErrorKind::AlreadyExists => {
                BenchError::Usage(format!("{} is in use: choose another --out", dir.display()))
            }
            _ => BenchError::io(dir.display(), e),
        })?;
        Ok(Journal { dir: dir.to_owned(), file, lines: Lines::default(), began: Instant::now(), time })
    }

    /// A measurement without an operation is no figure, and would flatter the others.
    pub(super) fn add(&mut self, mut line: Report) -> Result<()> {
        if line.number(RATE) == Some(0.0) {
            line = report! { "failed": line.text("{system}, {work}: no operation ended in time: raise --duration") };
        }
        let line = line.and(report! { "at_s": self.began.elapsed().as_secs() });
        writeln!(self.file, "{line}").map_err(|e| BenchError::io(ROUNDS, e))?;
        self.lines.0.push(line);
        draw(&self.dir, &self.lines)
    }

    /// What fails is named, and the rest goes on; but a broken promise ends everything.
    pub(super) fn fail(&mut self, what: &str, error: BenchError) -> Result<()> {
        if let BenchError::Violation(_) = error {
            return Err(error);
        }
        eprintln!("palisade-bench: {what}: {error}");
        self.add(report! { "failed": format!("{what}: {error}") })
    }

    pub(super) fn check_time(&self) -> Result<()> {
        if self.began.elapsed() < self.time { Ok(()) } else { Err(BenchError::TimeUp) }
    }

    pub(super) fn end(self) -> Result<()> {
        println!(
            "\n{}\n{} has {TABLES}, {CHART} and {ROUNDS}.",
            tables::render(&self.lines),
            self.dir.display()
        );
        match self.lines.texts("failed").count() {
            0 => Ok(()),
            failed => Err(BenchError::Failed(failed as u32)),
        }
    }
}

pub(super) fn redraw(dir: &Path) -> Result<()> {
    let path = dir.join(ROUNDS);
    let text = fs::read_to_string(&path).map_err(|e| BenchError::io(path.display(), e))?;
    let lines = serde_json::Deserializer::from_str(&text).into_iter().collect::<Result<_, _>>();
    draw(dir, &Lines(lines.map_err(|e| BenchError::io(path.display(), e))?))
}

fn draw(dir: &Path, lines: &Lines) -> Result<()> {
    for (path, text) in [(dir.join(TABLES), tables::render(lines)), (dir.join(CHART), chart::render(lines))] {
        fs::write(&path, text).map_err(|e| BenchError::io(path.display(), e))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::DataDir;

    #[test]
    fn a_failure_is_named_beside_what_was_measured_and_a_second_run_overwrites_nothing() {
        let dir = DataDir::temporary("journal");
        let mut journal = Journal::begin(dir.path(), Duration::ZERO).unwrap();
        journal
            .add(report! { "work": "new-1000x4", "system": "etcd", "round": 1, "operations_per_s": 2459 })
            .unwrap();
        journal.add(report! { "work": "new-1000x4", "system": "etcd", "round": 2, RATE: 0 }).unwrap();
        journal.fail("growth", journal.check_time().unwrap_err()).unwrap();
        assert!(journal.fail("peers", BenchError::Violation(String::new())).is_err());
        assert!(matches!(journal.end(), Err(BenchError::Failed(2))));
        let read = || [TABLES, CHART].map(|name| fs::read_to_string(dir.path().join(name)).unwrap());
        let written = read();
        assert!(written.iter().all(|text| text.contains("2,459")), "{written:?}");
        assert!(written[0].contains("growth: its time is up"), "{}", written[0]);

        assert!(matches!(Journal::begin(dir.path(), Duration::ZERO), Err(BenchError::Usage(_))));
        fs::remove_file(dir.path().join(TABLES)).unwrap();
        redraw(dir.path()).unwrap();
        assert_eq!(read(), written);
    }
}
