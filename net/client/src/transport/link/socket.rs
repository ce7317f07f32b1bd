//! The socket of an established link. The task that owns the link reads and writes the socket directly. Data that has
//! arrived is therefore handled before any timer that fired later, however busy the runtime is.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection, with TLS or without.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

#[derive(Default)]
pub(crate) struct Socket {
    /// `None` until the link is made.
    stream: Option<Box<dyn Stream>>,
    /// What is to be written, and how much of it is. `None` once that is flushed.
    output: Option<(Vec<u8>, usize)>,
}

impl Socket {
    pub(crate) fn connect(&mut self, stream: Box<dyn Stream>) {
        self.stream = Some(stream);
    }

    pub(crate) fn queue(&mut self, bytes: Vec<u8>) {
        match &mut self.output {
            None => self.output = Some((bytes, 0)),
            Some((queued, written)) => {
                queued.drain(..std::mem::take(written));
                queued.extend_from_slice(&bytes);
            }
        }
    }

    /// Writes as much as the stream takes.
    pub(crate) fn write(&mut self, context: &mut Context<'_>) {
        let (Some(stream), Some((bytes, written))) = (&mut self.stream, &mut self.output) else { return };
        // After a failed write the node's alert may still be unread. Reading ends too, and knows the cause.
        if poll_write_all(stream, context, bytes, written).is_ready() {
            self.output = None;
        }
    }

    /// Reads once. The end of the stream is an error.
    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(stream) = &mut self.stream else { return Poll::Pending };
        ready!(Pin::new(stream).poll_read(context, room))?;
        Poll::Ready(if room.filled().is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }
}

fn poll_write_all(
    stream: &mut Box<dyn Stream>,
    context: &mut Context<'_>,
    bytes: &[u8],
    written: &mut usize,
) -> Poll<io::Result<()>> {
    while *written < bytes.len() {
        match ready!(Pin::new(&mut *stream).poll_write(context, &bytes[*written..]))? {
            0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            count => *written += count,
        }
    }
    Pin::new(stream).poll_flush(context)
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn what_is_queued_arrives_whole_and_in_order_through_a_narrow_stream() {
        let context = &mut Context::from_waker(Waker::noop());
        let (near, far) = tokio::io::duplex(7);
        let (mut sender, mut receiver) = (Socket::default(), Socket::default());
        let (all, mut arrived) = ((0..200).collect::<Vec<u8>>(), Vec::new());
        let mut pieces = all.chunks(10);
        sender.queue(pieces.next().unwrap().to_vec());
        sender.connect(Box::new(near));
        receiver.connect(Box::new(far));
        for _ in 0..100 {
            pieces.next().into_iter().for_each(|piece| sender.queue(piece.to_vec()));
            sender.write(context);
            let mut room = [0; 5];
            let mut room = ReadBuf::new(&mut room);
            let _ = receiver.poll_read(context, &mut room);
            arrived.extend_from_slice(room.filled());
        }
        assert_eq!((arrived, sender.output.is_none()), (all, true));
        drop(sender);
        assert!(matches!(receiver.poll_read(context, &mut ReadBuf::new(&mut [0])), Poll::Ready(Err(_))));
    }
}
