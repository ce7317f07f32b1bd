//! What must happen in a child between fork and exec, signals by number and as they were at the start, a
//! descriptor that was handed down, and the local calendar: the only unsafe code of the command line.
#![allow(unsafe_code)]

use std::io::{self, Read, Write};
use std::mem::offset_of;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_os::sys::is_ignored;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal};

/// The process group of a process, or of this one. It is `None` if the group's leader is outside this PID namespace, as
/// under `unshare --pid`. The kernel then returns 0, which rustix does not expect.
pub(crate) fn group_of(process: Option<Pid>) -> Option<Pid> {
    // SAFETY: the call takes and returns plain numbers.
    Pid::from_raw(unsafe { libc::getpgid(Pid::as_raw(process)) }.max(0))
}

/// The Unix session of a process, or of this one. It is 0 if the session's leader is outside this PID namespace, and
/// `None` if there is no such process.
pub(crate) fn session_of(process: Option<Pid>) -> Option<i32> {
    // SAFETY: the call takes and returns plain numbers.
    Some(unsafe { libc::getsid(Pid::as_raw(process)) }).filter(|session| *session >= 0)
}

/// Binds the child's life to the thread that spawns it: when that thread ends, for whatever
/// reason, the kernel kills the child. Spawn from the main thread only.
pub(crate) fn die_with_parent(command: &mut Command) {
    let parent = rustix::process::getpid();
    let set_up = move || {
        rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
        // The parent may have died before the line above: then the signal never comes.
        if rustix::process::getppid() != Some(parent) {
            return Err(io::Error::from_raw_os_error(libc::ESRCH));
        }
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec and makes two system calls; it allocates
    // nothing and takes no lock.
    unsafe { command.pre_exec(set_up) };
}

/// Makes the child's process group the foreground group of the terminal before the command runs.
/// The group must have been asked for with [`CommandExt::process_group`].
pub(crate) fn take_terminal(command: &mut Command, terminal: OwnedFd) {
    let set_up = move || {
        foreground(terminal.as_fd(), rustix::process::getpid())?;
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec and makes system calls only; it allocates
    // nothing and takes no lock.
    unsafe { command.pre_exec(set_up) };
}

/// Makes a process group the foreground group of the terminal, also when the caller is in the
/// background, where the kernel would stop it otherwise (SIGTTOU).
pub(crate) fn foreground(terminal: BorrowedFd<'_>, group: Pid) -> io::Result<()> {
    let mut only_ttou = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
    let mut before = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: both sets are live and large enough; sigemptyset initialises the one that is read,
    // pthread_sigmask the other. All calls are safe between fork and exec.
    let masked = unsafe {
        libc::sigemptyset(only_ttou.as_mut_ptr());
        libc::sigaddset(only_ttou.as_mut_ptr(), libc::SIGTTOU);
        libc::pthread_sigmask(libc::SIG_BLOCK, only_ttou.as_ptr(), before.as_mut_ptr())
    };
    if masked != 0 {
        return Err(io::Error::from_raw_os_error(masked));
    }
    let end = rustix::termios::tcsetpgrp(terminal, group);
    // SAFETY: the call above succeeded, so `before` holds the mask to restore.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, before.as_ptr(), std::ptr::null_mut()) };
    Ok(end?)
}

/// Hands a descriptor down to the child, where it has the same number: see [`handed_down`].
pub(crate) fn hand_down(command: &mut Command, descriptor: OwnedFd) {
    let set_up = move || Ok(fcntl_setfd(&descriptor, FdFlags::empty())?);
    // SAFETY: the closure runs between fork and exec and makes one system call; it allocates nothing and
    // takes no lock.
    unsafe { command.pre_exec(set_up) };
}

/// Takes over a descriptor that [`hand_down`] gave this process; its own children do not get it. To be called
/// before anything else opens or closes descriptors, and once.
///
/// # Errors
/// When there is no such descriptor.
pub(crate) fn handed_down(number: i32) -> io::Result<OwnedFd> {
    if number <= libc::STDERR_FILENO {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    // SAFETY: the call touches no memory, and fails when the descriptor is not open.
    if unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) } < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: it is open, and nothing in this process owns it: it came through exec.
    Ok(unsafe { OwnedFd::from_raw_fd(number) })
}

/// Signals whose setting does not outlive the start of this process, and whether they were ignored before: SIGPIPE,
/// which the standard library ignores and resets in children, and SIGCHLD, which we need ourselves.
static FOUND_IGNORED: [(i32, AtomicBool); 2] =
    [(libc::SIGPIPE, AtomicBool::new(false)), (libc::SIGCHLD, AtomicBool::new(false))];

/// Runs before the standard library has begun.
#[used]
#[unsafe(link_section = ".init_array")]
static LOOK: extern "C" fn() = look_at_signals;

extern "C" fn look_at_signals() {
    for (number, ignored) in &FOUND_IGNORED {
        ignored.store(is_ignored(*number), Ordering::Relaxed);
    }
    // SAFETY: this process has one thread, and no handler yet. Who ignores this signal cannot wait for its children.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_DFL) };
}

/// The child ignores what this process was started to ignore; what is not named here it inherits.
pub(crate) fn with_signals_as_found(command: &mut Command) {
    let set_up = || {
        for (number, _) in FOUND_IGNORED.iter().filter(|(_, ignored)| ignored.load(Ordering::Relaxed)) {
            // SAFETY: the call touches no memory, and is safe after fork.
            unsafe { libc::signal(*number, libc::SIG_IGN) };
        }
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec and makes system calls only; it allocates nothing and takes no
    // lock.
    unsafe { command.pre_exec(set_up) };
}

/// Sets whether the kernel stops the child when it uses the terminal from the background. If not, its reads fail.
pub(crate) fn stop_for_terminal(command: &mut Command, stops: bool) {
    let action = if stops { libc::SIG_DFL } else { libc::SIG_IGN };
    let set_up = move || {
        for number in [libc::SIGTTIN, libc::SIGTTOU] {
            // SAFETY: the call touches no memory, and is safe after fork.
            unsafe { libc::signal(number, action) };
        }
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec and makes system calls only; it allocates nothing and takes no
    // lock.
    unsafe { command.pre_exec(set_up) };
}

/// The signals a process had blocked.
#[derive(Clone, Copy)]
pub(crate) struct Mask(libc::sigset_t);

/// Blocks every signal that can be blocked, and gives a descriptor from which [`next_signal`] reads them instead.
/// Also what was blocked before. For a process with one thread.
///
/// # Errors
/// When the system gives no descriptor.
pub(crate) fn block_signals() -> io::Result<(OwnedFd, Mask)> {
    let mut all = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
    let mut before = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: both sets are live and large enough; the first is initialised before it is read.
    let (blocked, descriptor) = unsafe {
        libc::sigfillset(all.as_mut_ptr());
        let blocked = libc::pthread_sigmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr());
        (blocked, libc::signalfd(-1, all.as_ptr(), libc::SFD_NONBLOCK | libc::SFD_CLOEXEC))
    };
    if blocked != 0 {
        return Err(io::Error::from_raw_os_error(blocked));
    }
    if descriptor < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just made the descriptor, for us alone; and pthread_sigmask succeeded, so
    // `before` is initialised.
    Ok(unsafe { (OwnedFd::from_raw_fd(descriptor), Mask(before.assume_init())) })
}

/// The process that has sent a signal; none if the kernel has.
pub(crate) fn sender(info: &libc::siginfo_t) -> Option<i32> {
    // SAFETY: with these codes the kernel has filled in the sender.
    matches!(info.si_code, libc::SI_USER | libc::SI_QUEUE | libc::SI_TKILL).then(|| unsafe { info.si_pid() })
}

/// The next signal that has come to who has blocked them all, and its `si_code`; none if there is no other.
pub(crate) fn next_signal(signals: &OwnedFd) -> Option<(i32, i32)> {
    let mut bytes = [0; size_of::<libc::signalfd_siginfo>()];
    let read = rustix::io::read(signals, &mut bytes).ok()?;
    let field = |at: usize| bytes.get(at..read)?.first_chunk().copied().map(i32::from_ne_bytes);
    field(offset_of!(libc::signalfd_siginfo, ssi_signo))
        .zip(field(offset_of!(libc::signalfd_siginfo, ssi_code)))
}

/// The child starts with these signals blocked, and not with those of this process.
pub(crate) fn with_mask(command: &mut Command, mask: Mask) {
    let set_up = move || {
        // SAFETY: the set is initialised and lives as long as the closure; the call is safe after fork.
        match unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const mask.0, std::ptr::null_mut()) } {
            0 => Ok(()),
            error => Err(io::Error::from_raw_os_error(error)),
        }
    };
    // SAFETY: the closure runs between fork and exec and makes one system call; it allocates nothing and
    // takes no lock.
    unsafe { command.pre_exec(set_up) };
}

