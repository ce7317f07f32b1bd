//! Many sends in one system call, through a ring. None of them waits, and all have ended when the call returns.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use io_uring::types::Fd;
use io_uring::{IoUring, opcode};

use crate::exit::fatal;

/// The most sends of one call.
pub(super) const SENDS_MAX: usize = 64;

pub(super) struct SendRing(IoUring);

impl SendRing {
    /// # Errors
    /// Before Linux 5.18, and where the host gives no further ring.
    pub(super) fn new() -> io::Result<SendRing> {
        IoUring::builder().setup_submit_all().build(SENDS_MAX as u32).map(SendRing)
    }

    /// Returns how many bytes each socket has taken: none if it is full or broken.
    pub(super) fn send<'a>(
        &mut self,
        sends: impl Iterator<Item = (BorrowedFd<'a>, &'a [u8])>,
    ) -> [usize; SENDS_MAX] {
        let (mut taken, mut open) = ([0; SENDS_MAX], 0);
        for (socket, bytes) in sends.take(SENDS_MAX) {
            let len = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            let op = opcode::Send::new(Fd(socket.as_raw_fd()), bytes.as_ptr(), len)
                .flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL);
            // SAFETY: socket and bytes are borrowed for this call, which returns only when every operation has ended.
            let pushed = unsafe { self.0.submission().push(&op.build().user_data(open as u64)) };
            pushed.expect("the queue was empty, and has a place for each");
            open += 1;
        }
        while open > 0 {
            match self.0.submit_and_wait(open) {
                Err(e) if !matches!(e.raw_os_error(), Some(libc::EINTR | libc::EAGAIN | libc::ENOMEM)) => {
                    fatal(format!("io_uring_enter failed during socket I/O: {e}"))
                }
                _ => {}
            }
            for done in self.0.completion() {
                taken[done.user_data() as usize] = usize::try_from(done.result()).unwrap_or(0);
                open -= 1;
            }
        }
        taken
    }
}
