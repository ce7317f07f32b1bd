//! What the kernel turns down for the moment, without having touched the disk.

use std::io;
use std::time::Duration;

use crate::exit::start_again;

/// The first retry is immediate, because a mark may be waiting for its batch. Later pauses add up to half a second.
const PAUSES: u32 = 9;

/// io_uring_enter(2) asks for another try after these.
pub(super) fn is_passing(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EINTR))
}

/// How often one operation was turned down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Shortage(u32);

impl Shortage {
    /// Waits before the next try, or ends the process if the shortage lasts. Its next start finds a sound log.
    pub(super) fn wait(&mut self, error: &io::Error) {
        if self.0 == PAUSES {
            start_again(format!(
                "cannot submit a log write to io_uring, probably because the kernel is out of memory: {error}"
            ));
        }
        std::thread::sleep(Duration::from_millis((1 << self.0) - 1));
        self.0 += 1;
    }
}
