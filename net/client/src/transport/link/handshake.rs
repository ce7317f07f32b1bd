//! The TLS handshake of a link, and the protocol handshake of a connection that the core does not drive.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use palisade_client_core::LinkId;
use palisade_tls::{ANSWER_START, rustls, server_name};
use palisade_types::Explain;
use palisade_wire::{ClientHello, Errand, Frames, HelloRefused, Kind, ServerHello, VERSION_MAX, VERSION_MIN};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::sync::mpsc;
use tokio_rustls::client::TlsStream;
use tokio_rustls::{Connect, TlsConnector};

use super::socket::Stream;
use super::{LinkEvent, tell};
use crate::errors::rejections::{AuthenticationCause, AuthenticationError};
use crate::settings::credentials::Loaded;
use crate::system::loan::MovableStream;

/// The handshake, which checks the node's certificate against the host that was dialled.
pub(super) fn secure<S: Stream>(
    stream: S,
    endpoint: &str,
    tls: &Arc<rustls::ClientConfig>,
) -> io::Result<Connect<S>> {
    let name = server_name(endpoint).ok_or_else(|| {
        let text = "this host name is not valid for TLS".hint("connect by a DNS name or an IP address");
        io::Error::other(AuthenticationError::new(AuthenticationCause::Untrusted, endpoint, text))
    })?;
    Ok(TlsConnector::from(Arc::clone(tls)).connect(name, stream))
}

/// Makes the handshake if these credentials use TLS.
pub(super) async fn protect(
    stream: impl Stream + 'static,
    endpoint: &str,
    shown: &Loaded,
) -> io::Result<Box<dyn Stream>> {
    let Some(tls) = &shown.tls else { return Ok(Box::new(stream)) };
    Ok(Box::new(secure(stream, endpoint, tls)?.await?))
}

/// Says hello, and reads the answer. A refusal is an error with its text.
pub(super) async fn greet(
    stream: &mut impl Stream,
    shown: &Loaded,
    errand: Option<Errand>,
) -> io::Result<ServerHello> {
    let (mut bytes, credentials) = (Vec::new(), shown.token_bytes().to_vec());
    ClientHello { version_min: VERSION_MIN, version_max: VERSION_MAX, cluster: None, credentials }
        .encode_for(errand, &mut bytes);
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    bytes.clear();
    while stream.read_buf(&mut bytes).await? > 0 {
        match Frames::new(&bytes).next_frame().map_err(io::Error::other)? {
            Some(frame) if frame.kind == Kind::ServerHello => {
                return ServerHello::decode(&frame).map_err(io::Error::other);
            }
            Some(frame) => {
                let refused = HelloRefused::decode(&frame).map_err(io::Error::other)?;
                return Err(io::Error::other(refused.with_upgrade_step().text));
            }
            None => {}
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// Makes the handshake, and tells of the signs of life of a node that has queued it. No more count than a node has, since
/// it has not proved itself yet.
pub(super) async fn await_turn(
    mut handshake: Connect<MovableStream>,
    link: LinkId,
    events: &mpsc::Sender<LinkEvent>,
) -> io::Result<TlsStream<MovableStream>> {
    for _ in ANSWER_START {
        if let Some(stream) = unless_queued(&mut handshake).await? {
            return Ok(stream);
        }
        tell(events, LinkEvent::Queued(link)).await?;
    }
    handshake.await
}

/// Goes on with the handshake until it is complete, or until nothing arrives but bytes that are sent ahead.
async fn unless_queued(
    handshake: &mut Connect<MovableStream>,
) -> io::Result<Option<TlsStream<MovableStream>>> {
    std::future::poll_fn(|context| {
        let mut room = [0; ANSWER_START.len() + 1];
        let mut arrived = ReadBuf::new(&mut room);
        if let Some(stream) = handshake.get_ref().and_then(MovableStream::get_ref) {
            // If nothing has arrived, the handshake waits for the same.
            let _ = stream.poll_peek(context, &mut arrived)?;
        }
        let is_sign = !arrived.filled().is_empty()
            && arrived.remaining() > 0
            && arrived.filled().iter().all(|byte| ANSWER_START.contains(byte));
        match Pin::new(&mut *handshake).poll(context) {
            Poll::Pending if is_sign => Poll::Ready(Ok(None)),
            progress => progress.map_ok(Some),
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use palisade_tls::issue::{Authority, Validity};
    use tokio::net::TcpListener;

    use super::*;
    use crate::transport::link::{Dialer, Link};
    use crate::{ClientConfig, Credentials};

    /// How many pieces of an answer a link takes as signs of life. The last one must end it.
    async fn signs(pieces: &[&[u8]]) -> usize {
        let dir = tempfile::tempdir().unwrap();
        Authority::create(&dir.path().join("ca"), Validity::days(1)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let mut config = ClientConfig::new([&endpoint]);
        config.credentials = Some(Credentials::from_dir(dir.path().join("ca")).unwrap());
        let (sender, mut events) = mpsc::channel(4);
        let _link = Link::start(LinkId(1), endpoint, None, false, Dialer::of(&config), sender);
        let (mut socket, _) = listener.accept().await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), 0x16);
        assert!(matches!(events.recv().await, Some(LinkEvent::Up(..))));
        for (before, piece) in pieces.iter().enumerate() {
            socket.write_all(piece).await.unwrap();
            if !matches!(events.recv().await, Some(LinkEvent::Queued(LinkId(1)))) {
                return before;
            }
        }
        pieces.len()
    }

    #[test]
    fn each_byte_that_is_sent_ahead_is_a_sign_of_life() {
        const EMPTY: &[u8] = &[0, 4, 2, 0, 0, 0];
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let cases: [&[&[u8]]; 3] =
            [&[&[0x16], &[3], &[3], EMPTY], &[&ANSWER_START, EMPTY], &[b"HTTP/1.1 400 Bad Request\r\n"]];
        for pieces in cases {
            let outcome = async { tokio::time::timeout(Duration::from_secs(60), signs(pieces)).await };
            assert_eq!(runtime.block_on(outcome), Ok(pieces.len() - 1), "{pieces:?}");
        }
    }
}
