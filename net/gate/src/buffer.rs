//! The body of a write is received before the write takes its turn. An upload that stalls, breaks off or is too large
//! then never reaches the resource, and holds no successor back. When the memory for this is used up, the rest of a
//! body is streamed.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::config::Config;

/// A body is kept and passed on in pieces of about this size, so that a slow resource shows progress.
const PIECE_BYTES: usize = 64 << 10;

/// Why a body will not be forwarded.
pub(crate) enum Unfinished {
    TooLong,
    Interrupted,
}

#[derive(Default)]
struct Buffered {
    pieces: VecDeque<Vec<u8>>,
    bytes: usize,
    rest: Body,
    memory: Option<OwnedSemaphorePermit>,
}

/// Reads as much of a body as `memory` has bytes for, and returns the same body.
pub(crate) async fn receive(
    mut body: Body,
    memory: &Arc<Semaphore>,
    config: &Config,
) -> Result<Body, Unfinished> {
    if body.size_hint().lower() >= memory.available_permits() as u64 {
        return Ok(body);
    }
    let mut buffered = Buffered::default();
    while let Some(frame) =
        timeout(config.answer_within, body.frame()).await.or(Err(Unfinished::Interrupted))?
    {
        // The gate does not forward trailers.
        let Ok(data) = frame.or(Err(Unfinished::Interrupted))?.into_data() else { continue };
        buffered.bytes += data.len();
        if buffered.bytes > config.body_max {
            return Err(Unfinished::TooLong);
        }
        // A copy, because a small frame would keep a whole receive buffer alive.
        match buffered.pieces.back_mut().filter(|piece| piece.len() + data.len() <= PIECE_BYTES) {
            Some(piece) => piece.extend_from_slice(&data),
            None => buffered.pieces.push_back(data.to_vec()),
        }
        let Ok(taken) = Arc::clone(memory).try_acquire_many_owned(data.len() as u32) else {
            buffered.rest = body;
            break;
        };
        match &mut buffered.memory {
            Some(memory) => memory.merge(taken),
            none => *none = Some(taken),
        }
    }
    Ok(Body::new(buffered))
}

impl HttpBody for Buffered {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(piece) = self.pieces.pop_front() else {
            self.memory = None;
            return Pin::new(&mut self.rest).poll_frame(cx);
        };
        self.bytes -= piece.len();
        Poll::Ready(Some(Ok(Frame::data(piece.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.pieces.is_empty() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.rest.size_hint().exact();
        exact.map_or_else(SizeHint::new, |rest| SizeHint::with_exact(rest + self.bytes as u64))
    }
}