/// Sends a signal, by its number, to a process group. A group that is gone needs none.
pub(crate) fn signal_group(group: Pid, number: i32) {
    // SAFETY: the call touches no memory. A process id is positive, so this means one group.
    unsafe { libc::kill(-group.as_raw_pid(), number) };
}

/// Has the kernel send a signal to a process group, as the notice that a pipe has input. Its `si_code` then differs
/// from that of `kill`. `sigqueue` could mark a signal too, but reaches no group.
pub(crate) fn signal_group_by_kernel(group: Pid, number: i32) -> io::Result<()> {
    let (reader, mut writer) = io::pipe()?;
    signal_on_event(reader.as_fd(), group, number)?;
    let sent = writer.write_all(&[0]);
    // Closing the writer first would send a second signal.
    drop(reader);
    sent
}

/// Has the kernel send a signal to a process group whenever the other end of this pipe is used or closed.
pub(crate) fn signal_on_event(end: BorrowedFd<'_>, group: Pid, number: i32) -> io::Result<()> {
    const F_SETSIG: i32 = 10;
    for (what, value) in
        [(libc::F_SETOWN, -group.as_raw_pid()), (F_SETSIG, number), (libc::F_SETFL, libc::O_ASYNC)]
    {
        // SAFETY: the descriptor is open, and these calls take a number and touch no memory.
        if unsafe { libc::fcntl(end.as_raw_fd(), what, value) } < 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Sends SIGTSTP, SIGTTIN or SIGTTOU to this process or its whole group, bypassing this process's handler. Returns when
/// this process is continued. The kernel discards these signals if no shell could continue the group. Call it from the
/// main thread, which the kernel stops before `kill` returns.
pub(crate) fn suspend(number: i32, whole_group: bool) {
    // SAFETY: all zeros are a valid action, the default one. Both actions are live, and the handler that is put back
    // is the one that was there.
    unsafe {
        let (default, mut before) = (std::mem::zeroed::<libc::sigaction>(), std::mem::zeroed());
        if libc::sigaction(number, &raw const default, &raw mut before) == 0 {
            libc::kill(if whole_group { 0 } else { libc::getpid() }, number);
            libc::sigaction(number, &raw const before, std::ptr::null_mut());
        }
    }
}

/// Runs `work` in a copy of this process that `wait` does not count as a child. For a process with one thread, and
/// work that makes system calls only. [`end_aside`] ends it.
pub(crate) fn fork_aside(work: impl FnOnce()) -> io::Result<Pid> {
    // SAFETY: without flags this is a fork whose child sends no SIGCHLD. The two share no memory, and no other
    // thread can hold a lock.
    let forked = unsafe { libc::syscall(libc::SYS_clone, 0_usize, 0_usize, 0_usize, 0_usize, 0_usize) };
    if forked == 0 {
        work();
        // SAFETY: the call ends the copy without running anything of the original's.
        unsafe { libc::_exit(0) };
    }
    i32::try_from(forked)
        .ok()
        .filter(|pid| *pid > 0)
        .and_then(Pid::from_raw)
        .ok_or_else(io::Error::last_os_error)
}

/// Kills and reaps a process of [`fork_aside`].
pub(crate) fn end_aside(pid: Pid) {
    let _ = rustix::process::kill_process(pid, Signal::KILL);
    // SAFETY: the call writes no status through a null pointer.
    unsafe { libc::waitpid(pid.as_raw_pid(), std::ptr::null_mut(), libc::__WCLONE) };
}

/// The child writes its process id to the socket, and goes on once the other end has answered or closed.
pub(crate) fn announce(command: &mut Command, mut socket: UnixStream) {
    let set_up = move || {
        let pid = rustix::process::getpid().as_raw_pid();
        let _ = socket.write_all(&pid.to_ne_bytes()).and_then(|()| socket.read_exact(&mut [0]));
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec and makes system calls only; it allocates nothing and takes no
    // lock.
    unsafe { command.pre_exec(set_up) };
}
