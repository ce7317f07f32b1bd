//! The signals that ask a process to stop.

use std::io;

#[cfg(unix)]
use tokio::signal::unix::{Signal as Interrupt, Signal as Terminate, SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{CtrlBreak as Terminate, CtrlC as Interrupt, ctrl_break, ctrl_c};

/// A listener for SIGTERM and SIGINT, or on Windows for Ctrl+Break and Ctrl+C. Use it instead of
/// [`crate::Session::shut_down_at_signal`] in a program that opens one session after another.
///
/// After [`Termination::listen`], these signals no longer terminate the process, even if this value is dropped. The
/// program is then responsible for exiting.
#[derive(Debug)]
pub struct Termination {
    terminate: Terminate,
    interrupt: Interrupt,
    came: bool,
}

impl Termination {
    /// Installs the signal handlers. Call it at startup, before you take locks.
    ///
    /// # Errors
    /// Fails if the signal handlers cannot be installed.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O enabled.
    pub fn listen() -> io::Result<Termination> {
        #[cfg(windows)]
        let (terminate, interrupt) = (ctrl_break()?, ctrl_c()?);
        #[cfg(unix)]
        let (terminate, interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        Ok(Termination { terminate, interrupt, came: false })
    }

    /// Waits for SIGTERM or SIGINT. Once a signal has arrived, every call returns immediately. This method is cancel
    /// safe: dropping the future loses no signal.
    pub async fn received(&mut self) {
        if !self.came {
            tokio::select! {
                _ = self.terminate.recv() => {}
                _ = self.interrupt.recv() => {}
            }
            self.came = true;
        }
    }
}
