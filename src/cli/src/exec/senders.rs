//! Who has sent the signals of a helper process. A service manager signals all processes of a service at once, and the
//! parent may still work for a while under the lock.

use std::io;

use rustix::process::{Pid, getppid};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use crate::sys;

pub(super) struct Senders {
    caught: SignalsInfo<WithRawSiginfo>,
    /// None if it is in another PID namespace. Its signals then have no sender either.
    parent: Option<Pid>,
}

impl Senders {
    /// Handlers run in the order of their registration, so call this before whoever is woken by these signals listens.
    pub(super) fn record(numbers: impl IntoIterator<Item = i32>) -> io::Result<Senders> {
        Ok(Senders { caught: SignalsInfo::new(numbers)?, parent: getppid() })
    }

    /// Whether a signal since the last call was meant for this process itself: it is from the parent, or from a terminal
    /// that has not sent it to the parent too.
    pub(super) fn take_own(&mut self) -> bool {
        let is_apart = self.parent.is_none() || sys::group_of(self.parent) != sys::group_of(None);
        let parent = Pid::as_raw(self.parent);
        let is_own = |info: &libc::siginfo_t| sys::sender(info).map_or(is_apart, |sender| sender == parent);
        self.caught.pending().filter(is_own).count() > 0
    }
}
