//! System calls that the standard library does not offer.
#![allow(unsafe_code)]

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Once;

/// Set for a test that is run as a program, and is to see the `PALISADE_CLUSTER_ID` that it was given.
pub(crate) const KEEPS_CLUSTER_ID: &str = "TEST_KEEPS_CLUSTER_ID";

/// The Rust clients of these tests use clusters of their own, whichever the user's environment names.
#[used]
#[unsafe(link_section = ".init_array")]
static FORGET_CLUSTER_ID: extern "C" fn() = {
    extern "C" fn forget() {
        if std::env::var_os(KEEPS_CLUSTER_ID).is_none() {
            // SAFETY: this runs before `main`, so there is no other thread.
            unsafe { std::env::remove_var("PALISADE_CLUSTER_ID") };
        }
    }
    forget
};

/// Signals are as after a login, for this process and all that it starts: `palisade` leaves ignored what was, and behind
/// `nohup` or `&` whoever runs the tests has some ignored.
pub(crate) fn hear_signals() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        for number in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM, libc::SIGUSR1, libc::SIGUSR2]
        {
            // SAFETY: the default action needs no function of ours.
            unsafe { libc::signal(number, libc::SIG_DFL) };
        }
    });
}

/// Whatever the command makes is for everybody, unless it says otherwise.
pub(crate) fn without_umask(command: &mut Command) -> &mut Command {
    let set_up = || {
        // SAFETY: it cannot fail and touches no memory.
        unsafe { libc::umask(0) };
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec, makes one system call and allocates nothing.
    unsafe { command.pre_exec(set_up) }
}

/// Stops one thread of a child until the calling thread ends.
pub(crate) fn stop_thread(thread: i32) -> std::io::Result<()> {
    // SAFETY: neither request reads or writes memory.
    let is_done = |request| unsafe { libc::ptrace(request, thread, 0_usize, 0_usize) } == 0;
    (is_done(libc::PTRACE_SEIZE) && is_done(libc::PTRACE_INTERRUPT))
        .then_some(())
        .ok_or_else(std::io::Error::last_os_error)
}

/// Moves the calling thread, and all that it starts from now on, into the network namespace of this file.
pub(crate) fn enter_network(namespace: &std::fs::File) -> std::io::Result<()> {
    // SAFETY: the call takes a descriptor that is open, and touches no memory.
    let result = unsafe { libc::setns(std::os::fd::AsRawFd::as_raw_fd(namespace), libc::CLONE_NEWNET) };
    (result == 0).then_some(()).ok_or_else(std::io::Error::last_os_error)
}

/// Runs a command, and kills it just before its main thread makes one of these system calls, once it has made `allowed`
/// of them. Returns the status if the command ends before that.
pub(crate) fn kill_before(command: &mut Command, calls: &[libc::c_long], mut allowed: u32) -> Option<i32> {
    // SAFETY: the closure runs between fork and exec, makes one system call and allocates nothing.
    unsafe { command.pre_exec(|| Ok(_ = libc::ptrace(libc::PTRACE_TRACEME, 0, 0_usize, 0_usize))) };
    let pid = command.spawn().expect("a process").id().cast_signed();
    let (mut status, mut is_first) = (0, true);
    // SAFETY: the calls write only to `status` and `info`, which outlive them. Zeros are a valid `info`.
    unsafe {
        while libc::waitpid(pid, &raw mut status, 0) == pid && libc::WIFSTOPPED(status) {
            if std::mem::take(&mut is_first) {
                let options = libc::PTRACE_O_TRACESYSGOOD | libc::PTRACE_O_EXITKILL;
                libc::ptrace(libc::PTRACE_SETOPTIONS, pid, 0_usize, options as usize);
            }
            let mut info: libc::ptrace_syscall_info = std::mem::zeroed();
            libc::ptrace(libc::PTRACE_GET_SYSCALL_INFO, pid, size_of_val(&info), &raw mut info);
            if info.op == libc::PTRACE_SYSCALL_INFO_ENTRY && calls.contains(&info.u.entry.nr.cast_signed()) {
                let Some(left) = allowed.checked_sub(1) else {
                    libc::kill(pid, libc::SIGKILL);
                    continue;
                };
                allowed = left;
            }
            libc::ptrace(libc::PTRACE_SYSCALL, pid, 0_usize, 0_usize);
        }
    }
    libc::WIFEXITED(status).then(|| libc::WEXITSTATUS(status))
}
