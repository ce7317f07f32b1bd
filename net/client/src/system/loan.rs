//! Lends a busy client's task to the application's runtime.
//!
//! On the client's own thread, each call costs two wake-ups across threads. So a busy task is offered to the application's
//! runtime, which then polls the task and its sockets. That runtime keeps the loan only by reading replies. If it is
//! idle, blocked or gone, the loan lapses, and the client's thread continues without any help from the borrower.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use palisade_types::Time;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::system::clock;

/// A loan lapses this long after the borrower's last read. The shortest lease has a safety margin of 50 ms.
const TERM: Duration = Duration::from_millis(20);
/// A task is busy after this many polls in a row that are less than [`BUSY_GAP`] apart.
const BUSY_AFTER: u32 = 16;
/// Under heavy load, replies come in batches that can be more than a term apart.
const BUSY_GAP: Duration = Duration::from_millis(250);

thread_local! {
    /// Set while a borrower polls the task. TLS hides the sockets, so this cannot be passed to them as an argument.
    static BORROWER: RefCell<Option<Borrower>> = const { RefCell::new(None) };
}

struct Borrower {
    runtime: Handle,
    has_read: bool,
    has_failed: bool,
}

struct State {
    /// `None` once the task has ended.
    task: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// `None` once that runtime has refused a socket.
    application: Option<Handle>,
    /// The borrower has read a reply during the latest loan.
    was_used: bool,
}

impl State {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(mut task) = self.task.take() else { return Poll::Ready(()) };
        // A panic must not unwind through the borrower. It ends the task, as it would end any other.
        let Ok(Poll::Pending) = catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context))) else {
            return Poll::Ready(());
        };
        self.task = Some(task);
        Poll::Pending
    }
}

struct Loan {
    state: Mutex<State>,
    /// When the loan lapses, or zero while the task is at home. It changes only while `state` is locked.
    until: AtomicU64,
    taken: Notify,
    home: Handle,
}

/// Runs `task` on the current runtime, and lends it to `application` while it is busy.
pub(crate) async fn run(task: impl Future<Output = ()> + Send + 'static, application: Handle) {
    let state =
        Mutex::new(State { task: Some(Box::pin(task)), application: Some(application), was_used: false });
    let loan =
        Arc::new(Loan { state, until: AtomicU64::new(0), taken: Notify::new(), home: Handle::current() });
    loop {
        // Dropping this ends the borrower's task.
        let mut offer = JoinSet::new();
        tokio::select! {
            biased;
            () = loan.taken.notified() => loan.lapse().await,
            () = loan.run_at_home(&mut offer) => return,
        }
    }
}

impl Loan {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn until(&self) -> Time {
        Time(self.until.load(Ordering::Relaxed))
    }

    fn extend(&self) {
        self.until.store((clock::now() + TERM).0, Ordering::Relaxed);
    }

    async fn run_at_home(self: &Arc<Loan>, offer: &mut JoinSet<()>) {
        // A borrower that has done its work gets the task again at the first poll after the one that takes it home.
        let was_used = std::mem::take(&mut self.lock().was_used);
        let (mut polls, mut last_poll) = (if was_used { BUSY_AFTER - 2 } else { 0 }, clock::now());
        poll_fn(|context| {
            let mut state = self.lock();
            if self.until() != Time::ZERO {
                return Poll::Pending;
            }
            if let Some(application) = state.application.as_ref().filter(|_| offer.is_empty()) {
                let now = clock::now();
                (polls, last_poll) = (if now.since(last_poll) < BUSY_GAP { polls + 1 } else { 0 }, now);
                if polls == BUSY_AFTER {
                    offer.spawn_on(Arc::clone(self).run_borrowed(), application);
                }
            }
            state.poll(context)
        })
        .await;
    }

    async fn run_borrowed(self: Arc<Loan>) {
        {
            let _state = self.lock();
            self.extend();
        }
        self.taken.notify_one();
        poll_fn(|context| {
            let mut state = self.lock();
            let Some(runtime) = state.application.take_if(|_| self.until() != Time::ZERO) else {
                return Poll::Ready(());
            };
            // The timers and tasks that the task creates must outlast the loan.
            let _home = self.home.enter();
            BORROWER.set(Some(Borrower { runtime, has_read: false, has_failed: false }));
            let polled = state.poll(context);
            if let Some(Borrower { runtime, has_read, has_failed: false }) = BORROWER.take() {
                state.application = Some(runtime);
                if has_read {
                    state.was_used = true;
                    self.extend();
                }
            }
            polled
        })
        .await;
    }

    async fn lapse(&self) {
        while clock::now() < self.until() {
            tokio::time::sleep(self.until().since(clock::now())).await;
        }
        let _state = self.lock();
        self.until.store(0, Ordering::Relaxed);
    }
}

/// A TCP stream that follows its task from one runtime to the other, so that a reply wakes only the thread that reads it.
pub(crate) struct MovableStream {
    /// `None` after a move has failed.
    stream: Option<TcpStream>,
    is_lent: bool,
}

impl MovableStream {
    pub(crate) fn new(stream: TcpStream) -> MovableStream {
        MovableStream { stream: Some(stream), is_lent: false }
    }

    pub(crate) fn get_ref(&self) -> Option<&TcpStream> {
        self.stream.as_ref()
    }

    /// Returns the stream, registered with the runtime that polls it now.
    fn here(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        BORROWER.with_borrow_mut(|borrower| {
            let Some(stream) = self.stream.take_if(|_| self.is_lent != borrower.is_some()) else {
                return io::Result::Ok(());
            };
            let stream = stream.into_std()?;
            self.is_lent = borrower.is_some();
            self.stream = Some(match borrower {
                Some(borrower) => borrower.register(stream)?,
                None => TcpStream::from_std(stream)?,
            });
            Ok(())
        })?;
        self.stream.as_mut().map(Pin::new).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl Borrower {
    fn register(&mut self, stream: std::net::TcpStream) -> io::Result<TcpStream> {
        let _inside = self.runtime.enter();
        // Only a panic reveals that a runtime has no I/O driver.
        let registered = catch_unwind(|| TcpStream::from_std(stream));
        registered
            .unwrap_or_else(|_| Err(io::ErrorKind::Unsupported.into()))
            .inspect_err(|_| self.has_failed = true)
    }
}

impl AsyncRead for MovableStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.here()?.poll_read(context, room))?;
        BORROWER.with_borrow_mut(|borrower| borrower.iter_mut().for_each(|it| it.has_read = true));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MovableStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.here()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.here()?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.here()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.here()?.poll_shutdown(context)
    }
}
