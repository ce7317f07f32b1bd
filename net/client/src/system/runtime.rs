//! The client's own thread. Its tasks and timers continue while the application's runtime is blocked, paused or gone.

use std::cell::RefCell;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;
use std::{io, process, thread};

use tokio::runtime::{Builder, EnterGuard, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

thread_local! {
    /// The runtime of the clients that this thread has created. One runtime for the whole process would have the network
    /// namespace and CPU affinity of whichever thread came first, and would need a lock that a fork can leave taken.
    static SHARED: RefCell<Weak<Inner>> = const { RefCell::new(Weak::new()) };
}

/// The runtime of a client's tasks. Its thread ends when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Runtime(Arc<Inner>);

struct Inner {
    handle: AssertUnwindSafe<Handle>,
    process: u32,
    was_missing: AtomicBool,
    /// Dropping this ends the thread. It is `None` if the runtime belongs to the application.
    thread: AssertUnwindSafe<Option<oneshot::Sender<()>>>,
}

impl std::fmt::Debug for Runtime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Runtime").finish_non_exhaustive()
    }
}

impl Runtime {
    /// Returns the runtime that this thread's clients share, and starts it if there is none.
    pub(crate) fn background() -> io::Result<Runtime> {
        let shared = SHARED.try_with(|shared| shared.borrow().upgrade()).ok().flatten().map(Runtime);
        if let Some(runtime) = shared.filter(|runtime| !runtime.is_missing()) {
            return Ok(runtime);
        }
        let (started, start) = mpsc::channel();
        thread::Builder::new().name("palisade-client".to_owned()).spawn(move || serve(&started))?;
        start.recv().map_err(io::Error::other)?.inspect(Runtime::share)
    }

    /// Returns the caller's runtime, and panics if there is none.
    pub(crate) fn current() -> Runtime {
        Runtime::new(Handle::current(), None)
    }

    fn new(handle: Handle, thread: Option<oneshot::Sender<()>>) -> Runtime {
        let (handle, thread) = (AssertUnwindSafe(handle), AssertUnwindSafe(thread));
        Runtime(Arc::new(Inner { handle, process: process::id(), was_missing: false.into(), thread }))
    }

    fn share(&self) {
        let _ = SHARED.try_with(|shared| shared.replace(Arc::downgrade(&self.0)));
    }

    /// Whether this process is a forked child, which does not have the thread.
    pub(crate) fn is_missing(&self) -> bool {
        if process::id() != self.0.process {
            self.0.was_missing.store(true, Ordering::Relaxed);
        }
        self.was_missing()
    }

    /// The result of the last check. Each blocking call checks, but a system call is too costly for each async request.
    pub(crate) fn was_missing(&self) -> bool {
        self.0.was_missing.load(Ordering::Relaxed)
    }

    pub(crate) fn enter(&self) -> EnterGuard<'_> {
        self.0.handle.enter()
    }

    pub(crate) fn block_on<T>(&self, call: impl Future<Output = T>) -> T {
        self.is_missing();
        self.0.handle.block_on(call)
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.0.handle.spawn(task)
    }

    /// Spawns a task that keeps the thread alive.
    pub(crate) fn run_to_end(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (runtime, task) = (self.clone(), Box::pin(task));
        self.spawn(async move {
            task.await;
            drop(runtime);
        });
    }

    /// Polls `work` on the caller's thread, but with this runtime's timers.
    pub(crate) async fn with_timers<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let _inside = self.enter();
            work.as_mut().poll(context)
        })
        .await
    }

    /// Sleeps in real time, whichever runtime polls the future.
    pub(crate) async fn sleep(&self, time: Duration) {
        let sleep = {
            // The application's runtime may have shut down, and its timers would then panic.
            let _inside = self.0.thread.is_some().then(|| self.enter());
            tokio::time::sleep(time)
        };
        sleep.await;
    }

    /// Returns `None` if `work` is not ready within `time`, in real time.
    pub(crate) async fn timeout<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            value = work => Some(value),
            () = self.sleep(time) => None,
        }
    }
}

fn serve(started: &mpsc::Sender<io::Result<Runtime>>) {
    // Callbacks run on the pool for blocking work. With a lower limit, blocked callbacks could delay the others.
    let tokio = match Builder::new_current_thread().max_blocking_threads(usize::MAX / 2).enable_all().build()
    {
        Ok(tokio) => tokio,
        Err(error) => return drop(started.send(Err(error))),
    };
    let (in_use, unused) = oneshot::channel();
    let runtime = Runtime::new(tokio.handle().clone(), Some(in_use));
    runtime.share();
    drop(started.send(Ok(runtime)));
    let _ = tokio.block_on(unused);
}
