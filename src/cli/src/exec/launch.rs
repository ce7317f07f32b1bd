//! Starts a command's supervisor ahead of the grant, so that it is loaded while the cluster is asked.

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, Signal, kill_process};

use super::leftovers::{AtEnd, Purpose};
use super::supervisor;
use super::supervisor::task::Task;
use super::supervisor::tripwire::Tripwire;
use super::{answers, note_socket};
use crate::args::variables;
use crate::sys;

/// The variables that say what a command was given.
const OF_A_GRANT: [&str; 9] = [
    "PALISADE_KEY",
    "PALISADE_EPOCH",
    "PALISADE_BARRIER",
    "PALISADE_FENCE",
    "PALISADE_SIGNATURE",
    "PALISADE_SESSION",
    answers::VARIABLE,
    note_socket::VARIABLE,
    variables::CLUSTER,
];

/// The supervisors that this process has started. Under `share` there are many, and none belongs to another's command.
pub(super) fn supervisors() -> MutexGuard<'static, Vec<Pid>> {
    static ALL: Mutex<Vec<Pid>> = Mutex::new(Vec::new());
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A command that may come to run. Dropping this waits for the end of its supervisor: do that after the release.
pub(crate) struct Launch<'a> {
    pub(super) words: &'a [OsString],
    pub(super) at_end: AtEnd,
    supervisor: Option<Process>,
}

impl<'a> Launch<'a> {
    /// None without words. If the system refuses a supervisor, that counts only once the command is to run.
    pub(crate) fn prepare(words: &'a [OsString], at_end: AtEnd) -> Option<Launch<'a>> {
        (!words.is_empty()).then(|| Launch { words, at_end, supervisor: Process::spawn(words, at_end).ok() })
    }

    /// A supervisor that waits for its start. Anything may have happened to the first during a long wait.
    pub(super) fn supervisor(&mut self) -> io::Result<&mut Process> {
        let first = self.supervisor.take().and_then(Process::awake);
        let process = first.map_or_else(|| Process::spawn(self.words, self.at_end), Ok)?;
        Ok(self.supervisor.insert(process))
    }
}

/// The wrapper's hold on a supervisor.
pub(super) struct Process {
    pub(super) child: Child,
    pub(super) socket: UnixStream,
    /// Something of the command may be left, so the supervisor has to live on.
    pub(super) is_needed: bool,
    _tripwire: Tripwire,
}

impl Process {
    fn spawn(words: &[OsString], AtEnd { kill_after, purpose, .. }: AtEnd) -> io::Result<Process> {
        let (socket, theirs) = UnixStream::pair()?;
        // Also when the file has been replaced meanwhile.
        let mut command = Command::new("/proc/self/exe");
        let (ours, tripwire) = Tripwire::share_with(&mut command)?;
        let task = Task { socket: theirs.as_raw_fd(), tripwire, kill_after, words: words.to_vec() };
        command.arg0(supervisor::NAME).args(task.arguments());
        // Of a grant around this one, nothing may be taken for this one's.
        for name in OF_A_GRANT {
            command.env_remove(name);
        }
        // Many commands cannot share one input, and a command that reads a terminal would take Ctrl-C for itself.
        if purpose == Purpose::Place {
            command.stdin(Stdio::null());
        }
        // Whoever stops or signals our group does not mean the supervisor.
        command.process_group(0);
        sys::hand_down(&mut command, OwnedFd::from(theirs));
        sys::with_signals_as_found(&mut command);
        let child = command.spawn()?;
        supervisors().push(Pid::from_child(&child));
        Ok(Process { child, socket, is_needed: false, _tripwire: ours })
    }

    /// Continues it, in case it was stopped. None if it has ended.
    fn awake(mut self) -> Option<Process> {
        let lives = matches!(self.child.try_wait(), Ok(None));
        (lives && kill_process(Pid::from_child(&self.child), Signal::CONT).is_ok()).then_some(self)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        supervisors().retain(|pid| *pid != Pid::from_child(&self.child));
        if !self.is_needed {
            // It must not outlive us.
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}
