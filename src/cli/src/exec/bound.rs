//! What a process that keeps something may be bound to: its parent, and its stdin. When they end, however that comes,
//! it ends as by SIGTERM. Until then it holds on, also through a signal that stops the parent's whole service.

use std::time::Duration;

use palisade_os::stdio;
use palisade_types::Explain;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, getppid, pidfd_open};
use tokio::task::spawn_blocking;

use super::signals::Signals;
use crate::args::SessionArgs;
use crate::exit::{self, Failure};

/// How often the parent is looked for where the system tells nobody of the end of a process.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

impl SessionArgs {
    /// Starts catching signals, and what counts as one.
    pub(crate) fn signals(&self) -> Result<Signals, Failure> {
        let mut signals =
            if self.with_parent || self.with_stdin { Signals::of_helper()? } else { Signals::listen()? };
        if self.with_parent {
            let parent = getppid().ok_or_else(|| {
                let why = "--with-parent cannot watch the parent process, which is in another PID namespace"
                    .hint("use --with-stdin instead");
                Failure::new(exit::OS, why)
            })?;
            signals.end_with(async move { drop(spawn_blocking(move || end_of_parent(parent)).await) });
        }
        if self.with_stdin {
            signals.end_with(async { drop(spawn_blocking(stdio::end_of_stdin).await) });
        }
        Ok(signals)
    }
}

/// Returns when the parent has ended. The kernel's own signal for that (PR_SET_PDEATHSIG) comes already when the
/// *thread* ends that has started us.
fn end_of_parent(parent: Pid) {
    let handle = pidfd_open(parent, PidfdFlags::empty());
    // It may have ended before we looked, and another process have its number.
    while getppid() == Some(parent) {
        match &handle {
            // Interrupted, or it has ended.
            Ok(handle) => drop(poll(&mut [PollFd::new(handle, PollFlags::IN)], None)),
            Err(_) => std::thread::sleep(LOOK_AGAIN),
        }
    }
}
