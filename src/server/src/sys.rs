//! The system calls the standard library does not offer. Everything here is a thin, checked wrapper.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::time::Duration;

/// Turns the result of a system call into a `Result`.
fn check(result: libc::c_int) -> io::Result<libc::c_int> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Readable, or the other side is done.
pub(crate) const READ: u32 = libc::EPOLLIN as u32;
/// Writable.
pub(crate) const WRITE: u32 = libc::EPOLLOUT as u32;
/// Only once, until it is watched anew.
pub(crate) const ONCE: u32 = libc::EPOLLONESHOT as u32;
/// Once for each change, not for as long as it is ready.
pub(crate) const EDGE: u32 = libc::EPOLLET as u32;
/// Failed or hung up; reported whether asked for or not.
pub(crate) const BROKEN: u32 = (libc::EPOLLERR | libc::EPOLLHUP) as u32;

/// One readiness: the token given at registration, and what is ready.
pub(crate) type Event = libc::epoll_event;

/// An epoll set.
#[derive(Debug)]
pub(crate) struct Epoll {
    set: OwnedFd,
    /// Waits end to the nanosecond. Not before Linux 5.11, nor where a filter of system calls does not know of it.
    is_exact: Cell<bool>,
}

impl Epoll {
    /// An empty set.
    pub(crate) fn new() -> io::Result<Epoll> {
        // SAFETY: no pointers are passed; the descriptor returned is new and owned by nobody else.
        let fd = check(unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) })?;
        // SAFETY: as above.
        let set = unsafe { OwnedFd::from_raw_fd(fd) };
        Ok(Epoll { set, is_exact: Cell::new(true) })
    }

    fn control(&self, op: libc::c_int, fd: RawFd, interest: u32, token: u64) -> io::Result<()> {
        let mut event = libc::epoll_event { events: interest, u64: token };
        // SAFETY: the event lives until the call returns, the kernel copies it; a descriptor that is
        // not open is answered with EBADF.
        check(unsafe { libc::epoll_ctl(self.set.as_raw_fd(), op, fd, &raw mut event) })?;
        Ok(())
    }

    /// Adds a descriptor.
    pub(crate) fn add(&self, fd: &impl AsRawFd, interest: u32, token: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_ADD, fd.as_raw_fd(), interest, token)
    }

    /// Changes what a descriptor is watched for.
    pub(crate) fn modify(&self, fd: &impl AsRawFd, interest: u32, token: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_MOD, fd.as_raw_fd(), interest, token)
    }

    /// Takes a descriptor out that stays open.
    pub(crate) fn remove(&self, fd: &impl AsRawFd) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_DEL, fd.as_raw_fd(), 0, 0)
    }

    /// Waits until something is ready, a signal or the end of something in the kernel interrupts, or
    /// the time is over, and fills `events` with what is ready, at most its length. Returns how many.
    pub(crate) fn wait(&self, events: &mut [Event], timeout: Duration) -> io::Result<usize> {
        match self.wait_once(events, timeout) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => Ok(0),
            result => result,
        }
    }

    fn wait_once(&self, events: &mut [Event], timeout: Duration) -> io::Result<usize> {
        let room = libc::c_int::try_from(events.len()).unwrap_or(libc::c_int::MAX);
        let (fd, to) = (self.set.as_raw_fd(), events.as_mut_ptr());
        if !timeout.is_zero() && self.is_exact.get() {
            let seconds = libc::time_t::try_from(timeout.as_secs()).unwrap_or(libc::time_t::MAX);
            let spec =
                libc::timespec { tv_sec: seconds, tv_nsec: libc::c_long::from(timeout.subsec_nanos()) };
            let no_mask: *const libc::sigset_t = std::ptr::null();
            // SAFETY: the kernel writes at most `room` events into the slice and reads the timespec,
            // which both live until it returns; without a mask the size of one is not looked at.
            let n =
                unsafe { libc::syscall(libc::SYS_epoll_pwait2, fd, to, room, &raw const spec, no_mask, 0) };
            match check(n as libc::c_int) {
                // By milliseconds, below, from now on.
                Err(e) if matches!(e.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => {
                    self.is_exact.set(false);
                }
                result => return result.map(|n| n as usize),
            }
        }
        // Up, not down: a wait that ends early is taken up again and again.
        let millis = timeout.as_nanos().div_ceil(1_000_000);
        let millis = libc::c_int::try_from(millis).unwrap_or(libc::c_int::MAX);
        // SAFETY: the kernel writes at most `room` events into the slice, which lives that long.
        check(unsafe { libc::epoll_wait(fd, to, room, millis) }).map(|n| n as usize)
    }
}

impl AsRawFd for Epoll {
    fn as_raw_fd(&self) -> RawFd {
        self.set.as_raw_fd()
    }
}

/// An event to fill an array with.
pub(crate) const NO_EVENT: Event = libc::epoll_event { events: 0, u64: 0 };

/// The kernel's number of the calling thread.
pub(crate) fn thread_id() -> i32 {
    // SAFETY: no arguments, cannot fail.
    unsafe { libc::gettid() }
}

