//! The TLS handshake of a link.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use palisade_tls::{FIRST_BYTE, rustls, server_name};
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::{Connect, TlsConnector};

use crate::rejections::{AuthenticationCause, AuthenticationError};

/// The handshake, which checks the node's certificate against the host that was dialled.
pub(super) fn secure(
    stream: TcpStream,
    endpoint: &str,
    tls: &Arc<rustls::ClientConfig>,
) -> io::Result<Connect<TcpStream>> {
    let name = server_name(endpoint).ok_or_else(|| {
        let text = "no certificate can name this host: connect by a DNS name or an IP address";
        io::Error::other(AuthenticationError::new(AuthenticationCause::Untrusted, endpoint, text))
    })?;
    Ok(TlsConnector::from(Arc::clone(tls)).connect(name, stream))
}

/// Makes the handshake, unless the first byte of the answer comes alone: so a node asks us to wait.
pub(super) async fn unless_queued(
    handshake: &mut Connect<TcpStream>,
) -> io::Result<Option<TlsStream<TcpStream>>> {
    let mut is_answered = false;
    std::future::poll_fn(|context| {
        let mut room = [0; 2];
        let mut first = ReadBuf::new(&mut room);
        if let Some(stream) = handshake.get_ref().filter(|_| !is_answered) {
            is_answered = stream.poll_peek(context, &mut first)?.is_ready();
        }
        if first.filled() == [FIRST_BYTE] {
            return Poll::Ready(Ok(None));
        }
        Pin::new(&mut *handshake).poll(context).map_ok(Some)
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use palisade_client_core::LinkId;
    use palisade_tls::issue::{Authority, Validity};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;

    use super::*;
    use crate::link::{Dialer, Link, LinkEvent};
    use crate::{ClientConfig, Credentials};

    /// Whether a link tells of a queue when its ClientHello gets this answer.
    async fn is_queued(answer: &[u8]) -> bool {
        let dir = tempfile::tempdir().unwrap();
        Authority::create(&dir.path().join("ca"), Validity::days(1)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let mut config = ClientConfig::new([&endpoint]);
        config.credentials = Some(Credentials::from_dir(dir.path().join("ca")).unwrap());
        let (sender, mut events) = mpsc::channel(4);
        let _link = Link::start(LinkId(1), endpoint, Dialer::of(&config), sender);
        let (mut socket, _) = listener.accept().await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), FIRST_BYTE);
        socket.write_all(answer).await.unwrap();
        socket.shutdown().await.unwrap();
        assert!(matches!(events.recv().await, Some(LinkEvent::Up(..))));
        matches!(events.recv().await, Some(LinkEvent::Queued(LinkId(1))))
    }

    #[test]
    fn only_the_first_byte_of_a_handshake_alone_is_a_sign_of_life() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for answer in [&[FIRST_BYTE][..], &[], &[FIRST_BYTE, 3], &[0x15], b"HTTP/1.1 400 Bad Request\r\n"] {
            let outcome = async { tokio::time::timeout(Duration::from_secs(60), is_queued(answer)).await };
            assert_eq!(runtime.block_on(outcome), Ok(answer == [FIRST_BYTE]), "{answer:?}");
        }
    }
}
