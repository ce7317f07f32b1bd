//! A command that the kernel refuses a system call: the filter a hardened container runtime would set. And a fork.
#![allow(unsafe_code)]

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// `offsetof(struct seccomp_data, nr)`.
const NUMBER: u32 = 0;

const fn statement(code: u32, k: u32) -> libc::sock_filter {
    libc::sock_filter { code: code as u16, jt: 0, jf: 0, k }
}

/// Makes io_uring_setup fail with EPERM in the command and everything it starts.
pub(crate) fn without_io_uring(command: &mut Command) -> &mut Command {
    without(command, libc::SYS_io_uring_setup)
}

/// The same with pidfd_open.
pub(crate) fn without_pidfds(command: &mut Command) -> &mut Command {
    without(command, libc::SYS_pidfd_open)
}

/// The same with epoll_pwait2, as where nobody has heard of it.
pub(crate) fn without_exact_waits(command: &mut Command) -> &mut Command {
    without(command, libc::SYS_epoll_pwait2)
}

/// The same with all that gives a file a second name, or a new one only if there is none.
pub(crate) fn without_links(command: &mut Command) -> &mut Command {
    without(without(command, libc::SYS_linkat), libc::SYS_renameat2)
}

/// The same with any call.
pub(crate) fn without(command: &mut Command, call: libc::c_long) -> &mut Command {
    failing(command, call, libc::EPERM)
}

/// Makes a system call fail with this error in the command and everything it starts.
pub(crate) fn failing(command: &mut Command, call: libc::c_long, errno: i32) -> &mut Command {
    let set_up = move || {
        let mut filter = [
            statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, NUMBER),
            libc::sock_filter {
                code: (libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K) as u16,
                jt: 0,
                jf: 1,
                k: call as u32,
            },
            statement(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ERRNO | errno as u32),
            statement(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ALLOW),
        ];
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
        // SAFETY: the program and its filter live until the calls return; the kernel copies them.
        let ends = unsafe {
            [
                libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0),
                libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program, 0, 0),
            ]
        };
        if ends == [0, 0] { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    // SAFETY: the closure runs between fork and exec, makes two system calls and allocates nothing.
    unsafe { command.pre_exec(set_up) }
}

/// Limits the memory that the command may lock, as a host with a stingy configuration would.
pub(crate) fn with_memlock(command: &mut Command, bytes: u64) -> &mut Command {
    with_limit(command, libc::RLIMIT_MEMLOCK, bytes)
}

/// The same with the files it may open.
pub(crate) fn with_files(command: &mut Command, files: u64) -> &mut Command {
    with_limit(command, libc::RLIMIT_NOFILE, files)
}

fn with_limit(command: &mut Command, resource: libc::__rlimit_resource_t, most: u64) -> &mut Command {
    let set_up = move || {
        let limit = libc::rlimit { rlim_cur: most, rlim_max: most };
        // SAFETY: the limit lives until the call returns.
        if unsafe { libc::setrlimit(resource, &raw const limit) } == 0 {
            Ok(())
        } else {
            Err(io::Error::last_os_error())
        }
    };
    // SAFETY: the closure runs between fork and exec, makes one system call and allocates nothing.
    unsafe { command.pre_exec(set_up) }
}

/// Forks. The child ends with the status that the closure gives, which must need nothing that another thread may have
/// been at.
pub(crate) fn fork(child: impl FnOnce() -> u8) -> rustix::process::Pid {
    // SAFETY: the child runs the closure and leaves without any clean-up.
    match unsafe { libc::fork() } {
        // SAFETY: it ends the process, and touches nothing.
        0 => unsafe { libc::_exit(child().into()) },
        pid => rustix::process::Pid::from_raw(pid).expect("a child"),
    }
}
