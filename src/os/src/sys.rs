//! How the signals were set when this process began. Whoever started it has chosen: nohup(1) that SIGHUP is ignored,
//! a shell that a job behind `&` does not hear Ctrl-C. What was ignored stays so.
#![allow(unsafe_code)]

use std::mem::MaybeUninit;

/// Whether this process ignores a signal.
pub fn is_ignored(number: i32) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::uninit();
    // SAFETY: nothing is changed, and the action is live and large enough.
    let told = unsafe { libc::sigaction(number, std::ptr::null(), action.as_mut_ptr()) };
    // SAFETY: the call has succeeded, and written it.
    told == 0 && unsafe { action.assume_init() }.sa_sigaction == libc::SIG_IGN
}
