//! Processes of clients, seen from the one that started them.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde::de::DeserializeOwned;

use super::messages::{Job, Moments};
use super::part::READY;
use crate::error::BenchError;
use crate::{sys, tls};

/// A process of clients. Dropping it ends it.
pub(super) struct Process {
    child: Child,
    lines: BufReader<ChildStdout>,
}

impl Process {
    /// Starts one. Call from the main thread: it ends with the thread that started it.
    pub(super) fn start(job: &Job, yields: bool) -> Result<Process, BenchError> {
        let own = std::env::current_exe().map_err(|e| BenchError::io("this executable", e))?;
        let job = serde_json::to_string(job).map_err(|e| BenchError::io("a job", e))?;
        let mut command = Command::new(own);
        command.arg("fleet-part").arg(job).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.args(tls::current().map(|settings| settings.dir.clone()));
        sys::stop_with_parent(&mut command);
        if yields {
            sys::run_when_idle(&mut command);
        }
        let mut child = command.spawn().map_err(|e| BenchError::io("a process of clients", e))?;
        let lines = BufReader::new(child.stdout.take().ok_or(BenchError::Thread)?);
        Ok(Process { child, lines })
    }

    /// Waits until its clients are ready.
    pub(super) fn wait_until_ready(&mut self) -> Result<(), BenchError> {
        match self.line()?.as_str() {
            READY => Ok(()),
            other => Err(BenchError::Clients(format!("not ready: {other:?}"))),
        }
    }

    /// Tells it that the run is over.
    pub(super) fn end(&mut self, moments: &Moments) -> Result<(), BenchError> {
        let text = serde_json::to_string(moments).map_err(|e| BenchError::io("the moments of a run", e))?;
        let input = self.child.stdin.as_mut().ok_or(BenchError::Thread)?;
        writeln!(input, "{text}").map_err(|e| BenchError::io("a process of clients", e))
    }

    /// What its clients saw, once it was told of the end.
    pub(super) fn report<T: DeserializeOwned>(&mut self) -> Result<T, BenchError> {
        serde_json::from_str(&self.line()?).map_err(|e| BenchError::io("a report", e))
    }

    /// A line without its end; none comes from a process that has failed, which has said why.
    fn line(&mut self) -> Result<String, BenchError> {
        let mut line = String::new();
        let read = self.lines.read_line(&mut line);
        if read.map_err(|e| BenchError::io("a process of clients", e))? == 0 {
            return Err(BenchError::Clients("a process of theirs has ended".to_owned()));
        }
        Ok(line.trim_end().to_owned())
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
