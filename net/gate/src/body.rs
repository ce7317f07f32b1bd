//! The body of a request on its way through: when the last piece passed, whether all has, and how to stop it.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use http_body_util::Limited;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

/// Why a body breaks off.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Broken {
    /// The gate has given it up.
    #[error("the gate timed out waiting for the rest of the body")]
    Cut,
    /// The client broke off, or sent too much.
    #[error(transparent)]
    Client(Box<dyn std::error::Error + Send + Sync>),
    /// The resource broke off its answer.
    #[error("the upstream's response is incomplete")]
    Resource,
}

/// When something of a request or of its answer passed last.
#[derive(Clone, Debug)]
pub(crate) struct Pulse(Arc<Mutex<Instant>>);

impl Pulse {
    fn new() -> Pulse {
        Pulse(Arc::new(Mutex::new(Instant::now())))
    }

    /// Something passes.
    pub(crate) fn beat(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    /// Returns when nothing has passed for so long.
    pub(crate) async fn stopped(&self, within: Duration) {
        loop {
            let until = *self.0.lock().unwrap_or_else(PoisonError::into_inner) + within;
            if until <= Instant::now() {
                return;
            }
            sleep_until(until).await;
        }
    }
}

/// A body that tells of each piece that passes, and when it was the last.
pub(crate) struct Watched {
    inner: Limited<Body>,
    pulse: Pulse,
    cut: oneshot::Receiver<()>,
    /// Dropped with the body, or before when its end has passed.
    under_way: Option<oneshot::Sender<()>>,
}

/// The gate's end of it.
pub(crate) struct Passage {
    pub(crate) pulse: Pulse,
    over: oneshot::Receiver<()>,
    /// Dropped, it stops the body.
    _cut: oneshot::Sender<()>,
}

/// A body of at most so many bytes, and the gate's end of it.
pub(crate) fn watched(body: Body, most: usize) -> (Watched, Passage) {
    let (cut, is_cut) = oneshot::channel();
    let (under_way, over) = oneshot::channel();
    let (inner, pulse) = (Limited::new(body, most), Pulse::new());
    let watched = Watched { inner, pulse: pulse.clone(), cut: is_cut, under_way: Some(under_way) };
    (watched, Passage { pulse, over, _cut: cut })
}

impl Passage {
    /// Waits until nothing of the body can pass any more: all has passed, or it was dropped.
    pub(crate) async fn over(&mut self) {
        // Nothing is ever sent: the other side is dropped.
        let _ = (&mut self.over).await;
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        // From now on the resource can know all.
        self.pulse.beat();
    }
}

impl HttpBody for Watched {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Broken>>> {
        if Pin::new(&mut self.cut).poll(cx).is_ready() {
            self.under_way = None;
            return Poll::Ready(Some(Err(Broken::Cut)));
        }
        let frame = Pin::new(&mut self.inner).poll_frame(cx);
        if frame.is_ready() {
            self.pulse.beat();
        }
        if matches!(frame, Poll::Ready(None | Some(Err(_)))) {
            self.under_way = None;
        }
        frame.map_err(Broken::Client)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