extern "C" fn nothing(_: libc::c_int) {}

/// Makes SIGUSR2 interrupt system calls and do nothing else.
pub(crate) fn install_wake_signal() -> io::Result<()> {
    // SAFETY: a zeroed sigaction is valid (no flags, empty mask); the handler does nothing, so it is
    // safe at any moment. Without SA_RESTART the interrupted call returns EINTR, which is the point.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = nothing as extern "C" fn(libc::c_int) as usize;
        check(libc::sigaction(libc::SIGUSR2, &raw const action, std::ptr::null_mut()))?;
    }
    Ok(())
}

/// Interrupts a thread of this process in whatever system call it sleeps.
pub(crate) fn wake_thread(thread: i32) -> io::Result<()> {
    // SAFETY: no pointers are passed; a thread that is gone is answered with ESRCH.
    let result = unsafe { libc::syscall(libc::SYS_tgkill, libc::getpid(), thread, libc::SIGUSR2) };
    check(result as libc::c_int).map(|_| ())
}

/// Which limit of the process.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    /// Open descriptors.
    Files,
    /// Bytes of locked memory.
    LockedMemory,
}

/// Raises the soft limit to the hard one and returns what then holds.
pub(crate) fn raise_limit(which: Limit) -> io::Result<u64> {
    let resource = match which {
        Limit::Files => libc::RLIMIT_NOFILE,
        Limit::LockedMemory => libc::RLIMIT_MEMLOCK,
    };
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the kernel fills the struct, which lives here.
    check(unsafe { libc::getrlimit(resource, &raw mut limit) })?;
    if limit.rlim_cur < limit.rlim_max {
        let raised = libc::rlimit { rlim_cur: limit.rlim_max, rlim_max: limit.rlim_max };
        // SAFETY: the kernel only reads the struct.
        if check(unsafe { libc::setrlimit(resource, &raw const raised) }).is_ok() {
            return Ok(raised.rlim_cur);
        }
    }
    Ok(limit.rlim_cur)
}

/// Whether a path lies in memory (tmpfs or ramfs), where nothing outlives the host.
pub(crate) fn is_in_memory(path: &Path) -> io::Result<bool> {
    const RAMFS_MAGIC: i64 = 0x8584_58f6;
    Ok([libc::TMPFS_MAGIC, RAMFS_MAGIC].contains(&rustix::fs::statfs(path)?.f_type))
}

/// Whether an asynchronous direct write with `RWF_DSYNC` is known to end only when it is durable. Each file system has
/// to see to that itself. ext4 and XFS share the kernel's iomap code, which does.
pub(crate) fn honours_dsync(path: &Path) -> io::Result<bool> {
    Ok([libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC].contains(&rustix::fs::statfs(path)?.f_type))
}

/// How many packets with data a connection has sent, and how many of those were retransmissions. Both counts wrap.
pub(crate) fn packet_counts(stream: &std::net::TcpStream) -> Option<(u32, u32)> {
    // SAFETY: the structure has only integers.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut len = size_of_val(&info) as libc::socklen_t;
    // SAFETY: the kernel writes at most `len` bytes.
    let result = unsafe {
        libc::getsockopt(
            stream.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &raw mut len,
        )
    };
    (result == 0).then_some((info.tcpi_data_segs_out, info.tcpi_total_retrans))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_with_its_time_or_when_something_is_ready() {
        let set = Epoll::new().unwrap();
        let (reader, mut writer) = std::os::unix::net::UnixStream::pair().unwrap();
        set.add(&reader, READ, 7).unwrap();
        let mut events = [NO_EVENT; 4];
        assert_eq!(set.wait(&mut events, Duration::ZERO).unwrap(), 0);
        assert_eq!(set.wait(&mut events, Duration::from_micros(300)).unwrap(), 0);
        io::Write::write_all(&mut writer, &[1]).unwrap();
        for timeout in [Duration::ZERO, Duration::from_micros(300), Duration::from_secs(3_600)] {
            // Level-triggered: ready for as long as the byte is unread.
            assert_eq!(set.wait(&mut events, timeout).unwrap(), 1);
            assert_eq!({ events[0].u64 }, 7);
        }
    }

    #[test]
    fn a_signal_interrupts_a_sleeping_system_call() {
        install_wake_signal().unwrap();
        let (tell, told) = std::sync::mpsc::channel();
        let sleeper = std::thread::spawn(move || {
            tell.send(thread_id()).unwrap();
            // Not restarted: the pause of a read on an idle pipe ends with EINTR.
            let (reader, _writer) = std::os::unix::net::UnixStream::pair().unwrap();
            let mut byte = [0];
            std::io::Read::read(&mut &reader, &mut byte).unwrap_err().kind()
        });
        let thread = told.recv().unwrap();
        while !sleeper.is_finished() {
            // It may be gone by now: then there is nothing to wake.
            let _ = wake_thread(thread);
            std::thread::yield_now();
        }
        assert_eq!(sleeper.join().unwrap(), std::io::ErrorKind::Interrupted);
    }
}
