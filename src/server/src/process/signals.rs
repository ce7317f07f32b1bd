//! The signals of a node. The kernel drops those that process 1 has no handler for, and makes it the parent of
//! every orphan. So the handlers are installed before anything else is done.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};

use palisade_os::stdio;
use palisade_os::sys::is_ignored;
use rustix::process::{WaitOptions, getpid, wait};
use signal_hook::iterator::Signals;

use super::notify::Notifier;

/// Where SIGTERM and SIGINT go. Until [`Stops::take`] they end the process at once: every step of a start survives
/// a crash, and there is no leadership to hand over.
#[derive(Clone, Default)]
pub(crate) struct Stops(Arc<Mutex<Option<Sender<()>>>>);

impl Stops {
    /// Installs the handlers and starts their thread.
    pub(crate) fn start(notifier: impl FnOnce() -> Option<Arc<Notifier>>) -> io::Result<Stops> {
        // Any other process may have children that it waits for itself.
        let is_init = getpid().is_init();
        let heeded =
            [libc::SIGTERM, libc::SIGINT, libc::SIGHUP].into_iter().filter(|signal| !is_ignored(*signal));
        let mut signals = Signals::new(heeded.chain(is_init.then_some(libc::SIGCHLD)))?;
        if is_init {
            // A script that became this program by exec may have left some.
            reap();
        }
        let (stops, notifier) = (Stops::default(), notifier());
        let shared = stops.clone();
        std::thread::Builder::new().name("signals".into()).spawn(move || {
            for signal in signals.forever() {
                match signal {
                    libc::SIGCHLD => reap(),
                    // It asks for a reload. A node that has credential files has another handler for that.
                    libc::SIGHUP => {}
                    _ => shared.stop(signal, notifier.as_deref()),
                }
            }
        })?;
        Ok(stops)
    }

    /// From now on the caller receives the requests to stop.
    pub(crate) fn take(&self) -> Receiver<()> {
        let (sender, receiver) = channel();
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(sender);
        receiver
    }

    fn stop(&self, signal: i32, notifier: Option<&Notifier>) {
        // Held until the exit, so that no core starts meanwhile.
        let taker = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tracing::info!(signal, "received a signal to stop");
        if let Some(notifier) = notifier {
            notifier.stopping();
        }
        if taker.as_ref().is_none_or(|taker| taker.send(()).is_err()) {
            tracing::info!("stopped");
            stdio::flush();
            std::process::exit(0);
        }
    }
}

fn reap() {
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}
