//! Ctrl-C stops the script that called us, unless the command handles it and ends with a status of its own.
//!
//! bash stops its script only if it got SIGINT itself and its child *died* of it. After a plain exit with 130 it
//! takes the key as handled, and runs the next job. A SIGINT that a program sends us still ends in that exit.

use std::sync::{Mutex, PoisonError};

use palisade_os::sys::is_ignored;
use rustix::process::Pid;
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use crate::exit;
use crate::sys;

/// None while SIGINT is ignored or not caught.
static RECORD: Mutex<Option<Record>> = Mutex::new(None);

struct Record {
    /// The SIGINTs that this process got, with their origins.
    caught: SignalsInfo<WithRawSiginfo>,
    /// Ctrl-C has reached our group, and so our caller.
    reached_us: bool,
    /// Ctrl-C has reached the command's group.
    reached_command: bool,
    /// The command has handled the last Ctrl-C.
    is_handled: bool,
}

fn with_record<T>(work: impl FnOnce(&mut Record) -> T) -> Option<T> {
    RECORD.lock().unwrap_or_else(PoisonError::into_inner).as_mut().map(work)
}

/// Starts to record where SIGINTs come from.
pub(crate) fn listen() {
    // Without the record, the exit status is still right.
    if !is_ignored(libc::SIGINT)
        && let Ok(caught) = SignalsInfo::new([libc::SIGINT])
    {
        let record = Record { caught, reached_us: false, reached_command: false, is_handled: false };
        *RECORD.lock().unwrap_or_else(PoisonError::into_inner) = Some(record);
    }
}

/// Whether a SIGINT with this `si_code` comes from the terminal or from [`relay`]. Only the kernel sends positive codes.
pub(crate) fn is_ctrl_c(origin: i32) -> bool {
    origin > 0
}

/// Sends SIGINT to a group, such that a `palisade` around or below us takes it for Ctrl-C too.
pub(crate) fn relay(group: Pid) {
    if sys::signal_group_by_kernel(group, libc::SIGINT).is_err() {
        sys::signal_group(group, libc::SIGINT);
    }
}

/// Whether Ctrl-C has reached this process since the last call.
pub(crate) fn take_ctrl_c() -> bool {
    let taken = with_record(|record| {
        let typed = record.caught.pending().filter(|info| is_ctrl_c(info.si_code)).count() > 0;
        record.reached_us |= typed;
        record.is_handled &= !typed;
        typed
    });
    taken == Some(true)
}

/// Ctrl-C has reached the command's group.
pub(crate) fn reached_command() {
    with_record(|record| record.reached_command = true);
}

/// Whether that has happened.
pub(crate) fn has_reached_command() -> bool {
    with_record(|record| record.reached_command) == Some(true)
}

/// The command has exited with 0, so it has handled any Ctrl-C so far, even if this process goes on to exit with 130.
pub(crate) fn was_handled() {
    with_record(|record| record.is_handled = true);
}

/// Dies of SIGINT, instead of the exit with `code`, if Ctrl-C interrupted the wait or the command. Everything is
/// released by now.
pub(crate) fn pass_on(code: u8) {
    take_ctrl_c();
    with_record(|record| {
        let is_interrupted = (record.reached_us || record.reached_command) && !record.is_handled;
        if code == exit::of_signal(libc::SIGINT) && is_interrupted {
            if let Some(ours) = crate::sys::group_of(None).filter(|_| !record.reached_us) {
                relay(ours);
            }
            let _ = signal_hook::low_level::emulate_default_handler(libc::SIGINT);
        }
    });
}
