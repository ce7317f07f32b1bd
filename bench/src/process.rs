//! Child processes that do not outlive the run.

use std::ffi::OsStr;
use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::error::{BenchError, Result};
use crate::sys;

/// How much of a log an error shows.
const LOG_LINES: usize = 12;

/// Dropping it kills it. It also ends with the thread that started it.
pub(crate) struct Process {
    child: Child,
    stdout: Option<BufReader<ChildStdout>>,
}

impl Process {
    /// Starts a server whose output is appended to a file.
    pub(crate) fn logged(command: &mut Command, log: &Path) -> Result<Process> {
        let open = || OpenOptions::new().create(true).append(true).open(log);
        let file = || open().map_err(|e| BenchError::io(log.display(), e));
        Process::spawn(command.stdin(Stdio::null()).stdout(file()?).stderr(file()?))
    }

    /// Starts a process to exchange lines with.
    pub(crate) fn piped(command: &mut Command) -> Result<Process> {
        Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))
    }

    fn spawn(command: &mut Command) -> Result<Process> {
        sys::stop_with_parent(command);
        let mut child = command.spawn().map_err(|e| BenchError::io(command.get_program().display(), e))?;
        Ok(Process { stdout: child.stdout.take().map(BufReader::new), child })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// How it has ended, if it has.
    pub(crate) fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// None comes from a process that has failed, which has said why on stderr.
    pub(crate) fn read_line(&mut self) -> Result<String> {
        let line = self.stdout.as_mut().and_then(|stdout| stdout.lines().next());
        let line = line.ok_or_else(|| BenchError::Clients("a child process has ended".to_owned()))?;
        line.map_err(|e| BenchError::io("a child process", e))
    }

    pub(crate) fn write_line(&mut self, line: &str) -> Result<()> {
        let stdin = self.child.stdin.as_mut().expect("only piped processes are written to");
        writeln!(stdin, "{line}").map_err(|e| BenchError::io("a child process", e))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// What a program prints, if it succeeds.
pub(crate) fn said(program: impl AsRef<OsStr>, arguments: &[&str]) -> Option<String> {
    let out = Command::new(program).args(arguments).output().ok()?;
    out.status.success().then(|| String::from_utf8_lossy(&out.stdout).trim().to_owned())
}

/// This executable, to be run with another subcommand.
pub(crate) fn own_program() -> Result<std::path::PathBuf> {
    std::env::current_exe().map_err(|e| BenchError::io("this executable", e))
}

/// Raises the limit of open files as far as it may be raised, for this process and those it starts, and
/// says what it is.
pub(crate) fn descriptors() -> Result<u64> {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    setrlimit(Resource::Nofile, raised).map_err(|e| BenchError::io("the limit of open files", e))?;
    Ok(limit.maximum.unwrap_or(u64::MAX))
}

/// The memory that a process has in use, in MB.
pub(crate) fn resident_mb(pid: u32) -> Option<f64> {
    status_mb(pid, "VmRSS:")
}

/// The same without the pages of files, which all processes of the program share.
pub(crate) fn own_mb(pid: u32) -> Option<f64> {
    status_mb(pid, "RssAnon:")
}

fn status_mb(pid: u32, field: &str) -> Option<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix(field))?.trim().strip_suffix(" kB")?;
    Some(kib.parse::<f64>().ok()? * 1_024.0 / 1e6)
}

/// Tries at intervals until there is a result, or the time is up.
pub(crate) fn poll<T>(
    timeout: Duration,
    every: Duration,
    mut attempt: impl FnMut() -> Option<T>,
) -> Option<T> {
    let deadline = Instant::now() + timeout;
    loop {
        let result = attempt();
        if result.is_some() || Instant::now() >= deadline {
            return result;
        }
        thread::sleep(every);
    }
}

/// The end of a log, for an error.
pub(crate) fn log_tail(path: &Path) -> String {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    format!("the end of {}:\n{}", path.display(), lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"))
}
