//! A process of clients: one thread, one runtime. It says on a line when it is ready, hears on a line what
//! happened when, and reports on a last line.

use std::io;
use std::path::Path;
use std::thread;

use serde::Serialize;
use tokio::runtime::Builder;
use tokio::sync::watch;

use super::messages::{Job, Moments};
use super::{holders, others};
use crate::error::BenchError;
use crate::tls::Secured;

/// What such a process says when its clients are ready.
pub(super) const READY: &str = "ready";

/// Does the job until the run is over.
pub(crate) fn run(job: &Job, credentials: Option<&Path>) -> Result<(), BenchError> {
    let _secured = credentials.map(Secured::with).transpose()?;
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|e| BenchError::io("a runtime", e))?;
    let over = Over::hear();
    let report = runtime.block_on(async {
        match job {
            Job::Hold(job) => line(&holders::run(job, over).await?),
            Job::Work(job) => line(&others::run(job, over).await?),
        }
    })?;
    println!("{report}");
    Ok(())
}

fn line(report: &impl Serialize) -> Result<String, BenchError> {
    serde_json::to_string(report).map_err(|e| BenchError::io("a report", e))
}

/// Tells when the run is over, and what happened when.
#[derive(Clone)]
pub(super) struct Over(watch::Receiver<Option<Moments>>);

impl Over {
    /// Hears of it on standard input.
    fn hear() -> Over {
        let (tell, told) = watch::channel(None);
        thread::spawn(move || {
            let mut line = String::new();
            // Without a line nobody wants to know: dropping the sender says so.
            if io::stdin().read_line(&mut line).is_ok()
                && let Ok(moments) = serde_json::from_str(&line)
            {
                let _ = tell.send(Some(moments));
            }
        });
        Over(told)
    }

    /// Waits for the end of the run.
    pub(super) async fn wait(mut self) -> Result<Moments, BenchError> {
        let moments = self.0.wait_for(Option::is_some).await.ok().and_then(|moments| *moments);
        moments.ok_or_else(|| BenchError::Clients("nobody waits for their report".to_owned()))
    }
}
