//! A process of clients: one thread, one runtime. It says on a line when it is ready, reads the timeline of the
//! round from a line, and reports on a last line.

use std::io;
use std::path::Path;
use std::process::Command;
use std::thread;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::messages::{Job, Timeline};
use super::{holders, workers};
use crate::error::{BenchError, Result};
use crate::idlers::one_thread;
use crate::process::{Process, own_program};
use crate::sys;
use crate::tls::{self, Secured};

pub(super) const READY: &str = "ready";

/// Such a process, as its parent sees it.
pub(super) struct Child(Process);

impl Child {
    /// One that `yields` gets only CPU time that nobody else wants.
    pub(super) fn start(job: &Job, yields: bool) -> Result<Child> {
        let mut command = Command::new(own_program()?);
        command.arg("fleet-part").arg(line(job)?).args(tls::current().map(|settings| settings.dir.clone()));
        if yields {
            sys::run_when_idle(&mut command);
        }
        Process::piped(&mut command).map(Child)
    }

    pub(super) fn wait_until_ready(&mut self) -> Result<()> {
        match self.0.read_line()?.as_str() {
            READY => Ok(()),
            other => Err(BenchError::Clients(format!("not ready: {other:?}"))),
        }
    }

    pub(super) fn end_round(&mut self, timeline: &Timeline) -> Result<()> {
        self.0.write_line(&line(timeline)?)
    }

    pub(super) fn outcome<T: DeserializeOwned>(&mut self) -> Result<T> {
        serde_json::from_str(&self.0.read_line()?).map_err(|e| BenchError::io("the outcome of clients", e))
    }

    pub(super) fn pid(&self) -> u32 {
        self.0.pid()
    }
}

/// Is such a process.
pub(crate) fn run(job: &Job, credentials: Option<&Path>) -> Result<()> {
    let _secured = credentials.map(Secured::with).transpose()?;
    let runtime = one_thread()?;
    let end = EndOfRound::from_stdin();
    let outcome = match job {
        Job::Holders(job) => line(&runtime.block_on(holders::run(job, end))?),
        Job::Workers(job) => line(&runtime.block_on(workers::run(job, end))?),
    };
    println!("{}", outcome?);
    Ok(())
}

fn line(message: &impl Serialize) -> Result<String> {
    serde_json::to_string(message).map_err(|e| BenchError::io("a message between processes", e))
}

#[derive(Clone)]
pub(super) struct EndOfRound(watch::Receiver<Option<Timeline>>);

impl EndOfRound {
    fn from_stdin() -> EndOfRound {
        let (sender, receiver) = watch::channel(None);
        // Without a line nobody wants the outcome: dropping the sender says so.
        thread::spawn(move || {
            sender.send(serde_json::from_str(&io::stdin().lines().next()?.ok()?).ok()).ok()
        });
        EndOfRound(receiver)
    }

    pub(super) async fn wait(mut self) -> Result<Timeline> {
        let timeline = self.0.wait_for(Option::is_some).await.ok().and_then(|timeline| *timeline);
        timeline.ok_or_else(|| BenchError::Clients("nobody waits for their report".to_owned()))
    }
}
