//! The connections of the administration port. Descriptors are kept for a few, so these few find room at any time: who comes
//! when all permits are taken gets that of whoever has been there for longest, and who says nothing for long is closed.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use palisade_os::clock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Sleep, sleep};

use crate::sockets::{RECOVERY, concerns_one};
use crate::warnings::Seldom;

/// Connections at a time.
pub(super) const CONNECTIONS_MAX: usize = 16;
/// How long a connection may be idle: longer than most pauses between two looks at the metrics.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Accepts connections, and bounds their number.
pub(super) struct Connections {
    listener: TcpListener,
    permits: Arc<Semaphore>,
    /// Who is in, the oldest first. Who is dropped here has to go.
    inside: VecDeque<oneshot::Sender<Infallible>>,
    warned: Seldom,
}

impl Connections {
    /// Those who come to this listener.
    ///
    /// # Errors
    /// When the runtime cannot watch it.
    pub(super) fn accepted_by(listener: std::net::TcpListener) -> io::Result<Connections> {
        let listener = TcpListener::from_std(listener)?;
        let (permits, inside) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), VecDeque::new());
        Ok(Connections { listener, permits, inside, warned: Seldom::default() })
    }

    async fn next(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            match self.listener.accept().await {
                Ok(accepted) => return accepted,
                Err(error) if concerns_one(&error) => {}
                Err(error) => {
                    if self.warned.is_time(clock::now()) {
                        tracing::warn!(%error, "nobody can connect to the administration port at present");
                    }
                    sleep(RECOVERY).await;
                }
            }
        }
    }

    /// The next connection and its address.
    pub(super) async fn accept(&mut self) -> (Connection, SocketAddr) {
        let (stream, from) = self.next().await;
        self.inside.retain(|connection| !connection.is_closed());
        if self.inside.len() >= CONNECTIONS_MAX {
            self.inside.pop_front();
        }
        let permit = Arc::clone(&self.permits).acquire_owned().await.expect("nobody closes it");
        let (stays, is_told) = oneshot::channel();
        self.inside.push_back(stays);
        let silence = Box::pin(sleep(SILENCE_MAX));
        (Connection { stream, is_told, is_over: false, silence, _permit: permit }, from)
    }
}

/// A connection. To who serves it, it looks as if the other side had gone when its time is over.
pub(super) struct Connection {
    stream: TcpStream,
    /// Ends when its permit is wanted.
    is_told: oneshot::Receiver<Infallible>,
    is_over: bool,
    silence: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

impl Connection {
    fn must_go(&mut self, cx: &mut Context<'_>) -> bool {
        self.is_over = self.is_over || Pin::new(&mut self.is_told).poll(cx).is_ready();
        self.is_over
    }

    fn is_silent(&mut self, cx: &mut Context<'_>) -> bool {
        self.silence.as_mut().poll(cx).is_ready()
    }

    fn was_heard(&mut self) {
        self.silence.set(sleep(SILENCE_MAX));
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.must_go(cx) {
            return Poll::Ready(Ok(()));
        }
        // What has arrived counts, however late it is looked at.
        let read = Pin::new(&mut self.stream).poll_read(cx, to);
        if read.is_pending() {
            return if self.is_silent(cx) { Poll::Ready(Ok(())) } else { Poll::Pending };
        }
        self.was_heard();
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        if written.is_pending() && (self.must_go(cx) || self.is_silent(cx)) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let written = ready!(written);
        self.was_heard();
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
