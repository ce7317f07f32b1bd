//! A line at the terminal that says how far a long task is. It is erased at the end, and no script ever sees it.

use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use palisade_os::clock;

use crate::process;

/// A task that ends sooner shows nothing.
const TICK: Duration = Duration::from_millis(250);
const ERASE_LINE: &str = "\r\x1b[K";

/// Shows it until it is dropped. It has a thread, because the task may block.
pub(crate) struct Progress(Option<(Sender<()>, JoinHandle<()>)>);

impl Progress {
    pub(crate) fn show(text: impl Fn() -> String + Send + 'static) -> Progress {
        let (stop, stopped) = mpsc::channel();
        let began = clock::now();
        let tick = move || {
            // Without a terminal to write to, the task goes on all the same.
            let write =
                |line: &str| drop(std::io::stderr().write_all(format!("{ERASE_LINE}{line}").as_bytes()));
            let mut is_shown = false;
            while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                write(&format!("{} ({} s)", text(), clock::now().since(began).as_secs()));
                is_shown = true;
            }
            is_shown.then(|| write(""));
        };
        let thread = process::shows_stderr().then(|| thread::Builder::new().spawn(tick).ok()).flatten();
        Progress(thread.map(|thread| (stop, thread)))
    }

    pub(crate) fn is_shown(&self) -> bool {
        self.0.is_some()
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
