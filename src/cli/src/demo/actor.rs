//! A worker as the demo sees it: a process whose steps it tells.

use std::fmt::Display;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout};

use super::tell::{Entry, Event, Teller};
use crate::dev::nodes::own_program;
use crate::exit::{self, Failure};
use crate::process::why_not_started;
use crate::sys;

/// How long anything in the demo may take; nothing takes so long unless it is broken.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// A worker's process, which is killed when this is dropped.
pub(super) struct Actor {
    name: &'static str,
    amount: i64,
    process: Child,
    steps: Lines<BufReader<ChildStdout>>,
}

impl Actor {
    /// Starts the process with these further options. To be called on the main thread.
    pub(super) fn start(
        name: &'static str,
        amount: i64,
        options: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<Actor, Failure> {
        let trouble = |e: std::io::Error| {
            Failure::new(exit::OS, format!("cannot start worker {name}: {}", why_not_started(&e)))
        };
        let mut command = Command::new(own_program());
        command.arg0("palisade").args([super::WORKER, "--name", name, "--amount", &amount.to_string()]);
        options(&mut command).process_group(0).stdin(Stdio::null()).stdout(Stdio::piped());
        sys::die_with_parent(&mut command);
        let mut process =
            tokio::process::Command::from(command).kill_on_drop(true).spawn().map_err(trouble)?;
        let stdout = process.stdout.take().expect("stdout is piped");
        Ok(Actor { name, amount, process, steps: BufReader::new(stdout).lines() })
    }

    /// Tells the worker's steps until it pauses or exits, and adds its accepted writes to `entries`.
    pub(super) async fn follow(
        &mut self,
        teller: &mut Teller,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Failure> {
        loop {
            let line = tokio::time::timeout(PATIENCE, self.steps.next_line()).await;
            let line =
                line.map_err(|_| self.broken(format!("no response within {} s", PATIENCE.as_secs())))?;
            let Some(line) = line.map_err(|e| self.broken(e))? else { break };
            let (event, text): (Event, String) = serde_json::from_str(&line).map_err(|e| self.broken(e))?;
            if let Event::Written { epoch, .. } = event {
                entries.push(Entry { worker: self.name.to_owned(), epoch, amount: self.amount });
            }
            let is_paused = matches!(event, Event::Paused);
            teller.step(self.name, event, &text)?;
            if is_paused {
                return Ok(());
            }
        }
        let status = self.process.wait().await.map_err(|e| self.broken(e))?;
        if status.success() { Ok(()) } else { Err(self.broken(status)) }
    }

    /// Lets a paused worker go on.
    pub(super) fn resume(&self) -> Result<(), Failure> {
        let pid = self.process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let pid = pid.ok_or_else(|| self.broken("the process exited unexpectedly"))?;
        rustix::process::kill_process(pid, Signal::CONT).map_err(|e| self.broken(e))
    }

    fn broken(&self, why: impl Display) -> Failure {
        Failure::new(exit::SOFTWARE, format!("the demo failed in worker {}: {why}", self.name))
    }
}
