//! A process in the command's group that notices Ctrl-C.
//!
//! The terminal signals only the group that has the keyboard. The command's status does not tell whether that
//! happened: it may catch the signal, or die of one that `kill` sent. The supervisor cannot join the group itself,
//! because a SIGSTOP or SIGKILL for the group would then stop or end it too.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal, setpgid};
use rustix::time::Timespec;

use crate::exec::interrupt;
use crate::sys;

/// The supervisor's end of it. The process is killed when this is dropped.
pub(super) struct Witness {
    pid: Pid,
    socket: UnixStream,
}

impl Witness {
    /// Starts a witness that joins the group of `command` before that runs. `signals` is the descriptor of
    /// [`sys::block_signals`], from which each process reads its own.
    pub(super) fn start(command: &mut Command, signals: &OwnedFd) -> io::Result<Witness> {
        let (socket, theirs) = UnixStream::pair()?;
        let for_command = socket.try_clone()?;
        let supervisor = rustix::process::getpid();
        let pid = sys::fork_aside(|| drop(watch(supervisor, &theirs, signals)))?;
        sys::announce(command, for_command);
        Ok(Witness { pid, socket })
    }

    /// Whether [`Witness::saw_ctrl_c`] would answer immediately.
    pub(super) fn has_answer(&self) -> bool {
        let now = Timespec { tv_sec: 0, tv_nsec: 0 };
        poll(&mut [PollFd::new(self, PollFlags::IN)], Some(&now)).is_ok_and(|ready| ready > 0)
    }

    /// Whether Ctrl-C has reached the group. Waits at most `within` for the answer.
    pub(super) fn saw_ctrl_c(mut self, within: Duration) -> bool {
        let _ = self.socket.shutdown(Shutdown::Write);
        // It may have been stopped with the group.
        let _ = kill_process(self.pid, Signal::CONT);
        // A timeout of zero is refused.
        let bounded =
            self.socket.set_read_timeout(Some(within)).or_else(|_| self.socket.set_nonblocking(true));
        bounded.is_ok() && self.socket.read_exact(&mut [0]).is_ok()
    }
}

/// Becomes readable when the witness has seen Ctrl-C, or has died.
impl AsFd for Witness {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        sys::end_aside(self.pid);
    }
}

/// The witness's process. It writes one byte when it has joined the group, and another for Ctrl-C.
fn watch(supervisor: Pid, mut socket: &UnixStream, signals: &OwnedFd) -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    if rustix::process::getppid() != Some(supervisor) {
        return Ok(());
    }
    let mut group = [0; 4];
    socket.read_exact(&mut group)?;
    setpgid(None, Pid::from_raw(i32::from_ne_bytes(group)))?;
    socket.write_all(&[0])?;
    loop {
        let mut both = [PollFd::new(socket, PollFlags::IN), PollFd::new(signals, PollFlags::IN)];
        rustix::io::retry_on_intr(|| poll(&mut both, None))?;
        while let Some((number, origin)) = sys::next_signal(signals) {
            if number == libc::SIGINT && interrupt::is_ctrl_c(origin) {
                return socket.write_all(&[0]);
            }
        }
        if !both[0].revents().is_empty() {
            return Ok(());
        }
    }
}
