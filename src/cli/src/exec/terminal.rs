//! The controlling terminal: lent to the command while it runs, so that Ctrl-C, Ctrl-Z and reading
//! from the keyboard work as they do without the wrapper.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, OwnedFd};

use palisade_os::sys::is_ignored;
use rustix::fs::{FileType, fstat};
use rustix::process::Pid;

use super::supervisor::tree;
use crate::sys;

/// Whether this process reads from another one or writes to one, which may want the keyboard as well: a pager, say.
pub(crate) fn is_piped() -> bool {
    let all = [fstat(io::stdin()), fstat(io::stdout()), fstat(io::stderr())];
    let mut kinds = all.iter().flatten().map(|stat| FileType::from_raw_mode(stat.st_mode));
    kinds.any(|kind| matches!(kind, FileType::Fifo | FileType::Socket))
}

/// Whether this process is in the process group of an interactive shell. Such a shell ignores SIGTTIN. bash hands that
/// down to `<(one)`, but not to `<(one; two)`, so the leader of the group is looked at too.
pub(crate) fn is_in_shells_group() -> bool {
    is_ignored(libc::SIGTTIN)
        || sys::group_of(None).is_some_and(|leader| tree::ignores(leader, libc::SIGTTIN))
}

/// Whether the caller runs this process beside others, as `xargs -P` or a script's `&` does. Ctrl-C is then meant for
/// all of them.
pub(crate) fn is_one_of_several() -> bool {
    !io::stdin().is_terminal()
        && sys::group_of(None) != Some(rustix::process::getpid())
        && (is_ignored(libc::SIGINT) || tree::has_sibling_wrapper())
}

/// The terminal, if this process has one.
pub(crate) struct Terminal {
    tty: Option<File>,
    ours: Option<Pid>,
}

impl Terminal {
    /// Looks for the controlling terminal.
    pub(crate) fn open() -> Terminal {
        let tty = File::options().read(true).write(true).open("/dev/tty").ok();
        Terminal { tty, ours: sys::group_of(None) }
    }

    /// Whether this process has a terminal.
    pub(crate) fn exists(&self) -> bool {
        self.tty.is_some()
    }

    /// Whether our own process group has the keyboard.
    pub(crate) fn is_ours(&self) -> bool {
        self.belongs_to(self.ours)
    }

    /// Whether this process group has the keyboard.
    pub(crate) fn belongs_to(&self, group: Option<Pid>) -> bool {
        group.is_some() && self.foreground_group() == group
    }

    /// Whether another job of the shell has the keyboard: neither our group, nor a command to which a wrapper in our
    /// group has lent it.
    pub(crate) fn is_another_jobs(&self) -> bool {
        let Some(ours) = self.ours else { return false };
        let Some(group) = self.foreground_group().filter(|group| *group != ours) else { return false };
        // A command that has just ended is not found, and its wrapper is about to take the keyboard back.
        !tree::is_run_from(group, ours)
            && rustix::process::test_kill_process_group(group) != Err(rustix::io::Errno::SRCH)
            && self.foreground_group() == Some(group)
    }

    fn foreground_group(&self) -> Option<Pid> {
        rustix::termios::tcgetpgrp(self.tty.as_ref()?).ok()
    }

    /// A handle for a child that takes the terminal before it runs its command.
    pub(crate) fn handle(&self) -> Option<OwnedFd> {
        self.tty.as_ref()?.as_fd().try_clone_to_owned().ok()
    }

    /// Gives the keyboard to another group. A terminal that is gone is nobody's loss.
    pub(crate) fn give(&self, group: Pid) {
        if let Some(tty) = &self.tty {
            let _ = sys::foreground(tty.as_fd(), group);
        }
    }

    /// Takes the keyboard back from a group we gave it to; leaves it alone if somebody else has it.
    pub(crate) fn take_back(&self, from: Pid) {
        if self.foreground_group() == Some(from) {
            self.take();
        }
    }

    /// Gives the keyboard to our own group.
    pub(crate) fn take(&self) {
        self.ours.into_iter().for_each(|ours| self.give(ours));
    }
}
