//! Has the kernel kill the command's process group if both the wrapper and the supervisor are killed.
//!
//! `pkill -9 -f backup.sh` does that, because the arguments of both name the command. Both processes hold both ends of
//! a pipe. When the second process dies, the kernel closes one end and sends SIGKILL as the notice for the other end.
//! A third process as a guard could be killed along with them.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::process::Command;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::Pid;

use crate::sys;

/// Both ends of the pipe.
pub(crate) struct Tripwire([OwnedFd; 2]);

impl Tripwire {
    /// Creates a tripwire that `supervisor` will share. Also returns the numbers for [`Tripwire::handed_down`].
    pub(crate) fn share_with(supervisor: &mut Command) -> io::Result<(Tripwire, [i32; 2])> {
        let (reader, writer) = io::pipe()?;
        let ours = Tripwire([reader.try_clone()?.into(), writer.try_clone()?.into()]);
        let numbers = [reader.as_raw_fd(), writer.as_raw_fd()];
        sys::hand_down(supervisor, reader.into());
        sys::hand_down(supervisor, writer.into());
        Ok((ours, numbers))
    }

    pub(super) fn handed_down([reader, writer]: [i32; 2]) -> io::Result<Tripwire> {
        Ok(Tripwire([sys::handed_down(reader)?, sys::handed_down(writer)?]))
    }

    /// Arms both ends, because kernels close them in different orders. The kernel refers to the group itself, so a
    /// later group with the same number is safe.
    pub(super) fn arm(&self, group: Pid) {
        for end in &self.0 {
            // The command is still supervised if a sandbox refuses this.
            let _ = sys::signal_on_event(end.as_fd(), group, libc::SIGKILL);
        }
    }

    /// Disarms the wrapper's copy too.
    pub(super) fn disarm(&self) {
        for end in &self.0 {
            let _ = fcntl_setfl(end, OFlags::empty());
        }
    }
}
