//! The threads of a server. Each has its own runtime, so a connection and its tasks never move between threads.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::Arc;
use std::{io, thread};

use tokio::runtime::{Builder, EnterGuard, Handle};
use tokio::sync::watch;

thread_local! {
    static NUMBER: Cell<usize> = const { Cell::new(0) };
}

/// Runs first on each new thread, with the thread's number, or with `None` on a helper thread for blocking work.
pub type ThreadSetup = Arc<dyn Fn(Option<usize>) + Send + Sync>;

/// The runtimes that serve connections. The default is only the calling task's runtime.
#[derive(Clone, Default)]
pub struct Threads(Arc<[Handle]>);

/// Ends the started threads when it is dropped.
pub struct Running {
    _stop: watch::Sender<()>,
}

impl Threads {
    /// Makes the calling task's runtime thread 0, and starts the others as `http-1`, `http-2` and so on.
    ///
    /// # Errors
    /// When the system refuses a thread or a descriptor.
    pub fn start(count: usize, setup: &ThreadSetup) -> io::Result<(Threads, Running)> {
        let (stop, mut handles) = (watch::Sender::new(()), vec![Handle::current()]);
        for number in 1..count {
            let (setup, stopped) = (Arc::clone(setup), stop.subscribe());
            let (started, start) = std::sync::mpsc::channel();
            let run = move || run(number, setup, |handle| drop(started.send(handle)), stopped);
            thread::Builder::new().name(format!("http-{number}")).spawn(run)?;
            handles.push(start.recv().map_err(io::Error::other)??);
        }
        Ok((Threads(handles.into()), Running { _stop: stop }))
    }

    pub fn count(&self) -> usize {
        self.0.len().max(1)
    }

    /// The number of the calling thread.
    pub fn current() -> usize {
        NUMBER.get()
    }

    /// Until the result is dropped, new tasks, sockets and timers belong to this thread.
    pub fn enter(&self, number: usize) -> Option<EnterGuard<'_>> {
        self.0.get(number).map(Handle::enter)
    }

    /// Makes a value for each thread.
    pub fn each<T>(&self, make: impl FnMut() -> T) -> PerThread<T> {
        PerThread(std::iter::repeat_with(make).take(self.count()).collect())
    }
}

fn run(
    number: usize,
    setup: ThreadSetup,
    started: impl FnOnce(io::Result<Handle>),
    mut stopped: watch::Receiver<()>,
) {
    NUMBER.set(number);
    setup(Some(number));
    match Builder::new_current_thread().enable_all().on_thread_start(move || setup(None)).build() {
        Ok(runtime) => {
            started(Ok(runtime.handle().clone()));
            // This fails when `Running` is dropped.
            let _ = runtime.block_on(stopped.changed());
            runtime.shutdown_background();
        }
        Err(error) => started(Err(error)),
    }
}

/// One value for each thread of a server, indexed by the thread's number.
pub struct PerThread<T>(Box<[T]>);

impl<T> PerThread<T> {
    /// The value of the calling thread.
    pub fn local(&self) -> &T {
        &self.0[Threads::current()]
    }
}

impl<T> Deref for PerThread<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}
