//! Ctrl-C stops the script that called us, as it does with `flock`.
//!
//! A shell stops its script only if it got SIGINT itself and its child *died* of it. After a plain exit with 130 it
//! takes the key as handled, and runs the next job. A SIGINT that a program sends us still ends in that exit.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use palisade::sys::is_ignored;
use rustix::process::{Signal, kill_current_process_group};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use super::exit;

/// The SIGINTs that this process got, with their senders.
static CAUGHT: Mutex<Option<SignalsInfo<WithRawSiginfo>>> = Mutex::new(None);
static KILLED_THE_COMMAND: AtomicBool = AtomicBool::new(false);

/// Starts to record where SIGINTs come from.
pub(super) fn listen() {
    if !is_ignored(libc::SIGINT) {
        // Without the record, the exit status is still right.
        *CAUGHT.lock().unwrap_or_else(PoisonError::into_inner) = SignalsInfo::new([libc::SIGINT]).ok();
    }
}

/// The command died of SIGINT while it had the keyboard, so a Ctrl-C has reached neither us nor our caller.
pub(super) fn killed_the_command() {
    KILLED_THE_COMMAND.store(true, Ordering::Relaxed);
}

/// Dies of SIGINT if Ctrl-C is why we are about to exit with `code`. Everything is released by now.
pub(super) fn pass_on(code: u8) {
    let caught = CAUGHT.lock().unwrap_or_else(PoisonError::into_inner).take();
    let Some(mut caught) = caught.filter(|_| code == exit::of_signal(libc::SIGINT)) else { return };
    let senders: Vec<i32> = caught.pending().map(|info| info.si_code).collect();
    if senders.is_empty() && KILLED_THE_COMMAND.load(Ordering::Relaxed) {
        let _ = kill_current_process_group(Signal::INT);
    } else if !senders.contains(&libc::SI_KERNEL) {
        return;
    }
    let _ = signal_hook::low_level::emulate_default_handler(libc::SIGINT);
}
